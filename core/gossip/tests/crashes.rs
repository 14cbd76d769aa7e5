//! How soon a crashed member is dropped, and that a live one is not although its address refuses dials.

use std::{future::pending, sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Class, Config as EndpointConfig, DialPolicy, Endpoint, Features, Identify, Inbox,
    Inboxes,
};
use rumormill_gossip::{Config, Event, Gossip, MemberInfo, Profile, pack, pack_features};
use rumormill_identity::{Purpose, SecretKey};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyConn, AnyReader, AnyWriter, Context, Listener, NodeId, Reader, Target, Transport,
    Writer,
};
use rumormill_transport_mem::{Link, Network};
use tokio::{
    sync::{broadcast, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

const SECOND: Duration = Duration::from_secs(1);
/// The shortest suspicion of the preset `lan`.
const MIN_SUSPICION: Duration = Duration::from_secs(4);

/// Nodes with the preset `lan`, each on a host that is named after its number.
struct Cluster {
    network: Network,
    nodes: Vec<Node>,
}

struct Node {
    endpoint: Arc<Endpoint>,
    gossip: Gossip,
    events: broadcast::Receiver<Event>,
    host: String,
    _bulk: Inbox,
}

/// What a proxy does with dials and conns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Open,
    /// It refuses dials, and its conns go on, as with a firewall.
    Rejecting,
    /// It refuses dials, and its conns end for their dialers alone, as with forged resets or a NAT that
    /// has restarted.
    Resetting,
}

/// A proxy in front of a node. Dropping it ends its conns on both sides.
struct Proxy {
    mode: watch::Sender<Mode>,
    _task: JoinSet<()>,
}

impl Cluster {
    async fn start(count: u8) -> Self {
        let network = Network::new(7);
        network.set_default_link(Link { latency: Duration::from_millis(1), ..Link::default() });
        let mut cluster = Self { network, nodes: Vec::new() };
        for number in 0..count {
            cluster.add(number, &format!("n{number}"), Features::SUPPORTED).await;
        }
        cluster
    }

    /// Adds a node that advertises an address at the host `advertised`.
    async fn add(&mut self, number: u8, advertised: &str, features: Features) {
        let host = format!("n{number}");
        let config = EndpointConfig {
            reach: DialPolicy { local: true, ..DialPolicy::default() },
            seed: Some(number.into()),
            ..EndpointConfig::new("crashes", Admission::Open)
        };
        let key = SecretKey::from_bytes(&[number; 32]);
        let (endpoint, Inboxes { control, gossip, bulk }) =
            Endpoint::start(self.registry(&host), key, config).expect("a valid config");
        endpoint.listen(&addr(&host)).await.expect("listening");
        let endpoint = Arc::new(endpoint);
        let profile = profile(advertised, features);
        let seed = Some(number.into());
        let gossip =
            Gossip::start(endpoint.clone(), [control, gossip], Config::lan(), profile, seed)
                .expect("a valid profile");
        if let Some(first) = self.nodes.first() {
            gossip.join(&addr(&first.host)).await.expect("it is a member");
        }
        self.nodes.push(Node { endpoint, events: gossip.events(), gossip, host, _bulk: bulk });
    }

    fn registry(&self, host: &str) -> Arc<Registry> {
        let registry = Registry::of([rumormill_transport_mem::FACTORY]).expect("one scheme");
        let mut context = Context::default();
        context.extensions.insert(self.network.clone());
        context.options.insert("host", host);
        registry.configure("mem", context).expect("it is linked");
        Arc::new(registry)
    }

    /// Runs a proxy at the host `at` for the host `to`.
    fn proxy(&self, at: &str, to: &str) -> Proxy {
        let transport = self.registry(at).transport("mem").expect("it is linked");
        let own = addr(at);
        let target = Target::new(addr(to));
        let (sender, mut mode) = watch::channel(Mode::Open);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut conns = JoinSet::new();
            while mode.wait_for(|mode| *mode == Mode::Open).await.is_ok() {
                let mut listener = transport.listen(&own).await.expect("listening");
                loop {
                    let outer = tokio::select! {
                        biased;
                        _ = mode.changed() => break,
                        outer = listener.accept() => outer.expect("it listens"),
                    };
                    let Ok(inner) = transport.dial(&target).await else { continue };
                    conns.spawn(forward(outer, inner, mode.clone()));
                }
            }
        });
        Proxy { mode: sender, _task: task }
    }

    /// Ends the last node. Returns how long it takes until the first and the last of the others drop it.
    async fn kill_last(&mut self) -> (Duration, Duration) {
        let killed = self.nodes.pop().expect("a node").endpoint.node();
        let since = Instant::now();
        let mut first = None;
        loop {
            let aware = self.nodes.iter().filter(|node| !node.lists(killed)).count();
            if aware > 0 {
                let first = *first.get_or_insert_with(|| since.elapsed());
                if aware == self.nodes.len() {
                    return (first, since.elapsed());
                }
            }
            assert!(since.elapsed() < 60 * SECOND, "only {aware} nodes have dropped it");
            pass(Duration::from_millis(20)).await;
        }
    }

    /// Returns how many failures were reported since the last call.
    fn failures(&mut self) -> usize {
        let count = |node: &mut Node| {
            let events = std::iter::from_fn(|| node.events.try_recv().ok());
            events.filter(|event| matches!(event, Event::Failed { .. })).count()
        };
        self.nodes.iter_mut().map(count).sum()
    }
}

impl Node {
    fn lists(&self, node: NodeId) -> bool {
        self.gossip.live_members().iter().any(|member| member.node == node)
    }
}

async fn forward(mut outer: AnyConn, mut inner: AnyConn, mut mode: watch::Receiver<Mode>) {
    tokio::select! {
        biased;
        _ = mode.wait_for(|mode| *mode == Mode::Resetting) => (),
        () = copy(&mut outer.reader, &mut inner.writer) => return,
        () = copy(&mut inner.reader, &mut outer.writer) => return,
    }
    drop(outer);
    // The node behind the proxy notices nothing.
    pending().await
}

async fn copy(from: &mut AnyReader, into: &mut AnyWriter) {
    let mut messages = Vec::new();
    while from.recv(&mut messages).await.is_ok() {
        if into.send(&mut messages.drain(..).collect()).await.is_err() {
            return;
        }
    }
}

/// Returns the report that a member has closed a stream and refuses dials, with a suspicion that the liar has
/// signed: docs/reference/wire.md, "gossip".
fn false_alert(liar: &Endpoint, about: &MemberInfo) -> Vec<u8> {
    let version = [&about.version.epoch.to_be_bytes()[..], &about.version.n.to_be_bytes()].concat();
    let signed = [&[1, 1][..], &about.node.0, &version, &liar.node().0].concat();
    let key = blake3::derive_key("rumormill 1 gossip", b"crashes");
    let signature =
        liar.internals().sign(Purpose::Accusation, blake3::keyed_hash(&key, &signed).as_bytes());
    let suspicion = [&[2, 1][..], &about.node.0[..8], &version, &liar.node().0[..8], &signature];
    [&[1, 32][..], &about.node.0, &suspicion.concat()].concat()
}

fn profile(advertised: &str, features: Features) -> Profile {
    let addresses = pack(&addr(advertised)).into_iter().chain([pack_features(features)]);
    Profile { addresses: addresses.collect(), ..Profile::default() }
}

fn addr(host: &str) -> Addr {
    format!("mem://{host}:1").parse().expect("an address")
}

/// Lets time pass, which is virtual.
async fn pass(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

#[tokio::test(start_paused = true)]
async fn killed_members_are_dropped_within_a_second_down_to_the_last_pair() {
    let mut cluster = Cluster::start(8).await;
    while cluster.nodes.len() > 1 {
        pass(3 * SECOND).await;
        let (_, last) = cluster.kill_last().await;
        assert!(last < SECOND, "{last:?} with {} left", cluster.nodes.len());
        assert_eq!(cluster.failures(), cluster.nodes.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_host_gets_the_full_suspicion() {
    let mut cluster = Cluster::start(5).await;
    pass(3 * SECOND).await;
    cluster.nodes.iter().for_each(|node| cluster.network.partition_both(&node.host, "n4"));
    let (first, last) = cluster.kill_last().await;
    assert!(first > MIN_SUSPICION && last < 10 * SECOND, "{first:?} to {last:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_older_or_has_turned_it_off_gets_the_full_suspicion() {
    let mut cluster = Cluster::start(4).await;
    cluster.add(4, "n4", Features::SUPPORTED.difference(Features::CRASHES)).await;
    cluster.nodes[3].gossip.internals().set_crash_detection(false);
    for _ in 0..2 {
        pass(3 * SECOND).await;
        let (first, _) = cluster.kill_last().await;
        assert!(first > MIN_SUSPICION, "{first:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_behind_a_proxy_that_restarts_stays() {
    for count in [1, 2, 6] {
        let mut cluster = Cluster::start(count).await;
        let mut proxy = cluster.proxy("proxy", "n9");
        cluster.add(9, "proxy", Features::SUPPORTED).await;
        for down in [Duration::from_millis(1), SECOND, 10 * SECOND, 2 * SECOND] {
            pass(10 * SECOND).await;
            drop(proxy);
            pass(down).await;
            proxy = cluster.proxy("proxy", "n9");
        }
        assert_eq!(cluster.failures(), 0, "among {count} others");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_address_refuses_all_dials_stays_until_it_is_killed() {
    let mut cluster = Cluster::start(6).await;
    cluster.add(9, "firewall", Features::SUPPORTED).await;
    pass(30 * SECOND).await;
    assert_eq!(cluster.failures(), 0);
    let (first, _) = cluster.kill_last().await;
    assert!(first > MIN_SUSPICION, "a refusal says nothing about it: {first:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_stays_if_a_firewall_begins_to_reject_dials_or_its_conns_are_reset() {
    for mode in [Mode::Rejecting, Mode::Resetting] {
        let mut cluster = Cluster::start(5).await;
        let proxy = cluster.proxy("proxy", "n9");
        cluster.add(9, "proxy", Features::SUPPORTED).await;
        // The long pause ends the time in which its refutation earns it the full suspicion.
        for (open, closed) in [(5, 20), (65, 1), (1, 1), (1, 2), (2, 10)] {
            pass(open * SECOND).await;
            proxy.mode.send_replace(mode);
            pass(closed * SECOND).await;
            proxy.mode.send_replace(Mode::Open);
        }
        assert_eq!(cluster.failures(), 0, "{mode:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_member_is_dropped_if_the_conns_of_all_are_reset_in_turn() {
    let mut cluster = Cluster::start(0).await;
    let mut proxies = Vec::new();
    for number in 0..6 {
        proxies.push(cluster.proxy(&format!("p{number}"), &format!("n{number}")));
        cluster.add(number, &format!("p{number}"), Features::SUPPORTED).await;
    }
    pass(5 * SECOND).await;
    for proxy in proxies.iter().cycle().take(40) {
        proxy.mode.send_replace(Mode::Resetting);
        pass(SECOND / 3).await;
        proxy.mode.send_replace(Mode::Open);
    }
    pass(10 * SECOND).await;
    assert_eq!(cluster.failures(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_moves_to_another_address_stays() {
    // It advertises the new address some time after the old one has closed.
    for delay in [Duration::ZERO, 2 * SECOND] {
        let mut cluster = Cluster::start(5).await;
        let old = cluster.proxy("old", "n9");
        cluster.add(9, "old", Features::SUPPORTED).await;
        pass(5 * SECOND).await;
        drop(old);
        pass(delay).await;
        let _new = cluster.proxy("new", "n9");
        let moved = cluster.nodes[5].gossip.change(profile("new", Features::SUPPORTED));
        moved.await.expect("a valid profile");
        pass(10 * SECOND).await;
        assert_eq!(cluster.failures(), 0, "{delay:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn false_alerts_drop_no_member_even_if_its_address_refuses_dials() {
    for advertised in ["n9", "firewall"] {
        let mut cluster = Cluster::start(5).await;
        cluster.add(9, advertised, Features::SUPPORTED).await;
        pass(5 * SECOND).await;
        let Node { endpoint: liar, gossip, .. } = &cluster.nodes[0];
        let node = cluster.nodes[5].endpoint.node();
        let victim =
            || gossip.members().into_iter().find(|it| it.node == node).expect("it is known");
        let first = victim().version;
        for to in cluster.nodes[1..5].iter().cycle().take(20) {
            let alert = false_alert(liar, &victim());
            liar.send(to.endpoint.node(), Class::Control, alert).expect("it is a peer");
            pass(SECOND).await;
        }
        assert!(victim().version.n >= first.n + 10, "it has refuted the suspicions");
        assert_eq!(cluster.failures(), 0, "at {advertised}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_check_of_a_paused_member_finds_no_refusal() {
    let mut cluster = Cluster::start(5).await;
    pass(3 * SECOND).await;
    cluster.nodes[4].endpoint.pause_tasks();
    let paused = cluster.nodes[4].endpoint.node();
    let internals = cluster.nodes[0].endpoint.internals();
    let check = internals.check_peer_with(paused, Identify::Never, SECOND / 10);
    assert_eq!(timeout(3 * SECOND, check).await, Ok(rumormill_endpoint::Liveness::Unknown));
    pass(2 * SECOND).await;
    cluster.nodes[4].endpoint.resume_tasks();
    pass(10 * SECOND).await;
    assert_eq!(cluster.failures(), 0);
}
