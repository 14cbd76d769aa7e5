//! `rumormill join`: has a running node join the cluster of the node at an address.

use std::{process::ExitCode, time::Duration};

use rumormill_host::json::NamedNode;
use rumormill_transport_api::Addr;

use super::{AdminArgs, percent_encode, print_json, typed};
use crate::{
    Result,
    node::with_scheme,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the member that answers at the address. The node remembers the address, and dials it again if that member fails
or leaves. After a restart, this node uses only the addresses in its configuration.

Example: rumormill join tcp://10.0.0.7:7946")]
pub(crate) struct Args {
    /// The address of a node of the cluster. tcp and port 7946 may be left out
    #[arg(value_name = "ADDR", value_parser = |text: &str| with_scheme(text).parse::<Addr>())]
    addr: Addr,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?.with_deadline(JOIN_TIMEOUT);
    let path = format!("/join?addr={}", percent_encode(&args.addr.to_string()));
    let joined = client.post_json(&path, "").await?;
    if args.admin.json {
        print_json(&joined)?
    } else {
        output::line(text(&typed(&client, &joined)?, &args.addr))?
    }
    Ok(ExitCode::SUCCESS)
}

fn text(joined: &NamedNode, addr: &Addr) -> String {
    let node = escape(&joined.node);
    let name = Some(&joined.name).filter(|name| !name.is_empty());
    let name = name.map(|name| format!(" {name:?}")).unwrap_or_default();
    format!("joined {node}{name} at {addr}")
}

/// Longer than the node tries to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(40);

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_name_of_the_node_is_quoted_and_escaped() {
        let addr = "tcp://10.0.0.7:7946".parse().unwrap();
        let joined = json!({ "node": "node1qyq", "name": "\u{1b}[2J\n" });
        let expected = r#"joined node1qyq "\u{1b}[2J\n" at tcp://10.0.0.7:7946"#;
        assert_eq!(text(&from_value(joined).unwrap(), &addr), expected);
        let unnamed = json!({ "node": "node1qyq", "name": "" });
        assert_eq!(
            text(&from_value(unnamed).unwrap(), &addr),
            "joined node1qyq at tcp://10.0.0.7:7946"
        );
    }
}
