//! `rumormill watch`: runs a program for each list of the ready members, or for each message of a topic.

use std::{ffi::OsString, pin::pin, process::ExitCode, time::Duration};

use rumormill_child_process::{Output, Program};
use rumormill_gossip::TopicGap;
use rumormill_host::json::{EventKind, Process, ReadyMember};
use rumormill_primitives::json_line;
use rumormill_state::Selector;
use serde_json::json;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tracing::debug;

use super::{
    Sender, among, finish,
    follower::{Follower, StreamRequest},
    program,
};
use crate::{
    Result,
    admin::{AdminArgs, Error, percent_encode},
    output::{self, quantity},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("json", |arg| arg.hide(true)),
    after_help = "\
Runs the program with the whole list of the ready members, at the start and after each change. The list is on its
standard input, as a JSON array of objects with node, name, self, host, addresses and tags. Runs never overlap, and
each run receives the latest list. A run that fails is retried. Without a program, each list is printed as a line.

With --topic, the program runs once for each message, in order, with the message on its standard input and the id of its
origin in RUMORMILL_FROM. Messages that are published while the node or this command is down are missed.

The program runs without a shell. When the program ends, its process group is killed. The command waits until the node
is running, and reconnects if the node restarts.

Example: rumormill watch --tag role=web -- ./write-upstreams
         rumormill watch --topic deploy --from node1… -- ./deploy"
)]
pub(crate) struct Args {
    /// Only members whose tags match, as in role=web,zone!=b [default: all]
    #[arg(long, value_name = "SELECTOR", conflicts_with = "topic")]
    tag: Vec<Selector>,
    /// Run the program for the messages of this topic of the cluster instead
    #[arg(long, value_name = "NAME", requires_all = ["from", "program"])]
    topic: Option<String>,
    /// The id of a node whose messages run the program, or `any` for all members; repeatable
    #[arg(long, value_name = "NODEID", value_delimiter = ',', requires = "topic")]
    from: Vec<Sender>,
    /// Kill the program after this time
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = quantity::duration)]
    timeout: Duration,
    #[command(flatten)]
    admin: AdminArgs,
    /// The program and its arguments
    #[arg(last = true)]
    program: Vec<OsString>,
}

/// A message whose origin may run the program.
struct Message {
    origin: String,
    bytes: Vec<u8>,
}

pub(in crate::admin) async fn run(args: Args) -> Result<ExitCode> {
    let program = (!args.program.is_empty())
        .then(|| program::parse(&args.program, Output::Inherited))
        .transpose()?;
    let result = if let (Some(topic), Some(program)) = (&args.topic, &program) {
        let (sender, messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let running = run_for_messages(&args, topic, program, messages);
        until_signal(read_messages(&args, topic, sender), running).await
    } else {
        let (sender, lists) = watch::channel(None);
        until_signal(read_lists(&args, sender), run_for_lists(&args, program.as_ref(), lists)).await
    };
    if let Some(program) = program {
        program.ended().await;
    }
    result
}

/// Reads and runs until a signal comes. `running` has to end soon after `reading` is dropped.
async fn until_signal(
    reading: impl Future<Output = Result<()>>,
    running: impl Future<Output = Result<()>>,
) -> Result<ExitCode> {
    let mut signals = Signals::despite_blocked_output()?.with_hangup()?;
    let mut running = pin!(running);
    let read = tokio::select! {
        biased;
        () = signals.next() => Ok(()),
        read = reading => read,
        ran = &mut running => return ran.map(|()| ExitCode::SUCCESS),
    };
    finish(&mut signals, running).await;
    read.map(|()| ExitCode::SUCCESS)
}

async fn read_lists(args: &Args, lists: watch::Sender<Option<Vec<ReadyMember>>>) -> Result<()> {
    let request = StreamRequest::Get(format!("/watch?{}", among(&args.tag)));
    let purpose = "watching the members".into();
    let mut follower =
        Follower::new(&args.admin, request, purpose, "the last list stays meanwhile");
    loop {
        let EventKind::Members(list) = follower.next().await? else { continue };
        let had_others = lists.borrow().iter().flatten().any(|member| !member.is_self);
        if list.alone && had_others {
            output::note(
                "the node has not met its cluster again yet; the last list stays while it waits",
            );
        } else if lists.borrow().as_ref() != Some(&list.members) {
            lists.send_replace(Some(list.members));
        }
    }
}

/// Applies the latest list, until that has succeeded.
async fn run_for_lists(
    args: &Args,
    program: Option<&Program>,
    mut lists: watch::Receiver<Option<Vec<ReadyMember>>>,
) -> Result<()> {
    let mut applied = None;
    let mut delay = MIN_RETRY_DELAY;
    // An error says that the command stops.
    while lists.has_changed().is_ok() {
        let list = lists.borrow_and_update().as_ref().map(|list| json_line(&json!(list)));
        let Some(list) = list.filter(|list| applied.as_ref() != Some(list)) else {
            lists.changed().await.unwrap_or_default();
            continue;
        };
        let ran = match program {
            Some(program) => run_once(args, program, format!("{list}\n").as_bytes(), &[]).await,
            None => Ok(output::line(&list)?),
        };
        // A program that has failed may have applied a part, so even the former list has to run again.
        applied = ran.is_ok().then_some(list);
        if let Err(reason) = ran {
            output::error(format_args!(
                "{reason}; it runs again in {delay:?}, or at the next change"
            ));
            drop(timeout(delay, lists.changed()).await);
            delay = (2 * delay).min(MAX_RETRY_DELAY);
        } else {
            delay = MIN_RETRY_DELAY;
        }
    }
    Ok(())
}

async fn read_messages(args: &Args, topic: &str, messages: mpsc::Sender<Message>) -> Result<()> {
    let request = StreamRequest::Get(format!("/events?topic={}", percent_encode(topic)));
    let purpose = format!("watching the topic {topic:?}");
    let mut follower =
        Follower::new(&args.admin, request, purpose, "messages are missed meanwhile");
    let is_allowed = |origin: &str| {
        args.from.contains(&Sender::Any) || origin.parse().is_ok_and(|it| args.from.contains(&it))
    };
    loop {
        match follower.next().await? {
            EventKind::Node(_) => {
                // Otherwise the first message would be lost to find that out.
                if let Some(client) = follower.client()
                    && client
                        .get_as::<Process>("/process")
                        .await
                        .is_ok_and(|it| it.read_only == Some(true))
                {
                    return Err(Error::NoPayloads.into());
                }
            }
            EventKind::Topic(message) if is_allowed(&message.origin) => {
                let bytes = message.payload.bytes().filter(|it| it.len() as u64 == message.bytes);
                let bytes = bytes.ok_or(Error::NoPayloads)?;
                // While the queue is full, messages wait in the node, which reports a gap if it drops any.
                if messages.send(Message { origin: message.origin, bytes }).await.is_err() {
                    return Ok(());
                }
            }
            EventKind::Topic(message) => {
                let origin = message.origin;
                output::note(format_args!(
                    "ignored a message of {origin}, which --from does not name"
                ));
            }
            EventKind::TopicGap(gap) if gap.origin.as_deref().is_none_or(is_allowed) => {
                let origin = gap.origin.as_deref().unwrap_or("members");
                if gap.count == TopicGap::UNKNOWN_COUNT {
                    output::error(format_args!("messages of {origin} may have been missed"));
                } else {
                    let count = quantity::counted(gap.count, "message");
                    output::error(format_args!("missed up to {count} of {origin}"));
                }
            }
            event => debug!(?event, "an event runs no program"),
        }
    }
}

/// Runs the program once for each message. One that has failed is not repeated, since it may have had effects.
async fn run_for_messages(
    args: &Args,
    topic: &str,
    program: &Program,
    mut messages: mpsc::Receiver<Message>,
) -> Result<()> {
    while let Some(Message { origin, bytes }) = messages.recv().await {
        if messages.is_closed() {
            let count = quantity::counted(messages.len() as u64 + 1, "waiting message");
            output::error(format_args!("the command stops, and drops {count}"));
            break;
        }
        let variables = [("RUMORMILL_FROM", &*origin), ("RUMORMILL_TOPIC", topic)];
        if let Err(reason) = run_once(args, program, &bytes, &variables).await {
            output::error(format_args!("{reason}; the message of {origin} is not repeated"));
        }
    }
    Ok(())
}

/// Runs the program with the output of this process. The error says why it has failed.
async fn run_once(
    args: &Args,
    program: &Program,
    input: &[u8],
    variables: &[(&str, &str)],
) -> std::result::Result<(), String> {
    match program.run(input, variables, args.timeout).await.inspect(program::note_left_processes) {
        Ok(exited) if exited.status.success() => Ok(()),
        Ok(exited) => Err(format!("the handler has ended with {}", exited.status)),
        Err(failure) => Err(program::explain(&failure)),
    }
}

/// The messages that wait for the program. Further ones wait in the node.
const MAX_QUEUED_MESSAGES: usize = 256;
/// The first and the longest pause before a list is applied again.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
