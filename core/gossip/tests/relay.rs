//! Tests of members that cannot dial each other, and talk through a third one.

mod node;
mod rates;

use std::time::Duration;

use bytes::Bytes;
use rumormill_endpoint::{Class, PeerStatus};
use rumormill_transport_api::NodeId;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, timeout};

use node::{DEADLINE, INTERVAL, Node, Setup, registry};

/// Has all nodes join the first one, and waits until each sees all others.
async fn join(nodes: &[&Node]) {
    for node in &nodes[1..] {
        node.gossip.join(&nodes[0].addr).await.expect("the first node is there");
    }
    for node in nodes {
        let all = nodes.len() - 1;
        let seen = node.gossip.wait_for(|members| members.len() == all);
        timeout(DEADLINE, seen).await.expect("all are members");
    }
}

/// Starts nodes on hosts of their own. The last two cannot reach each other.
async fn parted<const N: usize>(network: &Network) -> [Node; N] {
    let latency = Duration::from_millis(2);
    network.set_default_link(Link { latency, ..Link::default() });
    network.partition_both(&format!("n{}", N - 1), &format!("n{N}"));
    let mut nodes = Vec::new();
    for number in 1..=N {
        nodes.push(Node::start(network, number as u8, Setup::default()).await);
    }
    join(&nodes.iter().collect::<Vec<_>>()).await;
    nodes.try_into().ok().expect("as many as were started")
}

#[tokio::test(start_paused = true)]
async fn parted_members_talk_through_a_third_one() {
    let network = Network::new(7);
    let [relay, one, other] = parted(&network).await;
    // The first request waits for the relayed conn.
    assert_eq!(one.asks(&other, "hello").await, Ok(()));
    assert_eq!(other.asks(&one, "hello, too").await, Ok(()));
    let route = format!("relay://{}", relay.id());
    for (from, to) in [(&one, &other), (&other, &one)] {
        let status = from.status(to);
        assert_eq!(
            (status.route.map(|route| route.to_string()), status.is_relayed),
            (Some(route.clone()), true)
        );
    }
    assert!(!one.status(&relay).is_relayed);
    let long = vec![7; 5_000_000];
    assert_eq!(one.asks(&other, long).await, Ok(()));
    let counters = relay.gossip.counters();
    assert!(1 <= counters.relay_conns && 10_000_000 < counters.relay_bytes, "{counters:?}");
    assert_eq!((counters.relay_dropped, one.gossip.counters().relay_conns), (0, 0), "{counters:?}");
}

#[tokio::test(start_paused = true)]
async fn a_direct_route_takes_over() {
    let network = Network::new(7);
    let [relay, one, other] = parted(&network).await;
    one.reaches(&other).await;
    assert!(one.status(&other).is_relayed);
    network.heal_both("n2", "n3");
    let is_direct = |status: &PeerStatus| status.route.is_some() && !status.is_relayed;
    one.sees_status(&other, is_direct).await;
    other.sees_status(&one, is_direct).await;
    assert_eq!(one.asks(&other, "hello").await, Ok(()));
    let start = Instant::now();
    let mut interval = tokio::time::interval(INTERVAL);
    while 0 < relay.gossip.counters().relay_active {
        assert!(start.elapsed() < DEADLINE, "{:?}", relay.gossip.counters());
        interval.tick().await;
    }
}

#[tokio::test(start_paused = true)]
async fn another_relay_replaces_one_that_is_gone() {
    let network = Network::new(7);
    let [first, second, one, other] = parted(&network).await;
    one.reaches(&other).await;
    let route = one.status(&other).route.expect("a conn").to_string();
    let (used, left) =
        if route.ends_with(&first.id().to_string()) { (first, second) } else { (second, first) };
    drop(used);
    one.reaches(&other).await;
    other.reaches(&one).await;
    let route = one.status(&other).route.expect("a conn").to_string();
    assert_eq!(route, format!("relay://{}", left.id()));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_opted_out_relays_nothing() {
    let network = Network::new(7);
    let [first, second, one, other] = parted(&network).await;
    first.gossip.internals().set_relaying(false);
    one.reaches(&other).await;
    assert_eq!(
        one.status(&other).route.map(|route| route.to_string()),
        Some(format!("relay://{}", second.id()))
    );
    assert_eq!(first.gossip.counters().relay_bytes, 0);
    second.gossip.internals().set_relaying(false);
    one.sees_status(&other, |status| status.route.is_none()).await;
    assert!(one.asks(&other, "hello").await.is_err());
    assert!(0 < first.gossip.counters().relay_refused);
    first.gossip.internals().set_relaying(true);
    one.reaches(&other).await;
}

#[tokio::test]
async fn members_with_different_transports_talk_through_one_that_has_both() {
    let (tcp, udp) = (rumormill_transport_tcp::FACTORY, rumormill_transport_udp::FACTORY);
    let both =
        Node::start_with(registry([tcp, udp]), 1, "tcp://127.0.0.1:0", Setup::default()).await;
    let by_tcp = Node::start_with(registry([tcp]), 2, "tcp://127.0.0.1:0", Setup::default()).await;
    let by_udp = Node::start_with(registry([udp]), 3, "udp://127.0.0.1:0", Setup::default()).await;
    both.gossip.join(&by_udp.addr).await.expect("it has udp");
    by_tcp.gossip.join(&both.addr).await.expect("it has tcp");
    for node in [&both, &by_tcp, &by_udp] {
        let seen = node.gossip.wait_for(|members| members.len() == 2);
        timeout(DEADLINE, seen).await.expect("all are members");
    }
    by_tcp.reaches(&by_udp).await;
    by_udp.reaches(&by_tcp).await;
    assert_eq!(by_udp.asks(&by_tcp, vec![7; 60_000]).await, Ok(()));
}

/// Makes a message to a relay, as docs/reference/wire.md describes it.
fn to_relay(node: NodeId, conn: u64, body: &[u8]) -> Bytes {
    [b"R\x01", &node.0[..], &conn.to_be_bytes(), body].concat().into()
}

#[tokio::test(start_paused = true)]
async fn a_flood_is_bounded_and_reaches_members_only() {
    let network = Network::new(7);
    let [relay, flooder, other] = parted(&network).await;
    let stranger = Node::start(&network, 9, Setup::default()).await;
    relay.endpoint.connect(&stranger.addr).await.expect("it is there");
    let send = |message: Bytes| {
        flooder
            .endpoint
            .internals()
            .send_over_stream(relay.id(), Class::Gossip, message)
            .expect("it is known");
    };
    let before = relay.gossip.counters();
    for node in [stranger.id(), relay.id(), flooder.id(), NodeId([1; 32])] {
        send(to_relay(node, 1, &[1]));
    }
    send(to_relay(other.id(), 2, &[1]));
    let start = Instant::now();
    let mut interval = tokio::time::interval(Duration::from_millis(10));
    // 40 MB per second.
    while start.elapsed() < Duration::from_secs(2) {
        for _ in 0..25 {
            send(to_relay(other.id(), 2, &[&[3][..], &[0; 8], &[7; 16_000]].concat()));
        }
        interval.tick().await;
    }
    let counters = relay.gossip.counters();
    assert_eq!(counters.relay_refused - before.relay_refused, 4, "{counters:?}");
    assert!(0 < counters.relay_dropped, "{counters:?}");
    assert!(counters.relay_bytes - before.relay_bytes < 24 << 20, "{counters:?}");
    assert_eq!(relay.asks(&other, "are you well?").await, Ok(()));
}
