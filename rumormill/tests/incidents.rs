//! What a node knows of its own stalls and drops, among whole nodes in virtual time.
#![cfg(feature = "testing")]

use std::time::Duration;

use rumormill::{Node, testing::Cluster};
use rumormill_gossip::Incident;
use tokio::time::{Instant, sleep_until};

use crate::seeds::shifted;

const OUTAGE: Duration = Duration::from_secs(30);

async fn start() -> (Cluster, Node) {
    let mut cluster = Cluster::new(shifted(3));
    for name in ["a", "b", "c", "d"] {
        cluster.start(name).await.expect("a node");
    }
    cluster.converged().await;
    let node = cluster.node("d").clone();
    (cluster, node)
}

/// Waits until the cluster has healed, and returns the last incidents of the node.
async fn incidents_after_healing(cluster: &Cluster, node: &Node) -> Vec<Incident> {
    cluster.converged().await;
    sleep_until(Instant::now() + OUTAGE).await;
    node.gossip().internals().last_incidents().into_iter().map(|(incident, _)| incident).collect()
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_knows_that_it_was_stalled_and_dropped_for_that() {
    let (cluster, node) = start().await;
    cluster.pause("d");
    sleep_until(Instant::now() + OUTAGE).await;
    cluster.resume("d");
    let incidents = incidents_after_healing(&cluster, &node).await;
    let [Incident::Stalled { length, .. }, Incident::Dropped { stall, .. }] = incidents[..] else {
        panic!("{incidents:?}")
    };
    assert!(length.abs_diff(OUTAGE) < Duration::from_secs(2) && stall == Some(length));
    assert!(node.prometheus().contains("\nrumormill_incidents_total{kind=\"dropped\"} 1\n"));
    assert_eq!(cluster.node("a").gossip().internals().last_incidents(), []);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_cut_off_knows_that_it_was_dropped_without_a_stall() {
    let (cluster, node) = start().await;
    cluster.partition(&["d"]);
    sleep_until(Instant::now() + OUTAGE).await;
    cluster.heal();
    let incidents = incidents_after_healing(&cluster, &node).await;
    assert!(matches!(incidents[..], [Incident::Dropped { stall: None, .. }]), "{incidents:?}");
}
