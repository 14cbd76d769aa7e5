//! `rumormill remove`: removes a member from the cluster for good.

use std::process::ExitCode;

use rumormill_node::json::Removed;

use super::{AdminArgs, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Revokes the ticket of the member, whether it runs or not. All members learn of that, also those that are away
now, and refuse it. Run it on the machine of `rumormill init`, or on any machine of a cluster with a secret.

Example: rumormill remove db-7")]
pub(crate) struct Args {
    /// The member: a name, an id, or at least 8 characters of one after node1
    #[arg(value_name = "NODE")]
    node: String,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let reply =
        client.post_json(&format!("/remove?node={}", percent_encode(&args.node)), "").await?;
    let Removed { node, name, has_secret, .. } = typed(&client, &reply)?;
    match (args.admin.json, &*name) {
        (true, _) => print_json(&reply)?,
        (false, "") => output::line(format_args!("removed {}", escape(&node)))?,
        (false, _) => output::line(format_args!("removed {} {name:?}", escape(&node)))?,
    }
    if has_secret {
        output::note(
            "that machine still has the cluster's secret, and can join with another key; to exclude it, \
             replace the secret",
        );
    }
    Ok(ExitCode::SUCCESS)
}
