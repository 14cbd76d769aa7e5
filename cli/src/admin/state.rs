//! `rumormill state`: prints the keys and values of members, as a running node has them.

use std::process::ExitCode;

use rumormill_host::json::{MemberState, Payload};

use super::{AdminArgs, natural_order, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{
        self,
        columns::{Style, align, escape},
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints a line for each key. Tags are the keys that begin with tag/. Binary values are shown in base64. On a terminal,
long values are shortened.

Example: rumormill state --prefix shard/
         rumormill state db-1 --json")]
pub(crate) struct Args {
    /// A live member, or the node itself: a name, an id, or the start of an id (the prefix `node1` and at least 8
    /// more characters)
    /// [default: all]
    #[arg(value_name = "NODE")]
    node: Option<String>,
    /// Only keys that begin with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let prefix = percent_encode(&args.prefix.unwrap_or_default());
    let node = args.node.map(|node| format!("&node={}", percent_encode(&node)));
    let client = args.admin.client()?;
    let reply =
        client.get_json(&format!("/state?prefix={prefix}{}", node.unwrap_or_default())).await?;
    if args.admin.json {
        print_json(&reply)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut states: Vec<MemberState> = typed(&client, &reply)?;
    states.sort_by(|one, other| natural_order::compare(&one.name, &other.name));
    let style = Style::of_stdout();
    let mut rows = vec![["MEMBER", "KEY", "VALUE"].map(String::from).to_vec()];
    for MemberState { node, name, keys, .. } in &states {
        let member = if name.is_empty() { style.id(node) } else { escape(name) };
        if keys.is_none() {
            output::note(format_args!("the state of {member} has not arrived, or has no room"));
        }
        for (key, value) in keys.iter().flatten() {
            rows.push(vec![member.clone(), escape(key), value_text(value, style)]);
        }
    }
    if rows.len() == 1 {
        output::note("no member has such a key");
    } else {
        align(&rows, 3).iter().try_for_each(output::line)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn value_text(value: &Payload, style: Style) -> String {
    let base64 = || format!("base64:{}", value.base64.as_deref().unwrap_or_default());
    style.text(&value.text.clone().unwrap_or_else(base64), MAX_VALUE_COLUMNS)
}

/// The columns of a value that a terminal shows.
const MAX_VALUE_COLUMNS: usize = 60;
