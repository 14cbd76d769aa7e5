//! `rumormill broadcast`: has a running node broadcast a rumor.

use std::process::ExitCode;

use rumormill_node::json::RumorId;

use crate::{
    Result,
    admin::{AdminArgs, TextOrStdin, print_json},
    columns::escape,
    output,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the number and the origin of the rumor. The command does not wait until it has arrived; `rumormill events`
shows it on the other nodes.

Example: rumormill broadcast 'deploy 7 begins'")]
pub(crate) struct Args {
    /// The text; - reads it from standard input
    text: TextOrStdin,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let (client, rumor) = (args.admin.client()?, args.text.bytes()?);
    if args.admin.json {
        print_json(&client.post_json("/broadcast", rumor).await?)?
    } else {
        let id: RumorId = client.post_as("/broadcast", rumor).await?;
        output::line(format_args!("broadcast rumor {} from {}", id.number, escape(&id.origin)))?;
    }
    Ok(ExitCode::SUCCESS)
}
