//! `rumormill admission`: lists open invitations, tickets and removals.

use std::process::ExitCode;

use rumormill_host::json::AdmissionRecords;

use super::{AdminArgs, print_json, typed};
use crate::{
    Result,
    output::{
        self,
        columns::{align, escape},
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A node lists its own invitations, and the tickets and removals that it knows of. To see expired tickets and those of
offline nodes, ask a node that has the issuer's key. ISSUER shows the start of the id of the key that signed the
member's ticket.

Example: rumormill admission")]
pub(crate) struct Args {
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let reply = client.get_json("/admission").await?;
    if args.admin.json {
        print_json(&reply)?;
    } else {
        tables(&typed(&client, &reply)?).into_iter().try_for_each(output::line)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn tables(records: &AdmissionRecords) -> Vec<String> {
    let invitations = records.invitations.iter().map(|it| [&*it.id, &it.made, &it.expires]);
    let tickets = records.tickets.iter().map(|it| {
        let issuer = it.issuer.as_deref().unwrap_or_default();
        [&*it.node, &it.name, &it.expires, issuer.get(..ISSUER_CHARACTERS).unwrap_or(issuer)]
    });
    let removals = records.removals.iter().map(|it| {
        [it.node.as_deref().unwrap_or(&it.serial), &it.name, it.at.as_deref().unwrap_or_default()]
    });
    let tables = [
        table(["OPEN INVITATION", "MADE", "EXPIRES"], invitations, "no open invitations"),
        table(["TICKET OF", "NAME", "EXPIRES", "ISSUER"], tickets, "no tickets"),
        table(["REMOVED", "NAME", "AT"], removals, "no removals"),
    ];
    tables.join(&String::new())
}

fn table<'a, const N: usize>(
    head: [&'a str; N],
    rows: impl Iterator<Item = [&'a str; N]>,
    if_empty: &str,
) -> Vec<String> {
    let cell = |text: &str| if text.is_empty() { "-".into() } else { escape(text) };
    let rows: Vec<_> = [head].into_iter().chain(rows).map(|row| row.map(cell).into()).collect();
    if rows.len() > 1 { align(&rows, N) } else { vec![if_empty.into()] }
}

/// Enough to tell the keys of a cluster apart.
const ISSUER_CHARACTERS: usize = 13;
