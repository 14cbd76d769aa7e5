//! What a node logs about members that it cannot reach.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Config as EndpointConfig, DialPolicy, Endpoint, Inbox, Inboxes,
};
use rumormill_gossip::{Config, Gossip, MemberInfo, Profile, pack};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::Warnings;
use rumormill_transport_api::{Addr, Context, Factory, NodeId};
use rumormill_transport_mem::Network;
use tokio::time::{Instant, sleep_until, timeout};

const TEST_TIMEOUT: Duration = Duration::from_secs(60);

struct Node {
    endpoint: Arc<Endpoint>,
    gossip: Gossip,
    addr: Addr,
    _bulk: Inbox,
}

impl Node {
    /// Starts a node that dials others only where it was told to, if `is_strict`.
    async fn start(network: &Network, name: &str, is_strict: bool) -> Self {
        Self::start_as(network, name, is_strict, "stream").await
    }

    /// Starts a node whose `mem` has this delivery. The scheme `blocked` has streams that lead nowhere.
    async fn start_as(network: &Network, name: &str, is_strict: bool, delivery: &str) -> Self {
        let mem = rumormill_transport_mem::FACTORY;
        let registry =
            Registry::of([mem, Factory { scheme: "blocked", ..mem }]).expect("two schemes");
        let mut context = Context::default();
        context.extensions.insert(network.clone());
        context.options.insert("delivery", delivery);
        context.options.insert("host", name);
        registry.configure("mem", context).expect("it is linked");
        let reach = DialPolicy { local: !is_strict, ..DialPolicy::default() };
        let config = EndpointConfig { reach, ..EndpointConfig::new("cluster", Admission::Open) };
        let key = SecretKey::from_bytes(&[name.as_bytes()[0]; 32]);
        let (endpoint, Inboxes { control, gossip, bulk }) =
            Endpoint::start(Arc::new(registry), key, config).expect("a valid config");
        let addr = format!("mem://{name}").parse().expect("an address");
        let addr = endpoint.listen(&addr).await.expect("listening");
        let endpoint = Arc::new(endpoint);
        let addresses = pack(&addr).into_iter().collect();
        let profile = Profile { name: name.into(), addresses, ..Profile::default() };
        let inboxes = [control, gossip];
        let gossip = Gossip::start(endpoint.clone(), inboxes, Config::local(), profile, Some(1))
            .expect("a valid profile");
        // Otherwise a third member would carry the messages.
        gossip.internals().set_relaying(false);
        Self { endpoint, gossip, addr, _bulk: bulk }
    }

    async fn sees(&self, count: usize) {
        let is_enough = |members: &Vec<MemberInfo>| members.len() == count;
        let seen = timeout(TEST_TIMEOUT, self.gossip.wait_for(is_enough)).await;
        assert!(seen.is_ok(), "{:?}", self.gossip.members());
    }

    fn node(&self) -> NodeId {
        self.endpoint.node()
    }
}

/// Lets time pass, which is virtual.
async fn pass(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

#[tokio::test(start_paused = true)]
async fn a_live_member_out_of_reach_is_told_once_with_the_setting_and_again_when_it_is_reached() {
    let (network, log) = (Network::new(7), Warnings::capture());
    let alice = Node::start(&network, "alice", false).await;
    let bob = Node::start(&network, "bob", true).await;
    let carol = Node::start(&network, "carol", true).await;
    for node in [&bob, &carol] {
        node.gossip.join(&alice.addr).await.expect("alice is a member");
    }
    for node in [&alice, &bob, &carol] {
        node.sees(2).await;
    }
    pass(Duration::from_secs(60)).await;
    let lost = "this node cannot reach it";
    let excluded = log.find(&["is not dialled", "reach.local"]);
    assert_eq!(excluded.len(), 2, "bob and carol each name the setting once: {excluded:?}");
    let about = |what, node: &Node| log.find(&[what, &format!("node={}", node.node())]);
    for node in [&bob, &carol] {
        let lines = about(lost, node);
        assert_eq!(lines.len(), 1, "{:?}", log.find(&[]));
        assert!(lines[0].contains(&node.addr.to_string()), "{lines:?}");
    }
    assert_eq!(about(lost, &alice), [""; 0]);

    bob.endpoint.set_peer_addrs(carol.node(), vec![carol.addr.clone()]).expect("there is room");
    pass(Duration::from_secs(60)).await;
    let found = "can reach the member again";
    assert_eq!((about(found, &bob).len(), about(found, &carol).len()), (1, 1));

    let dead = carol.node();
    drop(carol);
    let count = log.find(&[lost]).len();
    pass(Duration::from_secs(60)).await;
    assert!(!bob.gossip.members().iter().any(|info| info.node == dead && info.standing.is_live()));
    assert_eq!(log.find(&[lost]).len(), count, "it has failed");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_only_datagrams_reach_is_reported_once() {
    let (network, log) = (Network::new(7), Warnings::capture());
    let alice = Node::start_as(&network, "alice", false, "datagram").await;
    let bob = Node::start_as(&network, "bob", false, "datagram").await;
    bob.gossip.join(&alice.addr).await.expect("alice is a member");
    pass(Duration::from_secs(60)).await;
    assert_eq!(log.find(&[]), [""; 0], "it advertises no address for streams");

    let addrs = [&bob.addr, &"blocked://bob".parse().expect("an address")];
    let profile =
        Profile { addresses: addrs.into_iter().filter_map(pack).collect(), ..Profile::default() };
    bob.gossip.change(profile).await.expect("a valid profile");
    pass(Duration::from_secs(120)).await;
    let lines = log.find(&["only datagrams reach a member", &format!("node={}", bob.node())]);
    assert!(matches!(&lines[..], [line] if line.contains("blocked://bob")), "{:?}", log.find(&[]));
}

#[tokio::test(start_paused = true)]
async fn a_failed_dial_of_a_member_that_is_no_neighbor_causes_no_warning() {
    let network = Network::new(7);
    let log = Warnings::capture();
    let mut nodes = Vec::new();
    for name in ('a'..='z').chain('0'..='9') {
        nodes.push(Node::start(&network, &name.to_string(), false).await);
        if let [first, .., last] = &nodes[..] {
            last.gossip.join(&first.addr).await.expect("it is a member");
        }
    }
    pass(Duration::from_secs(35)).await;
    let mut pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from, to)));
    let is_unconnected = |(from, to): &(&Node, &Node)| {
        from.node() != to.node() && from.endpoint.internals().live_session(to.node()).is_none()
    };
    let (from, to) = pairs.find(is_unconnected).expect("not all are neighbors");
    network.partition_both(from.addr.rest(), to.addr.rest());
    assert!(!from.endpoint.internals().dial_peer(to.node()).await);
    network.heal_both(from.addr.rest(), to.addr.rest());
    pass(Duration::from_secs(40)).await;
    assert_eq!(log.find(&["cannot reach it"]), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn no_firewall_is_blamed_for_a_relay_that_a_setting_makes_necessary() {
    let (network, log) = (Network::new(7), Warnings::capture());
    let alice = Node::start(&network, "alice", false).await;
    let bob = Node::start(&network, "bob", true).await;
    let carol = Node::start(&network, "carol", true).await;
    for node in [&alice, &bob, &carol] {
        node.gossip.internals().set_relaying(true);
    }
    for node in [&bob, &carol] {
        node.gossip.join(&alice.addr).await.expect("alice is a member");
    }
    pass(Duration::from_secs(120)).await;
    assert!(bob.endpoint.peer_status(carol.node()).is_some_and(|status| status.is_relayed));
    assert_eq!(log.find(&[]), log.find(&["is not dialled", "reach.local"]));
}
