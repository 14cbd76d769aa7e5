//! `rumormill broadcast`: has a running node broadcast a rumor.

use std::process::ExitCode;

use rumormill_host::json::{Published, RumorId};

use super::{AdminArgs, TextOrStdin, percent_encode, print_json};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A rumor is a broadcast message without a topic. The command prints its sequence number and the id of the sending node,
and does not wait until the rumor has arrived; `rumormill events` shows it on the other nodes. To see a message that
you publish on a topic, run `rumormill events --topic NAME` on any node.

Example: rumormill broadcast 'deploy 7 begins'
         rumormill broadcast --topic invalidate user/42")]
pub(crate) struct Args {
    /// The text; - reads it from standard input
    text: TextOrStdin,
    /// Publish it on this topic of the cluster
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let rumor = args.text.bytes()?;
    let path = match &args.topic {
        Some(topic) => format!("/broadcast?topic={}", percent_encode(topic)),
        None => "/broadcast".into(),
    };
    if args.admin.json {
        print_json(&client.post_json(&path, rumor).await?)?
    } else if args.topic.is_some() {
        let Published { topic, bytes, .. } = client.post_as(&path, rumor).await?;
        output::line(format_args!("published {bytes} bytes on {}", escape(&topic)))?;
    } else {
        let id: RumorId = client.post_as(&path, rumor).await?;
        output::line(format_args!("broadcast rumor {} from {}", id.number, escape(&id.origin)))?;
    }
    Ok(ExitCode::SUCCESS)
}
