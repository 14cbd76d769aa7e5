//! `rumormill tags`: prints and changes the tags of a running node.

use std::{collections::BTreeMap, process::ExitCode};

use rumormill_host::json::Member;
use rumormill_state::{StateError, parse_tag};
use serde_json::{Map, Value, json};

use super::{AdminArgs, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints all tags of the node, after the changes. Other members see all changes or none. The changes last until the node
restarts. For permanent tags, set node.tags in its configuration. `rumormill members --tag` finds members by their
tags.

Example: rumormill tags role=search zone=b --remove canary")]
pub(crate) struct Args {
    /// Tags to set
    #[arg(value_name = "NAME=VALUE", value_parser = tag)]
    set: Vec<(String, String)>,
    /// A tag to remove; repeatable
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let removed = args.remove.into_iter().map(|name| (name, Value::Null));
    let set = args.set.into_iter().map(|(name, value)| (name, value.into()));
    let patch: Map<_, _> = removed.chain(set).collect();
    let client = args.admin.client()?;
    // Reading is a request of its own, which a token that may change nothing can make.
    let tags: BTreeMap<String, String> = if patch.is_empty() {
        let members: Vec<Member> = typed(&client, &client.get_json("/members").await?)?;
        members.into_iter().find(|member| member.is_self).unwrap_or_default().tags
    } else {
        typed(&client, &client.post_json("/tags", Value::from(patch).to_string()).await?)?
    };
    if args.admin.json {
        print_json(&json!(tags))?;
    } else if tags.is_empty() {
        output::note("the node has no tags");
    } else {
        tags.iter()
            .try_for_each(|(name, value)| output::line(escape(&format!("{name}={value}"))))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn tag(text: &str) -> std::result::Result<(String, String), StateError> {
    parse_tag(text).map(|(name, value)| (name.into(), value.into()))
}
