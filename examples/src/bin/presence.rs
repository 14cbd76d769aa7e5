//! Three nodes that publish their status in their state, and see the changes of the others.
//!
//! `cargo run -q -p rumormill-examples --bin presence`
//!
//! Each listens at an address of its own, or at those of the command line. With `--drop 15 --delay
//! 20ms`, messages are lost and delayed.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, process::ExitCode, time::Duration};

use rumormill::Node;
use rumormill_examples::{Outcome, builder, exit_code, parse_args};
use tokio::time::{Instant, timeout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    exit_code(run(env::args().skip(1)).await)
}

async fn run(arguments: impl Iterator<Item = String>) -> Outcome<()> {
    let (mut addrs, faults) = parse_args(arguments)?;
    if addrs.is_empty() {
        addrs = ADDRS.map(String::from).into();
    }
    let mut nodes: Vec<Node> = Vec::new();
    for (name, addr) in NAMES.into_iter().zip(addrs.iter().cycle()) {
        let join = nodes.first().map(Node::addresses).unwrap_or_default();
        let node = builder("presence", faults)?.name(name).listen(addr).join_all(join);
        nodes.push(node.state(|edit| _ = edit.set("status", "just started")).start().await?);
    }
    for &(name, status) in CHANGES {
        let Some(node) = nodes.iter().find(|node| *node.name() == *name) else {
            continue;
        };
        let start_time = Instant::now();
        node.state().set("status", status)?;
        for other in nodes.iter().filter(|other| other.id() != node.id()) {
            wait_for_status(other, node, status).await?;
        }
        println!("{name} is {status}; all know after {:.0?}", start_time.elapsed());
    }
    for node in &nodes {
        println!("{} sees:", node.name());
        for member in node.state().view().iter().filter(|member| !member.is_local()) {
            let status = member.state().and_then(|state| state.text("status"));
            println!("  {:6} {}", member.name(), status.unwrap_or_default());
        }
    }
    for node in &nodes {
        node.leave().await;
    }
    Ok(())
}

/// Waits until a node knows the status of another one.
async fn wait_for_status(node: &Node, other: &Node, status: &str) -> Outcome<()> {
    let is_updated = node.state().wait_for(|view| {
        view.get(other.id()).and_then(|member| member.state()?.text("status")) == Some(status)
    });
    timeout(UPDATE_TIMEOUT, is_updated)
        .await
        .map_err(|_| format!("{} has not heard of it", node.name()))?;
    Ok(())
}

const NAMES: [&str; 3] = ["alice", "bob", "carol"];
const ADDRS: [&str; 3] = ["tcp://127.0.0.1:0", "udp://127.0.0.1:0", "quic://127.0.0.1:0"];
const CHANGES: &[(&str, &str)] =
    &[("alice", "in a meeting"), ("bob", "typing"), ("alice", "back"), ("carol", "away")];
/// Long, because with `--drop` even streams lose messages, and it takes long until such a stream is
/// given up.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(120);
