//! `rumormill call`: has a running node call a named protocol of a member, and prints the reply.

use std::process::ExitCode;

use super::{TextOrStdin, percent_encode, request::ReplyArgs};
use crate::Result;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Calls a handler that a program has registered with `Node::serve`, and prints its reply as it is; on a terminal,
control characters are escaped. If the call fails, the error says whether the handler may have run.

Example: rumormill call db-1 stats/1
         rumormill call db-1 orders/1 - < request.bin > reply.bin")]
pub(crate) struct Args {
    /// The member, or the node itself: a name, an id, or the start of an id (the prefix `node1` and at least 8 more
    /// characters)
    #[arg(value_name = "NODE")]
    to: String,
    /// The name of the protocol, as in orders/1
    protocol: String,
    /// The request; - reads it from standard input [default: empty]
    data: Option<TextOrStdin>,
    #[command(flatten)]
    reply: ReplyArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let to = percent_encode(&args.to);
    let protocol = percent_encode(&args.protocol);
    args.reply.print(&format!("/call?to={to}&protocol={protocol}"), args.data).await
}
