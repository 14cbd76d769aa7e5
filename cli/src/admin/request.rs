//! `rumormill request`: has a running node send a request to another one, and prints the reply.

use std::{process::ExitCode, time::Duration};

use rumormill_host::json::Payload;
use serde_json::json;

use super::{AdminArgs, TextOrStdin, percent_encode, print_json};
use crate::{
    Result,
    output::{self, quantity},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the reply as it is; on a terminal, control characters are escaped. `rumormill node` replies with the text
of the request.

Example: rumormill request db-1 'are you there?' --deadline 2s")]
pub(crate) struct Args {
    /// The recipient: a name, an id, or the start of an id (the prefix `node1` and at least 8 more characters)
    #[arg(value_name = "NODE")]
    to: String,
    /// The text; - reads it from standard input
    text: TextOrStdin,
    #[command(flatten)]
    reply: ReplyArgs,
}

/// The options of commands that wait for the reply of a member.
#[derive(Debug, clap::Args)]
pub(super) struct ReplyArgs {
    /// How long to wait for the reply, up to 10m
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = deadline)]
    pub(super) deadline: Duration,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    args.reply.print(&format!("/request?to={}", percent_encode(&args.to)), Some(args.text)).await
}

impl ReplyArgs {
    /// Posts a request to a path that has a query, and prints the reply.
    pub(super) async fn print(&self, path: &str, request: Option<TextOrStdin>) -> Result<ExitCode> {
        let client = self.admin.client()?.with_deadline(self.deadline + GRACE);
        let request = request.map(TextOrStdin::bytes).transpose()?.unwrap_or_default();
        let path = format!("{path}&deadline={}ms", self.deadline.as_millis());
        let reply = client.post(&path, request).await?;
        if self.admin.json {
            print_json(&json!({ "payload": Payload::new(&reply) }))?;
        } else {
            output::payload(&reply)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn deadline(text: &str) -> std::result::Result<Duration, String> {
    let deadline = quantity::duration(text)?;
    (deadline <= MAX_DEADLINE).then_some(deadline).ok_or_else(|| "write 10m at most".into())
}

const MAX_DEADLINE: Duration = Duration::from_secs(600);
/// How much longer the node may take to report that there is no reply.
pub(super) const GRACE: Duration = Duration::from_secs(5);
