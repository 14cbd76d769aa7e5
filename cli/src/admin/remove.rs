//! `rumormill remove`: removes a member from the cluster for good.

use std::process::ExitCode;

use rumormill_host::json::Removed;

use super::{AdminArgs, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Revokes the key of the member, whether it is running or not. All members learn of the revocation, including those that
are offline now, and refuse that key. Run the command on a machine that has the issuer's key. If the cluster uses a
shared secret, you can run it on any member. If the removal cannot be saved, the command fails, and you can safely
repeat it.

Example: rumormill remove db-7")]
pub(crate) struct Args {
    /// The member: a name, an id, or the start of an id (the prefix `node1` and at least 8 more characters)
    #[arg(value_name = "NODE")]
    node: String,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let reply =
        client.post_json(&format!("/remove?node={}", percent_encode(&args.node)), "").await?;
    let removed: Removed = typed(&client, &reply)?;
    let node = escape(&removed.node);
    match (args.admin.json, &*removed.name) {
        (true, _) => print_json(&reply)?,
        (false, "") => output::line(format_args!("removed {node}"))?,
        (false, name) => output::line(format_args!("removed {node} {name:?}"))?,
    }
    notes(&removed).into_iter().for_each(output::note);
    Ok(ExitCode::SUCCESS)
}

/// Says which members know of a removal, and what it does not exclude.
fn notes(removed: &Removed) -> Vec<String> {
    let spread = removed.live.zip(removed.confirmed).map(|(live, confirmed)| match live {
        0 => "no other member is live, so only this node knows of the removal until one returns".into(),
        _ if confirmed == live => format!("{live} of {live} other live members know of the removal"),
        _ => format!(
            "{confirmed} of {live} other live members have confirmed the removal; the others learn of \
             it from a member that knows"
        ),
    });
    let unsaved = (removed.saved == Some(false)).then_some(
        "this node has no state directory, so the removal is lost if all members that know end at once",
    );
    let unknown = (removed.ticket_known == Some(false))
        .then_some("this node knows no ticket of that id; check the id");
    let key = if removed.has_secret {
        "that machine still has the cluster's secret, and can join with another key; to exclude it, \
         replace the secret"
    } else if removed.has_issuer_key {
        "that machine still has the issuer's key, and can join with another key; to exclude it, \
         replace the issuer's key"
    } else {
        "if that machine has a copy of the issuer's key, replace that key, too"
    };
    let limits = [unsaved, unknown, Some(key)].into_iter().flatten().map(String::from);
    spread.into_iter().chain(limits).collect()
}
