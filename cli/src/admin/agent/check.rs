//! `rumormill check`: reports the health of a service by the exit code of a program.

use std::{convert::Infallible, ffi::OsString, process::ExitCode, time::Duration};

use rumormill_child_process::{Exited, Output, Program};
use rumormill_host::admin::{Client, ClientError};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until, timeout},
};

use super::{
    follower::{RETRY_INTERVAL, is_temporary},
    program,
};
use crate::{
    Result,
    admin::AdminArgs,
    output::{self, columns::escape, quantity},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("json", |arg| arg.hide(true)),
    after_help = "\
The command runs the program at regular intervals. The node is ready if the latest run exited with 0. The node accepts
no work after a failed run, or after this command has ended. Start the node with --health-ttl, so that it also accepts
no work before the first run. Run one check for each node.

The program runs without a shell. The command waits until the node is running, and reconnects if the node restarts.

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
    let mut client = args.admin.service_client()?;
    let mut signals = Signals::new()?.with_hangup()?;
    // The result of the last run. Each notification causes a report.
    let health = watch::Sender::new(None);
    let restarted = Notify::new();
    let mut reporting = Box::pin(report_repeatedly(&args, health.subscribe(), &mut client));
    tokio::select! {
        biased;
        () = signals.next() => (),
        Err(error) = &mut reporting => return Err(error),
        never = check_repeatedly(&args, &program, &health, &restarted) => match never {},
        never = follow_restarts(&args, &restarted) => match never {},
    }
    // A healthy report that is under way would otherwise overtake the last one.
    drop(health);
    drop(timeout(REPORT_MARGIN, reporting).await);
    // If this fails, the last report expires.
    drop(report(&args, &client.with_deadline(REPORT_MARGIN), false).await);
    program.ended().await;
    Ok(ExitCode::SUCCESS)
}

/// Logs only changes.
async fn check_repeatedly(
    args: &Args,
    program: &Program,
    health: &watch::Sender<Option<bool>>,
    restarted: &Notify,
) -> Infallible {
    loop {
        let problem = problem(args, program).await;
        let is_healthy = problem.is_none();
        if health.send_replace(Some(is_healthy)) != Some(is_healthy) {
            match problem {
                Some(problem) => output::error(format_args!("the service is unhealthy: {problem}")),
                None => output::note("the service is healthy"),
            }
        }
        timeout(args.interval, restarted.notified()).await.unwrap_or_default();
    }
}

/// Has the program run again for each new process of the node, since the service may have ended with the old one.
/// A stream shows when a process ends.
async fn follow_restarts(args: &Args, restarted: &Notify) -> Infallible {
    let mut is_first_attempt = true;
    loop {
        let mut pause = RETRY_INTERVAL;
        if let Ok(client) = args.admin.service_client() {
            // No member matches, so the stream stays quiet.
            match client.follow("/watch?among=a,!a").await {
                Ok(mut lines) => {
                    if !is_first_attempt {
                        restarted.notify_one();
                    }
                    while lines.next().await.is_some() {}
                }
                Err(error) if is_temporary(&error) => (),
                // The reports fail, too, and log the reason.
                Err(_) => pause = args.interval,
            }
        }
        is_first_attempt = false;
        sleep_until(Instant::now() + pause).await;
    }
}

/// Returns when `health` is dropped. Fails if the first report is refused, since the command line has to change then.
async fn report_repeatedly(
    args: &Args,
    mut health: watch::Receiver<Option<bool>>,
    client: &mut Client,
) -> Result<()> {
    let mut has_reported = false;
    let mut logged = None;
    while health.changed().await.is_ok() {
        let Some(is_healthy) = *health.borrow_and_update() else { continue };
        // The token may have been replaced.
        if let Ok(current) = args.admin.service_client() {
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
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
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
