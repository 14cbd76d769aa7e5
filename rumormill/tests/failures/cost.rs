//! What a change of many members costs each of the others, and that saving on it drops no live member.

use rumormill::{
    Node, Placement, Preset, Protocol,
    testing::{Cluster, Transports},
};
use rumormill_testkit::quick_or_full;

use super::{ECHO, MS, SECOND, pass};
use crate::seeds::shifted;

/// More members than a node has neighbors.
const SIZE: usize = 48;

/// What an average node has done.
#[derive(Clone, Copy, Debug)]
struct Cost {
    dials: u64,
    failed_dials: u64,
    frames: u64,
}

impl Cost {
    fn so_far(nodes: &[Node]) -> Self {
        let snapshots: Vec<_> = nodes.iter().map(|it| it.operator().metrics().endpoint).collect();
        let transports = || snapshots.iter().flat_map(|snapshot| &snapshot.transports);
        let count = nodes.len() as u64;
        Self {
            dials: transports().map(|it| it.dialled).sum::<u64>() / count,
            failed_dials: snapshots.iter().map(|it| it.links.failed_dials).sum::<u64>() / count,
            frames: transports().map(|it| it.frames_out).sum::<u64>() / count,
        }
    }

    async fn of(nodes: &[Node], work: impl Future<Output = ()>) -> Self {
        let before = Self::so_far(nodes);
        work.await;
        let after = Self::so_far(nodes);
        Self {
            dials: after.dials - before.dials,
            failed_dials: after.failed_dials - before.failed_dials,
            frames: after.frames - before.frames,
        }
    }
}

async fn start(cluster: &mut Cluster, size: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..size {
        let name = number.to_string();
        let echo = Protocol::bytes(ECHO, (), async |(), _, bytes| Ok(bytes));
        let node = cluster
            .start_with(&name, |it| it.preset(Preset::Lan).tag("role", "worker").serve(echo));
        nodes.push(node.await.unwrap());
        pass(50 * MS).await;
    }
    // A round of probes opens the conns to all neighbors.
    pass(35 * SECOND).await;
    nodes
}

#[tokio::test(start_paused = true)]
async fn a_start_and_a_lost_zone_cost_few_dials_and_frames() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let size = quick_or_full(18, SIZE);
    let mut survivors = start(&mut cluster, size).await;
    let start = Cost::so_far(&survivors);

    survivors.truncate(size * 2 / 3);
    let rest = Cost::of(&survivors, pass(30 * SECOND)).await;
    for number in survivors.len()..size {
        cluster.power_off(&number.to_string()).await;
    }
    let outage = async {
        // Later, all routes have failed, and a member that no probe has hit yet is rightly sought through relays.
        pass(5 * SECOND).await;
        let refused: u64 =
            survivors.iter().map(|node| node.gossip().counters().relay_refused).sum();
        assert!(refused <= 8, "{refused} requests for relays to suspected or newly silent members");
        pass(25 * SECOND).await;
    };
    let loss = Cost::of(&survivors, outage).await;
    assert!(start.frames <= 4 * rest.frames, "{start:?}, {rest:?}");
    assert!(loss.dials <= 8 && loss.failed_dials <= 70, "{loss:?}");
    assert!(loss.frames <= 10 * rest.frames, "{loss:?}, {rest:?}");
    assert_complete(&survivors);
}

/// Each node runs for a tenth of a second in turn, so that acks take longer than the timeout of datagrams.
#[tokio::test(start_paused = true)]
async fn starved_nodes_keep_their_conns() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let nodes = start(&mut cluster, 25).await;
    let starve = async {
        nodes.iter().for_each(|node| cluster.pause(&node.name()));
        for node in nodes.iter().cycle().take(300) {
            cluster.resume(&node.name());
            pass(100 * MS).await;
            cluster.pause(&node.name());
        }
        nodes.iter().for_each(|node| cluster.resume(&node.name()));
        pass(30 * SECOND).await;
    };
    let cost = Cost::of(&nodes, starve).await;
    assert!(cost.dials + cost.failed_dials <= 18, "{cost:?}");
    assert_complete(&nodes);
}

#[tokio::test(start_paused = true)]
async fn many_members_that_cannot_dial_each_other_are_reached_through_two_others() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let size = quick_or_full(12, 20);
    for one in 2..size {
        for other in 2..one {
            cluster.network().partition_both(&one.to_string(), &other.to_string());
        }
    }
    let nodes = start(&mut cluster, size).await;
    for pair in nodes.windows(2) {
        pair[0].call_bytes(pair[1].id(), ECHO, "x").timeout(SECOND).await.unwrap();
    }
    assert_complete(&nodes);
}

#[tokio::test(start_paused = true)]
async fn a_starved_node_that_is_cut_off_gives_up_its_keys() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let nodes = start(&mut cluster, 20).await;
    let owners = nodes[0].owners(Placement::new("keys").partitions(16).min_members(11));
    for round in 0..8 {
        if round == 4 {
            assert!(owners.current().owner("key").is_some());
            cluster.partition(&["0", "1", "2", "3", "4"]);
        }
        cluster.pause("0");
        pass(1600 * MS).await;
        cluster.resume("0");
        // Pauses in quick succession begin the starvation.
        pass(if round < 3 { SECOND / 2 } else { 4 * SECOND }).await;
    }
    assert_eq!(owners.current().owner("key"), None);
}

/// Asserts that these are the live members, and that none was dropped on the way.
fn assert_complete(nodes: &[Node]) {
    for node in nodes {
        assert_eq!(node.gossip().live_members().len(), nodes.len() - 1);
        assert_eq!(node.gossip().internals().incidents().drops, 0);
    }
}
