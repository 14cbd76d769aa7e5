//! `rumormill check`: reports the health of a service by the exit code of a program.

use std::{convert::Infallible, ffi::OsString, process::ExitCode, time::Duration};

use rumormill_child_process::{Exited, Output, Program};
use rumormill_node::admin::{Client, ClientError};
use tokio::time::{Instant, sleep_until};

use super::{follower::is_temporary, program};
use crate::{
    Result,
    admin::{AdminArgs, explain_route_since},
    output::{self, columns::escape, quantity},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("json", |arg| arg.hide(true)),
    after_help = "\
The node is ready while the program exits with 0. It takes no work after a run that has failed, and after this command
has ended. Start the node with --health-ttl, so that it also waits for the first run. Run one check for each node.

No shell parses the arguments. The command waits for the node, and outlasts its restarts.

Example: rumormill check -- curl -fsS localhost:8080"
)]
pub(crate) struct Args {
    /// The pause between two runs
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = quantity::duration)]
    interval: Duration,
    /// End the program after this time, which counts as a failure
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = quantity::duration)]
    timeout: Duration,
    #[command(flatten)]
    admin: AdminArgs,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    program: Vec<OsString>,
}

pub(in crate::admin) async fn run(args: Args) -> Result<ExitCode> {
    let program = program::parse(&args.program, Output::Discarded)?;
    let mut client = args.admin.client()?;
    let mut signals = Signals::new()?.with_hangup()?;
    tokio::select! {
        biased;
        () = signals.next() => (),
        Err(error) = check_repeatedly(&args, &program, &mut client) => return Err(error),
    }
    // If this fails, the last report expires.
    drop(report(&args, &client.with_deadline(REPORT_MARGIN), false).await);
    program.ended().await;
    Ok(ExitCode::SUCCESS)
}

/// Logs only changes. Fails if the first report is refused, since the command line has to change then.
async fn check_repeatedly(
    args: &Args,
    program: &Program,
    client: &mut Client,
) -> Result<Infallible> {
    let mut was_healthy = None;
    let mut has_reported = false;
    let mut logged = None;
    loop {
        let problem = problem(args, program).await;
        let is_healthy = problem.is_none();
        if was_healthy.replace(is_healthy) != Some(is_healthy) {
            match problem {
                Some(problem) => output::error(format_args!("the service is unhealthy: {problem}")),
                None => output::note("the service is healthy"),
            }
        }
        // The token may have been replaced.
        if let Ok(current) = args.admin.client() {
            *client = current;
        }
        match report(args, client, is_healthy).await {
            Ok(()) => {
                has_reported = true;
                logged = None;
            }
            Err(error) if has_reported || is_temporary(&error) => {
                let text = error.to_string();
                if logged.as_ref() != Some(&text) {
                    output::error(format_args!("{text}; trying again"));
                    logged = Some(text);
                }
            }
            Err(error) => return Err(explain_route_since("0.7", error)),
        }
        sleep_until(Instant::now() + args.interval).await;
    }
}

/// Runs the program, and returns why it has failed.
async fn problem(args: &Args, program: &Program) -> Option<String> {
    match program.run(&[], &[], args.timeout).await {
        Ok(Exited { status, .. }) if status.success() => None,
        Ok(Exited { status, messages, .. }) => Some(match messages.lines().next_back() {
            Some(line) => format!("{status}: {}", escape(line)),
            None => status.to_string(),
        }),
        Err(failure) => Some(program::explain(&failure)),
    }
}

async fn report(
    args: &Args,
    client: &Client,
    is_healthy: bool,
) -> std::result::Result<(), ClientError> {
    let ttl = (args.interval + args.timeout + REPORT_MARGIN).as_millis();
    // The service serves no protocol through the node, so the end of a `handle` there says nothing about it.
    client.post(&format!("/health?healthy={is_healthy}&ttl={ttl}ms&protocol="), "").await.map(drop)
}

/// How much later than the end of the slowest run a report may come.
const REPORT_MARGIN: Duration = Duration::from_secs(3);
