//! Many whole nodes in virtual time: their bytes at rest without and with state, and owners among them.

use std::{collections::HashMap, hint::black_box, time::Duration};

use anyhow::{Context, Result};
use rumormill::{Node, NodeId, Placement, Preset, state::Ownership, testing::Cluster};
use rumormill_transport_mem::EventKind;

use crate::{entries, pause, print_row};

pub(crate) async fn run(members: usize) -> Result<()> {
    let (mut cluster, mut nodes) = (Cluster::new(1), Vec::new());
    for index in 0..members {
        let name = format!("n{index}");
        nodes.push(cluster.start_with(&name, |node| node.preset(Preset::Lan)).await?);
    }
    cluster.converged().await;
    let without = bytes_at_rest(&cluster, members).await;

    // The cost at rest is the same for any number of states, and each costs all nodes a signature's check.
    let writers = members.min(MAX_WRITERS);
    for (index, node) in nodes[..writers].iter().enumerate() {
        node.state()
            .update(|edit| entries(index).for_each(|(key, value)| _ = edit.set(&key, value)))?;
    }
    let with = bytes_at_rest(&cluster, members).await;
    let bytes = nodes[0].state().stats().bytes;
    anyhow::ensure!(
        nodes.iter().all(|node| node.state().stats().bytes == bytes),
        "some states are missing"
    );
    print_row("at rest with and without state, bytes/s of a node", vec![(with, without)]);
    look_up(&nodes[0]).await
}

/// Counts all that the network carries, handshakes included.
async fn bytes_at_rest(cluster: &Cluster, members: usize) -> f64 {
    pause(SETTLE).await;
    let (network, mut bytes) = (cluster.network(), 0);
    network.record(1 << 22);
    for _ in 0..REST.as_secs() {
        pause(Duration::from_secs(1)).await;
        for event in network.take_events() {
            if let EventKind::Delivered { len } = event.kind {
                bytes += len;
            }
        }
    }
    network.record(0);
    bytes as f64 / REST.as_secs_f64() / members as f64
}

/// Compares the owner of a key with a `HashMap` of the same 1,000 keys, which fits the processor's cache.
async fn look_up(node: &Node) -> Result<()> {
    node.synced().await;
    let ownership = Ownership::of(&node.state().view(), &Placement::new("bench"), node.id());
    let keys: Vec<_> = (0..1000).map(|key| format!("user/{key:08}")).collect();
    let owner = |key: &String| Some((key.clone(), ownership.owner(key)?));
    let map: HashMap<String, NodeId> =
        keys.iter().map(owner).collect::<Option<_>>().context("no owners")?;
    let round =
        |_| (nanos(&keys, |key| ownership.owner(key)), nanos(&keys, |key| map.get(key).copied()));
    let what = format!("the owner among {} members and a HashMap, ns", ownership.members().len());
    print_row(&what, (0..21).map(round).collect());
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "tokio's clock is paused")]
fn nanos(keys: &[String], look_up: impl Fn(&String) -> Option<NodeId>) -> f64 {
    let start = std::time::Instant::now();
    keys.iter().cycle().take(LOOK_UPS).for_each(|key| _ = black_box(look_up(black_box(key))));
    start.elapsed().as_nanos() as f64 / LOOK_UPS as f64
}

const MAX_WRITERS: usize = 16;
const SETTLE: Duration = Duration::from_secs(100);
/// About as long as the time between two rounds of repair among 1,000 members.
const REST: Duration = Duration::from_secs(130);
const LOOK_UPS: usize = 200_000;
