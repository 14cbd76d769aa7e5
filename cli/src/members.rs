//! `rumormill members`: lists the members of a cluster, as a running node sees them.

mod filter;
mod table;

use std::{collections::HashMap, process::ExitCode};

use self::{filter::Filter, table::table};
use crate::{
    Result,
    admin::{AdminArgs, print_json},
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
    let members = args.admin.client()?.get_json("/members").await?;
    let members = members.as_array().map(Vec::as_slice).unwrap_or_default();
    let listed = args.filter.apply(members);
    if args.admin.json {
        print_json(&listed.iter().copied().cloned().collect())?;
    } else if !listed.is_empty() {
        let names: HashMap<_, _> = members
            .iter()
            .filter_map(|it| Some((it["node"].as_str()?, it["name"].as_str()?)))
            .collect();
        table(&listed, &names, Style::of_stdout()).iter().try_for_each(output::line)?;
    }
    if listed.is_empty() {
        output::note(args.filter.describe_mismatch(members));
    }
    Ok(ExitCode::SUCCESS)
}
