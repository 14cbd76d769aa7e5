//! Tests of whole nodes: endpoints, conns and membership together.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Config as EndpointConfig, DialPolicy, Dropped, Endpoint, Inboxes, Ticket, Tickets,
    seal::Cluster,
};
use rumormill_gossip::{
    BroadcastError, Config, Event, ForgetError, Gossip, JoinError, MAX_RUMOR, MemberInfo,
    MemberStatus, Profile, ProfileError, RumorEvent, RumorReceiver, pack,
};
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, NodeId};
use rumormill_transport_mem::{Link, Network};
use tokio::time::timeout;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

struct Node {
    endpoint: Arc<Endpoint>,
    gossip: Gossip,
    addrs: Vec<Addr>,
    /// Kept open for application messages.
    _bulk: rumormill_endpoint::Inbox,
}

impl Node {
    async fn start(network: &Network, delivery: &str, number: u8, listen_addrs: &[String]) -> Self {
        let admission = EndpointConfig::new("cluster", Admission::Open);
        Self::start_with(network, delivery, number, listen_addrs, admission).await
    }

    async fn start_with(
        network: &Network,
        delivery: &str,
        number: u8,
        listen_addrs: &[String],
        config: EndpointConfig,
    ) -> Self {
        let (endpoint, inboxes) = start_endpoint(network, delivery, number, config);
        let mut addrs = Vec::new();
        for text in listen_addrs {
            let addr = text.parse().expect("an address");
            addrs.push(endpoint.listen(&addr).await.expect("listening"));
        }
        let (endpoint, Inboxes { control, gossip, bulk }) = (Arc::new(endpoint), inboxes);
        let profile = Profile {
            name: format!("node {number}").into(),
            addresses: addrs.iter().filter_map(pack).collect(),
            ..Profile::default()
        };
        let seed = Some(u64::from(number));
        let gossip =
            Gossip::start(endpoint.clone(), [control, gossip], Config::local(), profile, seed)
                .expect("a good profile");
        Self { endpoint, gossip, addrs, _bulk: bulk }
    }

    async fn sees_member(&self, what: &str, is_so: impl Fn(&MemberInfo) -> bool) {
        let is_so = |members: &Vec<MemberInfo>| members.iter().any(&is_so);
        let seen = timeout(TEST_TIMEOUT, self.gossip.wait_for(is_so)).await;
        assert!(seen.is_ok(), "{what} in {:?}", self.gossip.members());
    }

    /// Waits until this node sees this many other live members.
    async fn sees_live_count(&self, count: usize) {
        let here = |members: &Vec<MemberInfo>| {
            members.iter().filter(|member| member.standing.is_live()).count() == count
        };
        let seen = timeout(TEST_TIMEOUT, self.gossip.wait_for(here)).await;
        assert!(seen.is_ok(), "{count} of {:?}", self.gossip.members());
    }

    async fn sees_status(&self, node: NodeId, standing: MemberStatus) {
        let is_so = |member: &MemberInfo| member.node == node && member.standing == standing;
        self.sees_member(&format!("{standing:?}"), is_so).await;
    }
}

fn start_endpoint(
    network: &Network,
    delivery: &str,
    number: u8,
    config: EndpointConfig,
) -> (Endpoint, Inboxes) {
    let registry = Registry::of([
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        rumormill_transport_udp::FACTORY,
    ])
    .expect("three schemes");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    // Records carry no options, so this one is for all.
    context.options.insert("delivery", delivery);
    registry.configure("mem", context).expect("mem is there");
    let reach = DialPolicy { loopback: true, local: true, ..DialPolicy::default() };
    let config = EndpointConfig { reach, ..config };
    Endpoint::start(Arc::new(registry), key(number), config).expect("good settings")
}

fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32])
}

async fn cluster(
    network: &Network,
    delivery: &str,
    addrs: impl Fn(u8) -> Vec<String>,
    count: u8,
) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 1..=count {
        let node = Node::start(network, delivery, number, &addrs(number)).await;
        if let Some(first) = nodes.first() {
            let reached = node.gossip.join(&first.addrs[0]).await.expect("a member replies");
            assert_eq!(reached, first.endpoint.node());
        }
        nodes.push(node);
    }
    for node in &nodes {
        node.sees_live_count(usize::from(count) - 1).await;
    }
    nodes
}

async fn check_join_leave_and_fail(
    network: &Network,
    delivery: &str,
    addrs: impl Fn(u8) -> Vec<String>,
) {
    let mut nodes = cluster(network, delivery, addrs, 6).await;
    let names: Vec<_> =
        nodes[0].gossip.members().iter().map(|member| member.name.to_string()).collect();
    assert_eq!(names.len(), 5, "{names:?}");

    let leaver = nodes.pop().expect("six");
    let report = leaver.gossip.leave(Duration::from_secs(5)).await.expect("it was a member");
    assert!(report.is_success(), "{report:?}");
    for node in &nodes {
        node.sees_status(leaver.endpoint.node(), MemberStatus::Left).await;
    }

    let killed = nodes.pop().expect("five").endpoint.node();
    for node in &nodes {
        node.sees_status(killed, MemberStatus::Failed).await;
        node.sees_live_count(3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_member_is_forgotten_by_all_and_returns_when_it_starts_again() {
    let (network, addrs) = (Network::new(7), |number| vec![format!("mem://n{number}")]);
    let mut nodes = cluster(&network, "stream", addrs, 5).await;
    let node = nodes[4].endpoint.node();
    let live = ForgetError::Live { status: MemberStatus::Alive };
    assert_eq!(nodes[0].gossip.forget(node).await, Err(live));
    assert_eq!(nodes[0].gossip.forget(NodeId([1; 32])).await, Err(ForgetError::Unknown));

    drop(nodes.pop());
    nodes[0].sees_status(node, MemberStatus::Failed).await;
    let since = nodes[0].gossip.status_since(node).expect("it is known");
    assert!(since < Duration::from_secs(1), "{since:?}");
    assert!(nodes[0].gossip.status_since(nodes[1].endpoint.node()) > Some(since));
    assert_eq!(nodes[0].gossip.forget(node).await, Ok(()));
    let is_unknown = |members: &Vec<MemberInfo>| members.iter().all(|member| member.node != node);
    for local in &nodes {
        let seen = timeout(TEST_TIMEOUT, local.gossip.wait_for(is_unknown)).await;
        assert!(seen.is_ok_and(|members| members.len() == 3));
        assert_eq!(local.gossip.status_since(node), None);
    }

    let again = Node::start(&network, "stream", 5, &addrs(5)).await;
    again.gossip.join(&nodes[1].addrs[0]).await.expect("a member is there");
    for local in &nodes {
        local.sees_status(node, MemberStatus::Alive).await;
    }
}

#[tokio::test(start_paused = true)]
async fn members_come_and_go_over_streams() {
    let addrs = |number| vec![format!("mem://n{number}")];
    check_join_leave_and_fail(&Network::new(7), "stream", addrs).await;
}

#[tokio::test(start_paused = true)]
async fn members_come_and_go_over_lossy_datagrams() {
    let network = Network::new(7);
    let latency = Duration::from_millis(5);
    network.set_default_link(Link { latency, loss: 0.05, ..Link::default() });
    check_join_leave_and_fail(&network, "datagram", |number| vec![format!("mem://n{number}")])
        .await;
}

#[tokio::test]
async fn members_come_and_go_over_tcp_and_udp() {
    check_join_leave_and_fail(&Network::new(7), "stream", |number| {
        let schemes: &[&str] = match number % 3 {
            0 => &["tcp"],
            1 => &["udp", "tcp"],
            _ => &["tcp", "udp"],
        };
        schemes.iter().map(|scheme| format!("{scheme}://127.0.0.1:0")).collect()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_join_that_reaches_no_node_adds_no_member() {
    let network = Network::new(7);
    let node = Node::start(&network, "stream", 1, &["mem://n1".into()]).await;
    let other = Node::start(&network, "stream", 2, &["mem://n2".into()]).await;
    assert!(node.gossip.join(&"mem://absent".parse().expect("an address")).await.is_err());
    assert!(node.gossip.members().is_empty() && other.gossip.members().is_empty());
}

#[tokio::test(start_paused = true)]
async fn metadata_reach_all_members_and_later_joiners() {
    let network = Network::new(7);
    network.set_default_link(Link { loss: 0.1, ..Link::default() });
    let addrs = |number: u8| vec![format!("mem://n{number}")];
    let mut nodes = cluster(&network, "datagram", addrs, 6).await;
    let one = nodes[3].endpoint.node();
    let has_metadata = |metadata: &'static str| {
        move |member: &MemberInfo| {
            member.node == one && member.metadata.as_deref() == Some(metadata.as_bytes())
        }
    };
    for metadata in ["role=writer", "role=reader", ""] {
        nodes[3].gossip.set_metadata(metadata).await.expect("short enough");
        for node in nodes.iter().filter(|node| node.endpoint.node() != one) {
            node.sees_member(metadata, has_metadata(metadata)).await;
        }
    }
    nodes[3].gossip.set_metadata("again").await.expect("short enough");
    let late = Node::start(&network, "datagram", 9, &addrs(9)).await;
    late.gossip.join(&nodes[0].addrs[0]).await.expect("a member replies");
    nodes.push(late);
    nodes[6].sees_member("again", has_metadata("again")).await;
    let long = nodes[0].gossip.set_metadata(vec![0; 513]).await;
    assert_eq!(long, Err(ProfileError::Metadata(513)));
}

#[tokio::test(start_paused = true)]
async fn a_name_belongs_to_the_holder_of_its_ticket() {
    let (network, issuer) = (Network::new(7), key(99));
    let admission = |issuers: &[&SecretKey]| {
        let issuers = issuers.iter().map(|issuer| PublicKey::of(issuer.node()).expect("a key"));
        Admission::Tickets(Tickets::by(issuers).into())
    };
    let start = async |number: u8, name: &str, signer: &SecretKey| {
        let node = key(number).node();
        let ticket = Ticket { node, name: name.into(), not_after: u64::MAX, serial: 1 };
        let ticket = ticket.sign(&Cluster::named("cluster"), signer);
        // A node also admits tickets of the issuer of its own.
        let config = EndpointConfig::new("cluster", admission(&[&issuer, signer]));
        let addrs = [format!("mem://n{number}")];
        Node::start_with(&network, "stream", number, &addrs, EndpointConfig { ticket, ..config })
            .await
    };
    // The first node has a ticket for the name that the second one claims, too.
    let nodes = [
        start(1, "boss", &issuer).await,
        start(2, "x", &issuer).await,
        start(3, "y", &issuer).await,
    ];
    let named = |name: &str| Profile { name: name.into(), ..Profile::default() };
    let mut events = nodes[2].gossip.events();
    nodes[1].gossip.join(&nodes[0].addrs[0]).await.expect("a member replies");
    nodes[2].gossip.join(&nodes[0].addrs[0]).await.expect("a member replies");
    for node in &nodes {
        node.sees_live_count(2).await;
    }
    nodes[1].gossip.change(named("boss")).await.expect("a good name");
    nodes[0].gossip.change(named("boss")).await.expect("a good name");
    let conflict = timeout(TEST_TIMEOUT, async {
        loop {
            if let Event::NameConflict { holder, rival, .. } = events.recv().await.expect("events")
            {
                return (holder, rival);
            }
        }
    });
    let (boss, rival) = (nodes[0].endpoint.node(), nodes[1].endpoint.node());
    assert_eq!(conflict.await.expect("a conflict"), (boss, rival));

    // A node with a ticket of an unknown issuer reaches a member, and is not admitted.
    let forged = start(4, "forged", &key(98)).await;
    assert!(forged.gossip.join(&nodes[0].addrs[0]).await.is_err());
    assert!(nodes.iter().all(|node| node.gossip.members().len() == 2));
}

/// The payload of the rumor with this number.
fn payload(node: usize, number: u64) -> Vec<u8> {
    let len = [10, 100, 500, 600, 3000, 20 << 10][number as usize % 6];
    (0..len).map(|at| (at + node + number as usize) as u8).collect()
}

/// Receives `count` rumors, and checks that each of them comes once.
async fn receive_all(rumors: &mut RumorReceiver, nodes: &[Node], count: usize) {
    let mut received = BTreeSet::new();
    while received.len() < count {
        let next = timeout(4 * TEST_TIMEOUT, rumors.recv()).await;
        let Ok(Some(RumorEvent::Rumor(rumor))) = next else {
            panic!("{next:?} after {} of {count}", received.len())
        };
        let index = nodes.iter().position(|node| node.endpoint.node() == rumor.origin);
        let expected = payload(index.expect("one of these"), rumor.number);
        assert_eq!((rumor.bytes.len(), rumor.bytes == expected), (expected.len(), true));
        assert!(received.insert((rumor.origin, rumor.number)), "{:?} came twice", rumor.id());
    }
}

async fn check_all_receive_all(network: &Network, delivery: &str) {
    let nodes = cluster(network, delivery, |number| vec![format!("mem://n{number}")], 8).await;
    let mut receivers: Vec<RumorReceiver> = nodes.iter().map(|node| node.gossip.rumors()).collect();
    for number in 1..=20 {
        for (at, node) in nodes.iter().enumerate() {
            let id = node.gossip.broadcast(payload(at, number)).await.expect("it has its share");
            assert_eq!((id.origin, id.number), (node.endpoint.node(), number));
        }
    }
    for rumors in &mut receivers {
        receive_all(rumors, &nodes, 7 * 20).await;
    }
    // A late duplicate would arrive now.
    for (rumors, seconds) in receivers.iter_mut().zip([20, 0, 0, 0, 0, 0, 0, 0]) {
        let late = timeout(Duration::from_secs(seconds), rumors.recv()).await;
        assert!(late.is_err(), "{late:?}");
    }
    assert!(nodes.iter().all(|node| node.gossip.counters().rumors_lost == 0));
}

#[tokio::test(start_paused = true)]
async fn all_members_receive_all_rumors_over_streams() {
    let network = Network::new(7);
    let latency = Duration::from_millis(2);
    network.set_default_link(Link { latency, ..Link::default() });
    check_all_receive_all(&network, "stream").await;
}

#[tokio::test(start_paused = true)]
async fn all_members_receive_all_rumors_over_lossy_datagrams() {
    let network = Network::new(7);
    let latency = Duration::from_millis(2);
    network.set_default_link(Link { latency, loss: 0.1, ..Link::default() });
    check_all_receive_all(&network, "datagram").await;
}

#[tokio::test]
async fn the_longest_rumor_arrives_over_tcp_and_udp() {
    let addrs = |number| match number % 2 {
        0 => vec!["tcp://127.0.0.1:0".into()],
        _ => vec!["udp://127.0.0.1:0".into(), "tcp://127.0.0.1:0".into()],
    };
    let nodes = cluster(&Network::new(7), "stream", addrs, 3).await;
    let mut receivers: Vec<RumorReceiver> =
        nodes.iter().skip(1).map(|node| node.gossip.rumors()).collect();
    let long = nodes[0].gossip.broadcast(vec![7; MAX_RUMOR + 1]).await;
    assert_eq!(long, Err(BroadcastError::TooLong { len: MAX_RUMOR + 1, most: MAX_RUMOR }));
    let id = nodes[0].gossip.broadcast(vec![7; MAX_RUMOR]).await.expect("it has its share");
    for rumors in &mut receivers {
        let received = timeout(TEST_TIMEOUT, rumors.recv()).await.expect("it comes");
        let Some(RumorEvent::Rumor(rumor)) = received else { panic!("{received:?}") };
        assert_eq!((rumor.id(), rumor.bytes == vec![7; MAX_RUMOR]), (id, true));
    }
    let report = nodes[0].gossip.leave(Duration::from_secs(5)).await.expect("it was a member");
    assert!(report.is_success(), "{report:?}");
    let late = nodes[0].gossip.broadcast("late").await;
    assert_eq!(late, Err(BroadcastError::Over));
    let mut own = nodes[0].gossip.rumors();
    assert_eq!(timeout(TEST_TIMEOUT, own.recv()).await, Ok(None), "membership has ended");
}

#[tokio::test(start_paused = true)]
async fn a_joiner_knows_the_other_members() {
    let network = Network::new(7);
    let addrs = |number| vec![format!("mem://n{number}")];
    let nodes = cluster(&network, "stream", addrs, 4).await;
    let joiner = Node::start(&network, "stream", 5, &addrs(5)).await;
    joiner.gossip.join(&nodes[3].addrs[0]).await.expect("a member replies");
    assert_eq!(joiner.gossip.members().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_join_repeats_its_request_only_where_the_reply_may_be_lost() {
    const STATE_REQUEST: u8 = 8;
    for (delivery, expected) in [("stream", 1), ("datagram", 5)] {
        let network = Network::new(7);
        let joiner = Node::start(&network, delivery, 1, &["mem://n1".into()]).await;
        // Like a busy seed, it acks requests and does not get to them.
        let config = EndpointConfig::new("cluster", Admission::Open);
        let (seed, mut inboxes) = start_endpoint(&network, delivery, 2, config);
        let addr = seed.listen(&"mem://n2".parse().expect("an address")).await.expect("listening");
        assert!(matches!(joiner.gossip.join(&addr).await, Err(JoinError::Silent(_))));
        let mut requests = 0;
        while let Ok(Some(message)) = timeout(TEST_TIMEOUT, inboxes.gossip.recv()).await {
            requests += usize::from(message.bytes[1] == STATE_REQUEST);
        }
        assert_eq!(requests, expected, "{delivery}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_join_is_repeated_if_the_seed_restarts_before_it_replies() {
    let network = Network::new(7);
    let joiner = Node::start(&network, "stream", 1, &["mem://n1".into()]).await;
    let config = EndpointConfig::new("cluster", Admission::Open);
    let (seed, mut inboxes) = start_endpoint(&network, "stream", 2, config);
    let addr = seed.listen(&"mem://n2".parse().expect("an address")).await.expect("listening");
    let restart = async {
        inboxes.gossip.recv().await.expect("the request");
        seed.close(Duration::ZERO).await;
        let seed = Node::start(&network, "stream", 2, &["mem://n2".into()]).await;
        joiner.endpoint.connect(&addr).await.expect("it listens again");
        seed
    };
    let (joined, seed) = tokio::join!(joiner.gossip.join(&addr), restart);
    assert_eq!(joined.expect("the new process replies"), seed.endpoint.node());
}

#[tokio::test(start_paused = true)]
async fn joining_a_node_that_has_left_is_an_error() {
    let network = Network::new(7);
    let node = Node::start(&network, "stream", 1, &["mem://n1".into()]).await;
    let left = Node::start(&network, "stream", 2, &["mem://n2".into()]).await;
    left.gossip.leave(Duration::from_secs(1)).await.expect("it was a member");
    let joined = node.gossip.join(&left.addrs[0]).await;
    let silent = left.endpoint.node();
    assert!(matches!(joined, Err(JoinError::Silent(node)) if node == silent), "{joined:?}");
}

#[tokio::test(start_paused = true)]
async fn looking_for_former_members_drops_no_messages_and_finds_them() {
    let (network, addrs) = (Network::new(7), |number| vec![format!("mem://former{number}")]);
    let mut nodes = cluster(&network, "stream", addrs, 3).await;
    let (crashed, left) = (nodes.remove(2), nodes.remove(1));
    let (first, failed) = (&nodes[0], crashed.endpoint.node());
    let dropped = || {
        let classes = first.endpoint.snapshot().classes;
        classes.iter().map(|class| class.dropped(Dropped::Unreachable)).sum::<u64>()
    };
    let pass = |seconds| timeout(Duration::from_secs(seconds), std::future::pending::<()>());
    left.gossip.leave(TEST_TIMEOUT).await.expect("it was a member");
    left.endpoint.close(TEST_TIMEOUT).await;
    pass(120).await.unwrap_err();
    assert_eq!(dropped(), 0, "after a leave");

    crashed.endpoint.close(Duration::ZERO).await;
    first.sees_status(failed, MemberStatus::Failed).await;
    pass(10).await.unwrap_err();
    let probes = dropped();
    pass(120).await.unwrap_err();
    assert_eq!(dropped(), probes, "after a failure");

    // Neither joins any address.
    let _back = [
        Node::start(&network, "stream", 2, &addrs(2)).await,
        Node::start(&network, "stream", 3, &addrs(3)).await,
    ];
    first.sees_live_count(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_before_it_is_suspected_has_returned() {
    let (network, addrs) = (Network::new(7), |number| vec![format!("mem://restart{number}")]);
    let mut nodes = cluster(&network, "stream", addrs, 2).await;
    let mut events = nodes[0].gossip.events();
    nodes.remove(1).endpoint.close(Duration::ZERO).await;
    let again = Node::start(&network, "stream", 2, &addrs(2)).await;
    again.gossip.join(&nodes[0].addrs[0]).await.expect("a member replies");
    let event = timeout(TEST_TIMEOUT, events.recv()).await.expect("an event");
    assert_eq!(event, Ok(Event::Returned(again.endpoint.node())));
}

#[tokio::test(start_paused = true)]
async fn changed_metadata_never_pass_through_none() {
    let nodes =
        cluster(&Network::new(7), "stream", |number| vec![format!("mem://{number}")], 2).await;
    for text in ["old", "new", "", "last"] {
        nodes[1].gossip.set_metadata(text).await.expect("short enough");
        let is_new = |member: &MemberInfo| member.metadata.as_ref().expect("metadata") == text;
        nodes[0].sees_member(text, is_new).await;
    }
}

#[test]
fn a_join_dials_on_the_runtime_of_its_node() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let network = runtime.block_on(async { Network::new(1) });
    let addrs = ["tcp://127.0.0.1:0".into()];
    let seed = runtime.block_on(Node::start(&network, "stream", 1, &addrs));
    let joiner = runtime.block_on(Node::start(&network, "stream", 2, &[]));
    // Without a driver for I/O, a socket that is opened here panics.
    let caller = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    caller.block_on(joiner.gossip.join(&seed.addrs[0])).unwrap();
    drop(caller);
    runtime.block_on(seed.sees_live_count(1));
}
