//! A test with real sockets and a real NAT, in network namespaces. They are not allowed everywhere.

#![cfg(target_os = "linux")]

use std::{env, time::Duration};

use rumormill_endpoint::{Admission, Class, Config, Endpoint, Event, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::in_namespaces;
use rumormill_transport_api::{Addr, NodeId};
use tokio::time::timeout;

use crate::routes::node::pause;

/// Starts this test again inside of the namespaces: once on each side of the NAT.
#[test]
fn a_peer_behind_a_nat_is_reached_at_once_and_kept() {
    in_namespaces(NETWORK, || match env::var(SIDE).as_deref() {
        Ok("inside") => run(inside()),
        _ => run(outside()),
    });
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(test);
}

fn start(key: u8) -> (Endpoint, Inboxes) {
    let factories = [rumormill_transport_udp::FACTORY, rumormill_transport_tcp::FACTORY];
    let registry = Registry::of(factories).expect("two schemes");
    let config = Config { idle: IDLE, ..Config::new("nat", Admission::Open) };
    Endpoint::start(registry.into(), SecretKey::from_bytes(&[key; 32]), config).expect("a config")
}

fn addrs(host: &str) -> Vec<Addr> {
    ["udp", "tcp"].map(|scheme| format!("{scheme}://{host}:7946").parse().expect("good")).into()
}

fn node(key: u8) -> NodeId {
    SecretKey::from_bytes(&[key; 32]).node()
}

/// Dials the other side, and replies to its requests.
async fn inside() {
    let (endpoint, mut inboxes) = start(1);
    endpoint.set_peer_addrs(node(2), addrs("10.99.0.1")).expect("room");
    endpoint.send(node(2), Class::Gossip, "hello").expect("room");
    while let Some(request) = inboxes.bulk.recv().await {
        endpoint.reply(&request, request.bytes.clone()).expect("room");
    }
}

async fn outside() {
    let (endpoint, mut inboxes) = start(2);
    for addr in addrs("10.99.0.1") {
        endpoint.listen(&addr).await.expect("it is free");
    }
    endpoint.set_peer_addrs(node(1), addrs("10.98.0.2")).expect("room");
    let hello = timeout(LONG, inboxes.gossip.recv()).await.expect("it comes");
    assert_eq!(hello.expect("it is open").from, node(1));
    let mut events = endpoint.events();
    for (round, silence) in
        [Duration::ZERO, 4 * NAT_TIMEOUT, 4 * NAT_TIMEOUT].into_iter().enumerate()
    {
        pause(silence).await;
        let reply = endpoint.request(node(1), "who is there?", LONG).await;
        assert_eq!(reply.as_deref(), Ok(&b"who is there?"[..]), "round {round}");
    }
    // `nat.rs` shows in virtual time that such requests wait for no dial.
    let is_disconnect = |event| matches!(event, Event::Disconnected(_));
    assert!(!std::iter::from_fn(|| events.try_recv().ok()).any(is_disconnect), "it was not kept");
    let status = endpoint.peer_status(node(1)).expect("it is known");
    assert!(status.route.is_some_and(|route| route.rest().starts_with("10.99.0.2:")));
}

const SIDE: &str = "RUMORMILL_SIDE_OF_NAT";
const LONG: Duration = Duration::from_secs(20);
/// Conns get a probe when half of this is over.
const IDLE: Duration = Duration::from_secs(1);
/// How long the NAT below remembers a UDP mapping.
const NAT_TIMEOUT: Duration = Duration::from_secs(1);
/// Creates the namespaces `router` and `inside`. The router lets conns out, and none in.
const NETWORK: &str = r#"
mount -t tmpfs none /run
ip netns add router
ip netns add inside
ip link add wan type veth peer name wan netns router
ip -n router link add lan type veth peer name lan netns inside
ip link set lo up
ip addr add 10.99.0.1/24 dev wan
ip link set wan up
ip -n router addr add 10.99.0.2/24 dev wan
ip -n router link set wan up
ip -n router addr add 10.98.0.1/24 dev lan
ip -n router link set lan up
ip -n inside addr add 10.98.0.2/24 dev lan
ip -n inside link set lan up
ip -n inside route add default via 10.98.0.1
ip route add 10.98.0.0/24 via 10.99.0.2
ip netns exec router nft -f - <<RULES
table ip nat {
  chain out { type nat hook postrouting priority 100; oif wan masquerade; }
  chain in { type filter hook forward priority 0; iif wan ct state new drop; }
}
RULES
ip netns exec router sh -ec '
  echo 1 > /proc/sys/net/ipv4/ip_forward
  echo 1 > /proc/sys/net/netfilter/nf_conntrack_udp_timeout
  echo 1 > /proc/sys/net/netfilter/nf_conntrack_udp_timeout_stream'
RUMORMILL_SIDE_OF_NAT=inside ip netns exec inside "$@" &
trap "kill $!" EXIT
"#;
