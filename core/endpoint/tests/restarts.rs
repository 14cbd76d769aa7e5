//! Tests that a restarted peer is reached again, and that its clients do not flood it with dials
//! meanwhile.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::{Admission, Class, Config, Endpoint, Inboxes, Presence, Retry};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::{quick_or_full, rows};
use rumormill_transport_api::{Addr, Context, NodeId};
use rumormill_transport_mem::{EventKind, Link, Network};
use tokio::{
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep_until},
};

const DATAGRAM: &str = "mem://b?delivery=datagram";
const CLIENTS: u8 = 100;

/// With either number, the tests allow for one failure.
fn restarts() -> usize {
    quick_or_full(101, 200)
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn peer() -> NodeId {
    key(200).node()
}

fn start(network: &Network, seed: u8, retry: Retry) -> (Endpoint, Inboxes) {
    let registry = Registry::of([
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        rumormill_transport_udp::FACTORY,
    ])
    .expect("three schemes");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).expect("mem is there");
    let config = Config { retry, ..Config::new("restarts", Admission::Open) };
    Endpoint::start(Arc::new(registry), key(seed), config).expect("a good config")
}

/// How the first request after each restart is sent.
#[derive(Clone, Copy, Debug)]
enum RequestKind {
    Once,
    Idempotent,
}

/// The peer, which replies to requests until it is killed.
struct RunningPeer {
    bound: Addr,
    session: u64,
    replying: JoinHandle<()>,
}

impl RunningPeer {
    async fn start(network: &Network, at: &Addr) -> Self {
        let (endpoint, mut inboxes) = start(network, 200, Retry::default());
        // The old listener may not be closed yet.
        let bound = loop {
            match endpoint.listen(at).await {
                Ok(bound) => break bound,
                Err(_) => tokio::task::yield_now().await,
            }
        };
        let session = endpoint.internals().session();
        let replying = tokio::spawn(async move {
            while let Some(message) = inboxes.bulk.recv().await {
                endpoint.reply(&message, message.bytes.clone()).ok();
            }
        });
        Self { bound, session, replying }
    }

    /// Drops the endpoint at any point, as a crash would.
    async fn kill(self) {
        self.replying.abort();
        drop(self.replying.await);
    }
}

async fn pause(millis: u64) {
    sleep_until(Instant::now() + Duration::from_millis(millis)).await;
}

/// Returns how many requests succeeded, of those that were sent first after each restart.
async fn successes(at: &str, retry: Retry, outage: u64, kind: RequestKind) -> usize {
    let (network, mut rng) = (Network::new(7), StdRng::seed_from_u64(7));
    let (client, _inboxes) = start(&network, 1, retry);
    let client = Arc::new(client);
    let mut running_peer = RunningPeer::start(&network, &at.parse().expect("an address")).await;
    let at = running_peer.bound.clone();
    client.set_peer_addrs(peer(), vec![at.clone()]).expect("room");
    let noisy_client = client.clone();
    let noise = tokio::spawn(async move {
        loop {
            noisy_client.request(peer(), "noise", Duration::from_millis(20)).await.ok();
            noisy_client.send(peer(), Class::Gossip, "noise").ok();
            pause(20).await;
        }
    });
    let mut successes = 0;
    for _ in 0..restarts() {
        pause(rng.random_range(0..outage)).await;
        running_peer.kill().await;
        pause(rng.random_range(1..outage)).await;
        running_peer = RunningPeer::start(&network, &at).await;
        let deadline = Duration::from_secs(5);
        let reply = match kind {
            RequestKind::Once => client.request(peer(), "there?", deadline).await,
            RequestKind::Idempotent => client.request_idempotent(peer(), "there?", deadline).await,
        };
        successes += usize::from(reply.is_ok());
    }
    noise.abort();
    running_peer.kill().await;
    successes
}

#[tokio::test(start_paused = true)]
async fn the_first_request_after_a_restart_succeeds_in_memory() {
    for outage in [20, 500] {
        let successes = successes("mem://b", Retry::default(), outage, RequestKind::Once).await;
        let restarts = restarts();
        assert!(restarts * 99 < successes * 100, "{successes} of {restarts} within {outage} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_request_after_a_restart_succeeds_over_datagrams() {
    for outage in rows([500], [20, 2000]) {
        let successes = successes(DATAGRAM, Retry::default(), outage, RequestKind::Once).await;
        let restarts = restarts();
        assert!(restarts * 99 < successes * 100, "{successes} of {restarts} within {outage} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn no_request_goes_to_a_session_whose_end_a_record_has_shown() {
    // The requests fall into each step of the handshake that the record causes.
    for delay in (0..100).step_by(5) {
        let network = Network::new(7);
        network.set_default_link(Link { latency: Duration::from_millis(10), ..Link::default() });
        let (client, _inboxes) = start(&network, 1, Retry::default());
        let old = RunningPeer::start(&network, &DATAGRAM.parse().expect("an address")).await;
        let at = old.bound.clone();
        client.set_peer_addrs(peer(), vec![at.clone()]).expect("room");
        client.internals().set_member(peer(), Presence::Live, old.session, Bytes::new());
        let deadline = Duration::from_secs(5);
        client.request(peer(), "there?", deadline).await.expect("a reply");
        pause(1000).await;
        old.kill().await;

        let new = RunningPeer::start(&network, &at).await;
        client.internals().set_member(peer(), Presence::Live, new.session, Bytes::new());
        pause(delay).await;
        let reply = client.request(peer(), "there?", deadline).await;
        assert!(reply.is_ok(), "after {delay} ms: {reply:?}");
        new.kill().await;
    }
}

#[tokio::test]
async fn the_first_request_after_a_restart_succeeds_over_udp() {
    let retry = Retry { base: Duration::from_millis(5), ..Retry::default() };
    // An ICMP error about an earlier datagram may end a conn after a request was sent.
    let kind = RequestKind::Idempotent;
    let successes = successes("udp://127.0.0.1:0", retry, 20, kind).await;
    let restarts = restarts();
    assert!(restarts * 99 < successes * 100, "{successes} of {restarts}");
}

#[tokio::test]
async fn the_first_request_after_a_restart_succeeds_over_tcp() {
    let retry = Retry { base: Duration::from_millis(5), ..Retry::default() };
    let successes = successes("tcp://127.0.0.1:0", retry, 20, RequestKind::Once).await;
    let restarts = restarts();
    assert!(restarts * 99 < successes * 100, "{successes} of {restarts}");
}

/// Counts the dials since the last call, by the tenth of a second.
fn dials(network: &Network, into: &mut BTreeMap<u128, u32>) {
    for event in network.take_events() {
        if event.kind == EventKind::Dialed {
            *into.entry(event.at.as_millis() / 100).or_default() += 1;
        }
    }
    assert_eq!(network.events_overflowed(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_hundred_clients_do_not_flood_an_absent_peer_with_dials() {
    let (network, mut tenths) = (Network::new(7), BTreeMap::new());
    network.record(1 << 20);
    let at: Addr = "mem://b".parse().unwrap();
    let clients: Vec<_> = (0..CLIENTS).map(|at| start(&network, at, Retry::default())).collect();
    for (client, _) in &clients {
        client.set_peer_addrs(peer(), vec![at.clone()]).unwrap();
    }
    for _ in 0..600 {
        for (client, _) in &clients {
            client.send(peer(), Class::Gossip, "hello").unwrap();
        }
        pause(100).await;
        dials(&network, &mut tenths);
    }
    // At first all clients dial together, three times. The retry budget of a client has a reserve
    // of ten.
    let second = |at: u128| (at * 10..at * 10 + 10).filter_map(|tenth| tenths.get(&tenth)).sum();
    let seconds: Vec<u32> = (0..60).map(second).collect();
    let clients_count = u32::from(CLIENTS);
    assert!(seconds.iter().all(|dials| *dials <= 7 * clients_count), "{seconds:?}");
    // Later each client waits for two thirds of a second or more, and one dial in ten may be a
    // retry.
    assert!(seconds[10..].iter().all(|dials| *dials * 10 <= 18 * clients_count), "{seconds:?}");
    // Jitter has spread the dials over the second.
    let max = tenths.range(200..).map(|(_, dials)| *dials).max().unwrap();
    assert!(max <= clients_count / 2, "{max} of {clients_count} within a tenth of a second");

    let running_peer = RunningPeer::start(&network, &at).await;
    let mut requests = JoinSet::new();
    for (client, _inboxes) in clients {
        requests.spawn(async move {
            let reply = client.request(peer(), "there?", Duration::from_secs(5)).await;
            client.close(Duration::from_secs(1)).await;
            reply.is_ok()
        });
    }
    let succeeded = requests.join_all().await.into_iter().filter(|succeeded| *succeeded).count();
    assert_eq!(succeeded, usize::from(CLIENTS));
    let before: u32 = tenths.values().sum();
    dials(&network, &mut tenths);
    let now = tenths.values().sum::<u32>() - before;
    assert!(now <= 5 * clients_count, "{now} dials for {clients_count} clients");
    running_peer.kill().await;
}
