//! Three nodes that publish their status in their state, and see the changes of the others.
//!
//! `cargo run -q -p rumormill-examples --bin presence`
//!
//! Each listens over another transport.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{error::Error, time::Duration};

use rumormill::{Node, Preset, Secret};
use tokio::time::{Instant, timeout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Secret::generate();
    let mut nodes: Vec<Node> = Vec::new();
    for (name, addr) in NAMES.into_iter().zip(ADDRS) {
        let join = nodes.first().map(Node::addresses).unwrap_or_default();
        let node = Node::builder("presence", secret.clone())
            .preset(Preset::Local)
            .name(name)
            .listen(addr)
            .join_all(join);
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
async fn wait_for_status(node: &Node, other: &Node, status: &str) -> Result<(), Box<dyn Error>> {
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
const UPDATE_TIMEOUT: Duration = Duration::from_secs(30);
