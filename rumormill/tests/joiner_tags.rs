//! How the tags of joiners spread, and what that costs, in virtual time.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder, Preset,
    endpoint::{Class, Features},
    testing::{Cluster, Link, Transports},
};
use tokio::time::{Instant, sleep_until};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_start_with_tags_opens_no_more_streams_than_one_without() {
    for transports in [Transports::Both, Transports::Stream] {
        let mut streams = Vec::new();
        for configure in [|node: NodeBuilder| node.preset(Preset::Lan), tagged] {
            let mut cluster = Cluster::new(shifted(1)).with_transports(transports);
            let nodes = start(&mut cluster, 40, configure).await;
            pause(10 * SECOND).await;
            let has_tags = nodes[0].state().local().tag("role").is_some();
            assert!(!has_tags || know_tags(&nodes, "worker"));
            streams.push(nodes.iter().map(dialled_streams).sum::<u64>());
        }
        // Random choices of the membership differ between the two runs.
        assert!(streams[1] * 100 <= streams[0] * 105, "{transports:?}: {streams:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn tags_arrive_under_loss_even_if_no_program_asks_for_them() {
    for transports in [Transports::Both, Transports::Datagram] {
        let mut cluster = Cluster::new(shifted(2)).with_transports(transports);
        let mut nodes = start(&mut cluster, 16, tagged).await;
        pause(20 * SECOND).await;
        let link = Link { latency: SECOND / 1000, loss: 0.1, ..Link::default() };
        cluster.network().set_default_link(link);
        for index in 0..4 {
            nodes.push(cluster.start_with(&format!("late{index}"), tagged).await.unwrap());
        }
        wait_for_tags(&nodes, "worker", 20 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn lost_datagrams_with_the_tags_of_a_joiner_do_not_wait_for_repair() {
    let mut cluster = Cluster::new(shifted(3)).with_transports(Transports::Both);
    let mut nodes = start(&mut cluster, 16, tagged).await;
    pause(200 * SECOND).await;
    let link = Link { latency: SECOND / 1000, ..Link::default() };
    let late = cluster.builder("late", Admission::Open).unwrap();
    let late = tagged(late).start().await.unwrap();
    // The earlier members lose what they send each other, but only for a moment.
    let set_loss = |loss| {
        for (from, to) in (0..16).flat_map(|from| (0..16).map(move |to| (from, to))) {
            cluster.network().set_link(
                &format!("n{from}"),
                &format!("n{to}"),
                Link { loss, ..link },
            );
        }
    };
    set_loss(1.0);
    late.operator().join(&nodes[0].addresses().pop().unwrap()).await.unwrap();
    nodes.push(late);
    pause(SECOND / 10).await;
    set_loss(0.0);
    wait_for_tags(&nodes, "worker", SECOND / 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_change_among_neighbors_does_not_wait_for_dials() {
    let mut cluster = Cluster::new(shifted(5)).with_transports(Transports::Both);
    let nodes = start(&mut cluster, 16, tagged).await;
    pause(200 * SECOND).await;
    nodes.iter().for_each(|node| node.state().set_tag("role", "search").unwrap());
    // The tree has up to three hops, and a dial takes as long as six.
    wait_for_tags(&nodes, "search", SECOND / 200).await;
}

#[tokio::test(start_paused = true)]
async fn members_without_the_feature_get_and_pass_on_tags_by_calls() {
    let mut cluster = Cluster::new(shifted(4)).with_transports(Transports::Both);
    let mut nodes = start(&mut cluster, 1, tagged).await;
    let seed = nodes[0].addresses().pop().unwrap();
    for index in 1..20 {
        let builder = cluster.builder(&format!("n{index}"), Admission::Open).unwrap();
        let node = tagged(builder).start().await.unwrap();
        if index % 2 == 1 {
            node.endpoint().mask_features(Features::REQUIRED);
        }
        node.operator().join(&seed).await.unwrap();
        nodes.push(node);
        // Before a round of repair is due.
        wait_for_tags(&nodes, "worker", SECOND / 2).await;
        pause(5 * SECOND).await;
    }
    nodes.iter().for_each(|node| node.state().set_tag("role", "search").unwrap());
    wait_for_tags(&nodes, "search", SECOND / 2).await;
    assert!(nodes.iter().skip(1).step_by(2).all(|old| calls(old) > 0));
    assert!(nodes.iter().all(|node| node.state().stats().malformed == 0));
}

fn tagged(node: NodeBuilder) -> NodeBuilder {
    node.preset(Preset::Lan).tag("role", "worker")
}

async fn start(
    cluster: &mut Cluster,
    len: usize,
    configure: fn(NodeBuilder) -> NodeBuilder,
) -> Vec<Node> {
    let mut nodes = Vec::new();
    for index in 0..len {
        nodes.push(cluster.start_with(&format!("n{index}"), configure).await.unwrap());
        pause(SECOND / 20).await;
    }
    nodes
}

/// Whether each node shows all with this role. It makes no node ask for a state.
fn know_tags(nodes: &[Node], role: &str) -> bool {
    nodes.iter().all(|node| {
        let (view, _) = node.state().watch_known();
        view.iter().filter(|member| member.tag("role") == Some(role)).count() == nodes.len()
    })
}

async fn wait_for_tags(nodes: &[Node], role: &str, within: Duration) {
    let deadline = Instant::now() + within;
    while !know_tags(nodes, role) {
        assert!(
            Instant::now() < deadline,
            "a tag of {} nodes is missing after {within:?}",
            nodes.len()
        );
        pause(within / 100).await;
    }
}

/// The requests and replies of calls that a node has sent.
fn calls(node: &Node) -> u64 {
    node.operator().metrics().endpoint.class(Class::Bulk).sent
}

fn dialled_streams(node: &Node) -> u64 {
    let transports = node.operator().metrics().endpoint.transports;
    transports.iter().filter(|transport| &*transport.scheme == "mem").map(|it| it.dialled).sum()
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}
