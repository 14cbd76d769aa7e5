//! How soon a crashed member is dropped, and that a live one is not although its address refuses dials.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Config as EndpointConfig, DialPolicy, Endpoint, Features, Inbox, Inboxes,
};
use rumormill_gossip::{Config, Event, Gossip, Profile, pack, pack_features};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyReader, AnyWriter, Context, Listener, NodeId, Reader, Target, Transport, Writer,
};
use rumormill_transport_mem::{Link, Network};
use tokio::{
    sync::broadcast,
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
        let addresses = pack(&addr(advertised)).into_iter().chain([pack_features(features)]);
        let profile = Profile { addresses: addresses.collect(), ..Profile::default() };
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

    /// Runs a proxy at the host `proxy` for the host `to`, until the result is dropped.
    async fn proxy(&self, to: &str) -> JoinSet<()> {
        let transport = self.registry("proxy").transport("mem").expect("it is linked");
        let mut listener = transport.listen(&addr("proxy")).await.expect("listening");
        let target = Target::new(addr(to));
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut copies = JoinSet::new();
            while let Ok(outer) = listener.accept().await {
                let Ok(inner) = transport.dial(&target).await else { continue };
                copies.spawn(copy(outer.reader, inner.writer));
                copies.spawn(copy(inner.reader, outer.writer));
            }
        });
        task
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

async fn copy(mut from: AnyReader, mut into: AnyWriter) {
    let mut messages = Vec::new();
    while from.recv(&mut messages).await.is_ok() {
        if into.send(&mut messages.drain(..).collect()).await.is_err() {
            return;
        }
    }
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
    cluster.nodes[3].gossip.set_crash_detection(false);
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
        let mut proxy = cluster.proxy("n9").await;
        cluster.add(9, "proxy", Features::SUPPORTED).await;
        for down in [Duration::from_millis(1), SECOND, 10 * SECOND, 2 * SECOND] {
            pass(10 * SECOND).await;
            drop(proxy);
            pass(down).await;
            proxy = cluster.proxy("n9").await;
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
async fn a_check_of_a_paused_member_finds_no_refusal() {
    let mut cluster = Cluster::start(5).await;
    pass(3 * SECOND).await;
    cluster.nodes[4].endpoint.pause_tasks();
    let paused = cluster.nodes[4].endpoint.node();
    let check = cluster.nodes[0].endpoint.check_peer(paused, SECOND / 10);
    assert_eq!(timeout(3 * SECOND, check).await, Ok(rumormill_endpoint::Liveness::Unknown));
    pass(2 * SECOND).await;
    cluster.nodes[4].endpoint.resume_tasks();
    pass(10 * SECOND).await;
    assert_eq!(cluster.failures(), 0);
}
