//! `rumormill query`: calls a protocol of many members, and prints a result for each.

use std::process::ExitCode;

use rumormill_host::{
    admin::ClientError,
    json::{End, Event, EventKind, QueryResult},
};
use rumormill_state::Selector;
use serde_json::Value;
use tokio::time::timeout;

use super::among;
use crate::{
    Result,
    admin::{
        Error, TextOrStdin, percent_encode, print_json,
        request::{GRACE, ReplyArgs},
        typed,
    },
    output::{self, columns::escape, quantity},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Calls all live members that match, including the node itself and draining members. Prints each result as it arrives,
with the name of its member before each line, and exits after the last result. With --json, each result is one line,
and has the exact bytes of the reply.

Exit codes: 0 if all members have replied; 1 if a call has failed, if no member matches, or if the node is cut off
from its cluster.

Example: rumormill query --tag role=web load/1
         rumormill query cache/flush/1 products --deadline 30s")]
pub(crate) struct Args {
    /// The name of the protocol, as in load/1
    protocol: String,
    /// The request; - reads it from standard input [default: empty]
    data: Option<TextOrStdin>,
    /// Only members whose tags match, as in role=web,zone!=b [default: all]
    #[arg(long, value_name = "SELECTOR")]
    tag: Vec<Selector>,
    #[command(flatten)]
    reply: ReplyArgs,
}

pub(in crate::admin) async fn run(args: Args) -> Result<ExitCode> {
    let ReplyArgs { deadline, admin } = args.reply;
    let limit = deadline + GRACE;
    let client = admin.service_client()?.with_deadline(limit);
    let request = args.data.map(TextOrStdin::bytes).transpose()?.unwrap_or_default();
    let protocol = percent_encode(&args.protocol);
    let among = among(&args.tag);
    let path = format!("/query?protocol={protocol}&{among}&deadline={}ms", deadline.as_millis());
    let mut lines = client.post_and_follow(&path, request).await?;
    let mut members = 0;
    let mut replies = 0;
    loop {
        // For each line, since the reader of the output may be slow.
        let line = timeout(limit, lines.next()).await;
        let slow = |_| ClientError::Slow { place: client.addr().clone(), deadline: limit };
        let value =
            line.map_err(slow)?.and_then(|line| serde_json::from_slice::<Value>(&line).ok());
        let value = value.ok_or(Error::QueryCutOff)?;
        match typed::<Event>(&client, &value)?.kind {
            EventKind::Result(result) => {
                members += 1;
                replies += u64::from(result.reply.is_some());
                if admin.json { print_json(&value)? } else { print(&result)? }
            }
            EventKind::End(End { reason, .. }) if reason == End::QUERY_COMPLETE => break,
            EventKind::End(_) => return Err(Error::QueryCutOff.into()),
            _ => (),
        }
    }
    output::note(format_args!("{replies} of {} replied", quantity::counted(members, "member")));
    Ok(if replies == members { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints a result. Each line names its member, so that no reply can pose as that of another one.
fn print(result: &QueryResult) -> Result<()> {
    let member = escape(if result.name.is_empty() { &result.node } else { &result.name });
    let Some(reply) = &result.reply else {
        let reason = result.failure.as_ref().map_or("", |failure| &failure.error);
        return output::line(format_args!("{member} failed: {}", escape(reason)));
    };
    match (reply.text.as_deref(), &reply.base64) {
        (Some(text), _) if !text.is_empty() => text
            .lines()
            .try_for_each(|line| output::line(format_args!("{member} ok: {}", escape(line)))),
        (_, Some(base64)) => output::line(format_args!("{member} ok: base64:{}", escape(base64))),
        _ => output::line(format_args!("{member} ok")),
    }
}
