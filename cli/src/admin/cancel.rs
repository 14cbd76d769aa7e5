//! `rumormill cancel`: takes back invitations that were not used yet.

use std::process::ExitCode;

use rumormill_host::{json::OpenInvitation, tickets::Invitation};

use super::{AdminArgs, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it at the node that has made the invitation. If the invitation was already used, the command fails and prints the
node that used it. You can remove that node with `rumormill remove`.

Example: rumormill cancel --all")]
pub(crate) struct Args {
    /// The line that `rumormill invite` has printed, or the id that `rumormill admission` lists
    #[arg(value_name = "INVITATION", required_unless_present = "all", conflicts_with = "all")]
    invitation: Option<String>,
    /// Cancel all unused invitations that the node has made
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let id = match args.invitation {
        Some(text) if Invitation::looks_like(&text) => {
            text.parse::<Invitation>().map_err(super::Error::Invitation)?.id().to_string()
        }
        Some(id) => percent_encode(&id),
        None => "all".into(),
    };
    let reply = client.post_json(&format!("/cancel?invitation={id}"), "").await?;
    if args.admin.json {
        print_json(&reply)?;
        return Ok(ExitCode::SUCCESS);
    }
    for invitation in typed::<Vec<OpenInvitation>>(&client, &reply)? {
        output::line(format_args!("cancelled {}", escape(&invitation.id)))?;
    }
    if args.all {
        output::note("no invitation that this node has made so far works any more");
    }
    Ok(ExitCode::SUCCESS)
}
