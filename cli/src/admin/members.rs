//! `rumormill members`: lists the members of a cluster, as a running node sees them.

mod filter;
mod table;

use std::{collections::HashMap, process::ExitCode};

use rumormill_host::json::Member;

use self::{
    filter::Filter,
    table::{table, tag_table},
};
use super::{AdminArgs, natural_order, print_json, typed};
use crate::{
    Result,
    output::{self, columns::Style},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Members are sorted by name, and a star marks the node itself. The column REACHED shows which transport carries calls to
the member. If probes use another transport, it shows both. For a relayed member, it shows the relay. FALLBACK in this
column means that a transport has failed, and another one carries its traffic. A dash means that the node currently
needs no connection to the member. RTT is the round-trip time, HEARD the time since the member last sent something, and
FOR the time since its status changed. Long values are shortened, unless the output is a pipe. A failed member is shown
as replaced if another node has taken over its name. A live member that accepts no work is shown as starting, draining
or degraded. A member is degraded while it loses most of its traffic, or stalls again and again.

Example: rumormill members --status alive,suspected --name 'db-*'")]
pub(crate) struct Args {
    #[command(flatten)]
    filter: Filter,
    /// Show the readiness and the tags of each member, instead of how it is reached
    #[arg(long)]
    show_tags: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let reply = client.get_json("/members").await?;
    let members: Vec<Member> = typed(&client, &reply)?;
    let mut listed: Vec<_> = members.iter().filter(|member| args.filter.matches(member)).collect();
    if args.admin.json {
        let rows = members.iter().zip(reply.as_array().into_iter().flatten());
        let rows = rows.filter(|(member, _)| args.filter.matches(member));
        print_json(&rows.map(|(_, row)| row.clone()).collect())?;
    } else if !listed.is_empty() {
        listed.sort_by(|one, other| {
            let unnamed = one.name.is_empty().cmp(&other.name.is_empty());
            unnamed.then_with(|| natural_order::compare(&one.name, &other.name))
        });
        let names: HashMap<_, _> =
            members.iter().map(|member| (&*member.node, &*member.name)).collect();
        let style = Style::of_stdout();
        let lines =
            if args.show_tags { tag_table(&listed, style) } else { table(&listed, &names, style) };
        lines.iter().try_for_each(output::line)?;
    }
    if members.iter().any(|member| args.filter.may_miss(member)) {
        output::note("the tags of some members have not arrived, so the list may lack them");
    }
    if listed.is_empty() {
        output::note(args.filter.describe_mismatch(&members));
    }
    Ok(ExitCode::SUCCESS)
}
