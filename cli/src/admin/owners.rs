//! `rumormill owners`: prints the members that own a key, as a running node sees them.

use std::process::ExitCode;

use rumormill_host::json::KeyOwners;

use super::{AdminArgs, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the id and the name of each owner, starting with the first owner, and exits with 1 if there is none. The options
below set the rules for choosing owners. If you pass none of them, the command uses the rules that the node's program
has set for this placement, or else the defaults. Ownership is not a lock: nodes can disagree for seconds after a
change, and during a partition.

Example: rumormill owners carts cart/42
         rumormill owners backups db-7 --among role=backup --replicas 2")]
pub(crate) struct Args {
    /// The name of the placement
    placement: String,
    /// The key
    key: String,
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    rules: Rules,
}

/// The steps of a placement.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Rules of the placement")]
struct Rules {
    /// Only members whose tags match, as in role=store,zone!=b [default: all]
    #[arg(long, value_name = "SELECTOR")]
    among: Option<String>,
    /// The number of groups into which keys are hashed [default: 4096]
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// The number of owners of each key [default: 1]
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// Assign no owners while fewer than N members are ready [default: 1]
    #[arg(long, value_name = "N")]
    min_members: Option<u32>,
    /// Spread the owners of a key over the values of this tag
    #[arg(long, value_name = "TAG")]
    spread_by: Option<String>,
    /// Weight each member's share of the keys by the number in this tag
    #[arg(long, value_name = "TAG")]
    weight_by: Option<String>,
    /// Hash the names of members instead of their ids
    #[arg(long)]
    by_name: bool,
    /// Like --by-name, but if several eligible members have the same name, use only the one that started first
    #[arg(long)]
    one_per_name: bool,
    /// While fewer than --min-members are ready, also use members that have declared themselves degraded
    #[arg(long)]
    fall_back_to_degraded: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let placement = percent_encode(&args.placement);
    let key = percent_encode(&args.key);
    let rules = args.rules.query();
    let client = args.admin.client()?;
    let reply = client.get_json(&format!("/owners?placement={placement}&key={key}{rules}")).await?;
    let found: KeyOwners = typed(&client, &reply)?;
    if args.admin.json {
        print_json(&reply)?;
    } else {
        if !found.followed && rules.is_empty() {
            output::note(
                "the node follows no placement with this name, so the default rules apply",
            );
        }
        if found.owners.is_empty() {
            output::note(
                "the key has no owner, since fewer than min_members match, are ready and can be reached",
            );
        }
        for owner in &found.owners {
            output::line(escape(format!("{} {}", owner.node, owner.name).trim_end()))?;
        }
    }
    Ok(if found.owners.is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

impl Rules {
    /// Returns the rules that are set, as the end of a query.
    fn query(self) -> String {
        let number = |number: Option<u32>| number.map(|number| number.to_string());
        let flag = |is_set: bool| is_set.then(|| "true".to_owned());
        let rules = [
            ("among", self.among),
            ("partitions", number(self.partitions)),
            ("replicas", number(self.replicas)),
            ("min_members", number(self.min_members)),
            ("spread_by", self.spread_by),
            ("weight_by", self.weight_by),
            ("by_name", flag(self.by_name)),
            ("one_per_name", flag(self.one_per_name)),
            ("fall_back_to_degraded", flag(self.fall_back_to_degraded)),
        ];
        let parameter = |(name, value): (_, Option<String>)| {
            Some(format!("&{name}={}", percent_encode(&value?)))
        };
        rules.into_iter().filter_map(parameter).collect()
    }
}
