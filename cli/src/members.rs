//! `rumormill members`: lists the members of a cluster, as a running node sees them.

mod filter;
mod table;

use std::{collections::HashMap, process::ExitCode};

use rumormill_node::json::Member;

use self::{filter::Filter, table::table};
use crate::{
    Result,
    admin::{AdminArgs, print_json, typed},
    columns::Style,
    output,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A star marks the node itself. REACHED is the transport of the open conn, or the member that relays messages;
it is - if no conn is open and none was needed. RTT is the round-trip time, HEARD the time since the member last
sent something, and FOR the time since its status changed. In a pipe all values are complete.

Example: rumormill members --status alive,suspected --name 'db-*'")]
pub(crate) struct Args {
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let reply = client.get_json("/members").await?;
    let members: Vec<Member> = typed(&client, &reply)?;
    let listed: Vec<_> = members.iter().filter(|member| args.filter.matches(member)).collect();
    if args.admin.json {
        let rows = members.iter().zip(reply.as_array().into_iter().flatten());
        let rows = rows.filter(|(member, _)| args.filter.matches(member));
        print_json(&rows.map(|(_, row)| row.clone()).collect())?;
    } else if !listed.is_empty() {
        let names: HashMap<_, _> =
            members.iter().map(|member| (&*member.node, &*member.name)).collect();
        table(&listed, &names, Style::of_stdout()).iter().try_for_each(output::line)?;
    }
    if listed.is_empty() {
        output::note(args.filter.describe_mismatch(&members));
    }
    Ok(ExitCode::SUCCESS)
}
