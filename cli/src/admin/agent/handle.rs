//! `rumormill handle`: serves a protocol with a program, which runs once for each call.

use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    hash::{BuildHasher, RandomState},
    process::{self, ExitCode},
    sync::Arc,
    time::Duration,
};

use rumormill_child_process::{Exited, Failure, Output, Program};
use rumormill_host::{
    admin::Client,
    json::{EventKind, IncomingCall},
};
use serde::de::IgnoredAny;
use tokio::{
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tracing::debug;

use super::{
    Sender, finish,
    follower::{Follower, StreamRequest},
    program,
};
use crate::{
    Result,
    admin::{AdminArgs, percent_encode},
    output::{self, quantity},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("json", |arg| arg.help("If the program fails and has printed JSON, return that as its error")),
    after_help = "\
The program gets the request on its standard input, and the id of the calling node in RUMORMILL_FROM. What it prints is
the reply. If the program's exit code is not 0, the caller receives an error that contains the end of the program's
standard error. The program gets SIGTERM at the caller's deadline, which is 5 s for `call` and `query` by default, and
SIGKILL 2 s later. TRACEPARENT and TRACESTATE have the trace context of the call, if it has one.

The program runs without a shell. When the program ends, its process group is killed. The command waits until the node
is running, and reconnects if the node restarts. If the command itself gets SIGTERM or SIGINT, it finishes the calls
that the node has accepted, for up to 5 s.

Example: rumormill handle load/1 --from any -- uptime
         rumormill handle backup/1 --from node1… --concurrency 1 --timeout 10m -- ./backup"
)]
pub(crate) struct Args {
    /// The name of the protocol, as in load/1
    protocol: String,
    /// The id of a node that may call it, or `any` for all that the cluster admits; repeatable
    #[arg(long, value_name = "NODEID", value_delimiter = ',', required = true)]
    from: Vec<Sender>,
    /// How many programs run at a time. Further calls wait
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=128))]
    concurrency: u8,
    /// Let several `handle --shared` processes serve the protocol at once, so that you can start a new one before you
    /// stop the old one
    #[arg(long)]
    shared: bool,
    /// Kill the program after this time, or at the caller's deadline if that is earlier
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = quantity::duration)]
    timeout: Duration,
    /// Kill the program if it prints more than this
    #[arg(long, value_name = "SIZE", default_value = "1MiB", value_parser = quantity::size)]
    max_output: usize,
    #[command(flatten)]
    admin: AdminArgs,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    program: Vec<OsString>,
}

/// What all calls share.
struct Handler {
    args: Args,
    program: Program,
    /// The node also counts, but not the calls whose callers have gone, nor those from before its restart.
    permits: Semaphore,
}

pub(in crate::admin) async fn run(args: Args) -> Result<ExitCode> {
    let program = program::parse(&args.program, Output::Captured(args.max_output))?;
    let program = program.without_variables(|name, value| {
        TRACE_VARIABLES.contains(&name) || program::is_withheld(name, value)
    });
    let permits = Semaphore::new(args.concurrency.into());
    let handler = Arc::new(Handler { args, program, permits });
    let args = &handler.args;
    let mut server = format!("protocol={}", percent_encode(&args.protocol));
    if args.shared {
        // Processes in different containers can have the same id.
        server += &format!("&worker={:x}", RandomState::new().hash_one(process::id()));
    }
    let path = format!("/serve?{server}&concurrency={}{}", args.concurrency, from(&args.from));
    let request = StreamRequest::Post(path);
    let purpose = format!("serving {}", args.protocol);
    let mut follower = Follower::new(&args.admin, request, purpose, "no call is served meanwhile");
    let mut signals = Signals::new()?.with_hangup()?;
    let mut calls = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = signals.next() => break,
            event = follower.next() => handler.start(event?, &follower, &mut calls),
        }
    }
    let finishing = async {
        // Closing the stream instead would fail the calls that are on their way.
        if let Some(client) = follower.client()
            && client.post(&format!("/stop-serving?{server}"), "").await.is_ok()
        {
            while let Ok(event) = follower.next_of_stream().await {
                handler.start(event, &follower, &mut calls);
            }
        }
        while calls.join_next().await.is_some() {}
    };
    finish(&mut signals, finishing).await;
    calls.shutdown().await;
    handler.program.ended().await;
    Ok(ExitCode::SUCCESS)
}

impl Handler {
    fn start(self: &Arc<Self>, event: EventKind, follower: &Follower<'_>, calls: &mut JoinSet<()>) {
        while calls.try_join_next().is_some() {}
        match (event, follower.client()) {
            (EventKind::Call(call), Some(client)) => {
                calls.spawn(self.clone().handle(call, client.clone()));
            }
            (EventKind::Heartbeat, _) => (),
            (event, _) => debug!(?event, "an event runs no program"),
        }
    }

    async fn handle(self: Arc<Self>, call: IncomingCall, client: Client) {
        let IncomingCall { id, from, timeout_seconds, metadata, payload, .. } = call;
        let time_left = Duration::try_from_secs_f64(timeout_seconds).unwrap_or_default();
        let deadline = Instant::now() + time_left;
        let Ok(permit) = timeout_at(deadline, self.permits.acquire()).await else {
            return debug!(id, "the deadline of a call has passed while it waited for its turn");
        };
        let timeout = self.args.timeout.min(deadline.saturating_duration_since(Instant::now()));
        let input = payload.bytes().unwrap_or_default();
        let mut variables =
            vec![("RUMORMILL_FROM", &*from), ("RUMORMILL_PROTOCOL", &self.args.protocol)];
        let trace = trace_context(&metadata);
        variables.extend(trace.iter().map(|(name, value)| (*name, value.as_str())));
        let ran = self.program.run(&input, &variables, timeout).await;
        let (status, body) = self.reply(ran.inspect(program::note_left_processes));
        drop(permit);
        if status != "ok" {
            let reason = output::columns::cut(&String::from_utf8_lossy(&body), MAX_LOGGED_COLUMNS);
            output::error(format_args!("a call of {from} has failed: {reason}"));
        }
        let sent = client.post(&format!("/reply?id={id}&status={status}"), body).await;
        if let (Err(error), "ok") = (sent, status) {
            output::error(format_args!("the reply to {from} was not delivered: {error}"));
        }
    }

    /// Returns the status and the body of the reply.
    fn reply(&self, ran: std::result::Result<Exited, Failure>) -> (&'static str, Vec<u8>) {
        let is_json = |bytes: &[u8]| serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
        match ran {
            Ok(Exited { status, output, messages, .. })
                if status.success() || (self.args.admin.json && is_json(&output)) =>
            {
                messages.lines().for_each(|line| output::note(output::columns::escape(line)));
                (if status.success() { "ok" } else { "error" }, output)
            }
            Ok(Exited { status, output, messages, .. }) => {
                let start = String::from_utf8_lossy(&output[..output.len().min(MAX_QUOTED_BYTES)]);
                // Some programs print their messages to standard output.
                let reason = if messages.is_empty() { start.trim() } else { &messages };
                let text = if reason.is_empty() {
                    status.to_string()
                } else {
                    format!("{status}: {reason}")
                };
                // A typed caller expects JSON in an error, and a text only for a call without a result.
                (if self.args.admin.json { "aborted" } else { "error" }, text.into())
            }
            Err(failure @ Failure::NotStarted(_)) => {
                ("unavailable", program::explain(&failure).into())
            }
            // A longer --timeout would not help.
            Err(Failure::Timeout(limit)) if limit < self.args.timeout => (
                "aborted",
                "the handler was killed, since the deadline of its caller has passed".into(),
            ),
            Err(failure) => ("aborted", program::explain(&failure).into()),
        }
    }
}

/// Returns the trace variables of a call, or those of this process if it has none. A mix would belong to no trace.
fn trace_context(metadata: &BTreeMap<String, String>) -> Vec<(&'static str, String)> {
    let is_traced = TRACE_VARIABLES.iter().any(|name| metadata.contains_key(&name.to_lowercase()));
    let value = |name: &str| {
        if is_traced {
            // The program would not start with a zero in its environment.
            metadata.get(&name.to_lowercase()).filter(|value| !value.contains('\0')).cloned()
        } else {
            env::var(name).ok()
        }
    };
    TRACE_VARIABLES.into_iter().filter_map(|name| Some((name, value(name)?))).collect()
}

/// Returns the parameter `from`, which is left out if any node may call.
fn from(senders: &[Sender]) -> String {
    let id = |sender: &Sender| match sender {
        Sender::Any => None,
        Sender::Node(node) => Some(node.to_string()),
    };
    let ids: Option<Vec<_>> = senders.iter().map(id).collect();
    ids.map(|ids| format!("&from={}", ids.join(","))).unwrap_or_default()
}

/// The metadata that a program gets, under the names that OpenTelemetry has for them.
const TRACE_VARIABLES: [&str; 2] = ["TRACEPARENT", "TRACESTATE"];
/// The bytes of the output of a failed program that its error has.
const MAX_QUOTED_BYTES: usize = 800;
const MAX_LOGGED_COLUMNS: usize = 1000;
