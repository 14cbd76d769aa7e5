//! `rumormill forget`: has a running node forget a member that will not return.

use std::process::ExitCode;

use rumormill_host::json::NamedNode;

use super::{AdminArgs, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Within seconds no member lists or contacts it any more. Only members that have failed or left can be forgotten.
This is not a ban: if the node starts again, it rejoins.

Example: rumormill forget db-7")]
pub(crate) struct Args {
    /// The member: a name, an id, or the start of an id (the prefix `node1` and at least 8 more characters)
    #[arg(value_name = "NODE")]
    node: String,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let path = format!("/forget?node={}", percent_encode(&args.node));
    let client = args.admin.client()?;
    let forgotten = client.post_json(&path, "").await?;
    if args.admin.json {
        print_json(&forgotten)?
    } else {
        output::line(text(&typed(&client, &forgotten)?))?
    }
    Ok(ExitCode::SUCCESS)
}

fn text(forgotten: &NamedNode) -> String {
    let node = escape(&forgotten.node);
    match &*forgotten.name {
        "" => format!("forgot {node}"),
        name => format!("forgot {node} {name:?}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_name_of_the_member_is_quoted_and_escaped() {
        let forgotten = json!({ "node": "node1qyq", "name": "\u{1b}[2J" });
        let text = |value| text(&from_value(value).unwrap());
        assert_eq!(text(forgotten), r#"forgot node1qyq "\u{1b}[2J""#);
        assert_eq!(text(json!({ "node": "node1qyq", "name": "" })), "forgot node1qyq");
    }
}
