//! `rumormill send`: has a running node send a message to another one.

use std::process::ExitCode;

use rumormill_host::json::Sent;

use super::{AdminArgs, TextOrStdin, percent_encode, print_json};
use crate::{
    Result,
    output::{self, columns::escape, quantity::counted},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The command does not wait until the message has arrived. `request` waits for a reply.

Example: rumormill send node1qyqszqgp 'hello'")]
pub(crate) struct Args {
    /// The recipient: a name, an id, or the start of an id (the prefix `node1` and at least 8 more characters)
    #[arg(value_name = "NODE")]
    to: String,
    /// The text; - reads it from standard input
    text: TextOrStdin,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let message = args.text.bytes()?;
    let path = format!("/send?to={}", percent_encode(&args.to));
    if args.admin.json {
        print_json(&client.post_json(&path, message).await?)?
    } else {
        let sent: Sent = client.post_as(&path, message).await?;
        output::note(format_args!(
            "queued {} for {}",
            counted(sent.bytes, "byte"),
            escape(&sent.to)
        ));
    }
    Ok(ExitCode::SUCCESS)
}
