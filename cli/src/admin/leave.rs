//! `rumormill leave`: has a running node leave its cluster and end.

use std::{process::ExitCode, time::Duration};

use rumormill_host::{
    admin::ClientError,
    json::{FailedHook, LeaveReport},
};

use super::{AdminArgs, print_json, typed};
use crate::{
    Result,
    output::{self, quantity::counted},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Waits until the node has left, for up to leave.deadline of its configuration. Exits with 1 if the node did not leave
cleanly, for one of these reasons: too few members confirmed the leave; a shutdown hook failed or timed out; the node's
last broadcasts reached no member; or the node's broker had undelivered messages.

Example: rumormill leave --admin /run/rumormill/admin.sock")]
pub(crate) struct Args {
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    // A broker accepts /leave, too: it would stop, and lose its queued messages.
    match client.get("/node").await {
        Err(ClientError::Refused { status: NOT_FOUND, .. }) => {
            let addr = client.addr();
            output::error(format_args!(
                "{addr} is the socket of a broker, which cannot leave a cluster; stop it with SIGTERM"
            ));
            return Ok(ExitCode::FAILURE);
        }
        node => drop(node?),
    }
    let client = client.with_deadline(LEAVE_TIMEOUT);
    let reply = client.post_json("/leave", "").await?;
    let report = typed(&client, &reply)?;
    if args.admin.json {
        print_json(&reply)?
    } else {
        output::line(text(&report))?
    }
    if !report.cut_protocols.is_empty() {
        let protocols = report.cut_protocols.join(", ");
        output::note(format_args!("the leave has cut off calls or streams of {protocols}"));
    }
    for FailedHook { name, reason, .. } in &report.failed_hooks {
        output::error(format_args!("the hook '{name}' has not done its work: {reason}"));
    }
    if let Some(broker) = report.broker.as_ref().filter(|broker| !broker.left.is_empty()) {
        let left = counted(broker.left.iter().map(|left| left.messages).sum::<u64>(), "message");
        output::error(format_args!(
            "its broker has not delivered {left}; the node's log lists them"
        ));
        return Ok(ExitCode::FAILURE);
    }
    if let Some(count) = report.unsent_broadcasts {
        let lost = counted(count, "broadcast");
        output::error(format_args!("the node reached no member, and has lost {lost}"));
        return Ok(ExitCode::FAILURE);
    }
    let is_success = is_confirmed(&report) && report.failed_hooks.is_empty();
    if is_success { Ok(ExitCode::SUCCESS) } else { Ok(ExitCode::FAILURE) }
}

fn text(report: &LeaveReport) -> String {
    let unsent = match report.unsent {
        0 => String::new(),
        unsent => format!("; {unsent} messages were not sent"),
    };
    match &report.leave {
        Some(leave) => {
            let confirmed = leave.confirmed;
            let live = leave.live;
            format!("the node has left; {confirmed} of {live} members have confirmed it{unsent}")
        }
        None => format!("the node has ended; it was no member any more{unsent}"),
    }
}

/// Whether enough members have confirmed for all to learn of it: three, or all if there are fewer.
fn is_confirmed(report: &LeaveReport) -> bool {
    report.leave.as_ref().is_none_or(|leave| leave.confirmed >= leave.live.min(3))
}

/// The HTTP status with which a broker answers what only a node can.
const NOT_FOUND: u16 = 404;
/// Longer than any leave takes: leave.deadline is a day at most.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unconfirmed_leave_is_a_failure() {
        let leave = |confirmed: u64, live: u64| {
            let leave = json!({ "asked": live, "confirmed": confirmed, "live": live });
            serde_json::from_value(json!({ "leave": leave, "unsent": 2 })).unwrap()
        };
        assert!(
            is_confirmed(&leave(3, 9)) && is_confirmed(&leave(1, 1)) && is_confirmed(&leave(0, 0))
        );
        assert!(!is_confirmed(&leave(2, 9)) && !is_confirmed(&leave(0, 1)));
        assert!(is_confirmed(&LeaveReport::default()));
        let expected =
            "the node has left; 3 of 9 members have confirmed it; 2 messages were not sent";
        assert_eq!(text(&leave(3, 9)), expected);
    }
}
