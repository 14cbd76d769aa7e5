//! Traffic leaves a route that passes handshakes but does not deliver, and an ordinary day pays nothing for that.

mod path;

use std::{sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use rumormill_endpoint::{Class, Config, Endpoint, QueueLimits};
use rumormill_identity::SecretKey;
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_testkit::{Warnings, quick_or_full};
use rumormill_transport_api::{Addr, AnyTransport, Context, Factory, PathFault};
use rumormill_transport_mem::{Link, Mem, Network, Settings};
use tokio::{runtime, task::JoinSet, time::Instant};

use self::path::{Fault, OverPath, Path};
use super::node::{config, millis, pause};
use crate::seeds;

#[test]
fn the_only_route_gets_small_packets_until_its_mtu_is_repaired() {
    for sizes in [LARGE_REQUESTS, LARGE_REPLIES] {
        for_seeds(&["tcp"], async |pair| pair.check_small_mtu(sizes).await);
    }
}

#[test]
fn a_plug_in_with_a_wrong_mtu_is_left_until_that_is_repaired() {
    for sizes in [LARGE_REQUESTS, LARGE_REPLIES] {
        for_seeds(&["line", "quic"], async |pair| {
            pair.path.lock().ignores_faults = true;
            pair.check_small_mtu(sizes).await;
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_probe_does_not_compress() {
    let network = Network::new(7);
    let path = Path { fault: Fault::SmallMtuWithCompression, ..Path::default() };
    let path = Arc::new(Mutex::new(path));
    let [client, server] = [("client", 1), ("server", 2)].map(|(host, seed)| {
        let registry = registry(&network, host, &["tcp"], &path);
        let key = SecretKey::from_bytes(&[seed; 32]);
        Endpoint::start(registry, key, config(seed.into())).expect("a good config").0
    });
    let addr = Addr::new("tcp", "server:1").expect("an address");
    server.listen(&addr).await.expect("it is free");
    let report = client.internals().test_route(&addr, None).await;
    assert_eq!(report.carries_long, Some(false), "{report:?}");
}

#[test]
fn a_dead_source_port_is_replaced() {
    for_seeds(&["quic"], async |pair| {
        pair.path.lock().fault = Fault::DeadPort;
        pair.expect_calls(LARGE_REQUESTS, 5, 20, FAILOVER).await;
        pair.expect_calls(LARGE_REQUESTS, 20, 2, NORMAL).await;
        assert!(!pair.has_asked_for_small_packets());
    });
}

#[test]
fn a_long_path_is_dialled_again_in_time() {
    for_seeds(&["quic"], async |pair| {
        pair.network.set_default_link(Link { latency: millis(450), ..Link::default() });
        // The shortest round trip is remembered for a minute.
        pair.expect_calls(LARGE_REQUESTS, 120, 1, FAILOVER).await;
        pair.path.lock().fault = Fault::DeadPort;
        pair.expect_calls(LARGE_REQUESTS, 5, 2, DEADLINE).await;
        assert_eq!(pair.client.snapshot().links.failed_dials, 0);
    });
}

#[test]
fn a_route_that_passes_its_probe_and_stalls_again_is_avoided() {
    for_seeds(&["tcp", "quic"], async |pair| {
        pair.path.lock().fault = Fault::Filter;
        pair.expect_calls(LARGE_REQUESTS, 15, 10, DEADLINE).await;
        pair.expect_calls(LARGE_REQUESTS, 45, 2, NORMAL).await;
        pair.check_repair(LARGE_REQUESTS).await;
    });
}

#[test]
fn a_paused_peer_is_not_blamed_on_its_route() {
    // After a long pause, one dial of each route begins.
    for (length, pauses, max_dials) in [(300, 20, 0), (1500, 4, 0), (2500, 1, 1)] {
        for_seeds(&["tcp", "quic"], async |pair| {
            let warnings = Warnings::capture();
            let before = pair.dials();
            let conns = pair.client.snapshot().links.dialled;
            let pausing = async {
                for _ in 0..pauses {
                    pair.server.pause_tasks();
                    pause(millis(length)).await;
                    pair.server.resume_tasks();
                    pause(millis(50)).await;
                }
            };
            tokio::join!(pausing, pair.expect_calls(LARGE_REQUESTS, 7, 50, DEADLINE));
            assert!(pair.dials() - before <= max_dials, "{:?}", pair.path);
            assert!(!pair.has_asked_for_small_packets());
            assert_eq!(pair.client.snapshot().links.dialled, conns, "a conn was replaced");
            assert_eq!(warnings.all(), [""; 0]);
        });
    }
}

#[test]
fn short_outages_cause_no_warning_and_a_route_that_stalls_again_does() {
    for_seeds(&["quic"], async |pair| {
        let warnings = Warnings::capture();
        pair.network.set_retransmission_backoff(true);
        for _ in 0..5 {
            let outage = async {
                pair.network.partition_both("client", "server");
                pause(millis(2300)).await;
                pair.network.heal_both("client", "server");
            };
            tokio::join!(outage, pair.expect_calls(LARGE_REQUESTS, 10, 10, DEADLINE));
        }
        assert_eq!(warnings.all(), [""; 0]);
    });
    for_seeds(&["tcp", "quic"], async |pair| {
        let warnings = Warnings::capture();
        pair.path.lock().fault = Fault::Filter;
        pair.expect_calls(LARGE_REQUESTS, 15, 10, DEADLINE).await;
        assert!(warnings.all().iter().any(|line| line.contains("has stalled")));
    });
}

#[test]
fn a_slow_reader_causes_no_dial() {
    for_seeds(&["tcp"], async |pair| {
        let before = pair.dials();
        *pair.time_per_message.lock() = millis(300);
        pair.send_for(20).await;
        assert_eq!(pair.dials(), before);
    });
}

/// A client and a server, with two streams between them.
struct Pair {
    client: Arc<Endpoint>,
    server: Arc<Endpoint>,
    /// The path of the preferred transport.
    path: Arc<Mutex<Path>>,
    network: Network,
    time_per_message: Arc<Mutex<Duration>>,
}

#[derive(Clone, Copy)]
struct Sizes {
    request: usize,
    reply: u16,
}

fn for_seeds(schemes: &[&'static str], test: impl AsyncFn(Pair) + Sync) {
    let run = |seed| {
        let runtime =
            runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime
            .expect("a runtime")
            .block_on(async { test(Pair::start(schemes, seed).await).await });
    };
    match seeds::requested() {
        Some(seed) => run(seed),
        None => drop(seeds::sweep(quick_or_full(3, 6), run)),
    }
}

impl Pair {
    /// The seed chooses the ids, the jitter, which side dials the streams, and whether the client can be dialled.
    async fn start(schemes: &[&'static str], seed: u64) -> Self {
        let network = Network::new(seed);
        network.set_default_link(Link { latency: millis(1), jitter: millis(2), ..Link::default() });
        let path = Arc::<Mutex<Path>>::default();
        let time_per_message = Arc::<Mutex<Duration>>::default();
        let start = async |host: &str, seed: u64| {
            let registry = registry(&network, host, schemes, &path);
            let key = SecretKey::from_bytes(&[seed as u8; 32]);
            let inbox = QueueLimits { messages: 4, bytes: 32 << 20 };
            let (endpoint, mut inboxes) =
                Endpoint::start(registry, key, Config { inbox, ..config(seed) })
                    .expect("a good config");
            for (scheme, port) in schemes.iter().zip(1..) {
                let addr = Addr::new(scheme, &format!("{host}:{port}")).expect("an address");
                endpoint.listen(&addr).await.expect("it is free");
            }
            let endpoint = Arc::new(endpoint);
            let replier = endpoint.clone();
            let time_per_message = time_per_message.clone();
            tokio::spawn(async move {
                while let Some(message) = inboxes.bulk.recv().await {
                    let len = message.bytes.clone().get_u16();
                    replier.reply(&message, vec![0; len.into()]).expect("room");
                    let time = *time_per_message.lock();
                    pause(time).await;
                }
            });
            endpoint
        };
        let client = start("client", 2 * seed).await;
        let server = start("server", 2 * seed + 1).await;
        client.set_peer_addrs(server.node(), server.addresses()).expect("room");
        if !seed.is_multiple_of(3) {
            server.set_peer_addrs(client.node(), client.addresses()).expect("room");
        }
        let [from, to] = if seed % 3 == 1 { [&server, &client] } else { [&client, &server] };
        for class in [Class::Gossip, Class::Bulk] {
            from.send(to.node(), class, vec![0; 2]).expect("room");
        }
        pause(millis(10_000)).await;
        Self { client, server, path, network, time_per_message }
    }

    /// Makes `rate` calls a second. All have to succeed within `limit`.
    async fn expect_calls(&self, sizes: Sizes, seconds: u64, rate: u64, limit: Duration) {
        let mut request = vec![0; sizes.request];
        request[..2].copy_from_slice(&sizes.reply.to_be_bytes());
        let request = Bytes::from(request);
        let mut calls = JoinSet::new();
        for _ in 0..seconds * rate {
            let client = self.client.clone();
            let server = self.server.node();
            let request = request.clone();
            calls.spawn(async move {
                let since = Instant::now();
                client.request(server, request, DEADLINE).await.map(|_| since.elapsed())
            });
            pause(millis(1000 / rate)).await;
        }
        let times = calls.join_all().await.into_iter().map(|time| time.expect("a reply"));
        let slowest = times.max().expect("calls");
        assert!(slowest <= limit, "{slowest:?} is over {limit:?}: {:?}", self.path);
    }

    /// Sends 200 kB a second, as far as the queue has room.
    async fn send_for(&self, seconds: u64) {
        for _ in 0..seconds * 20 {
            self.client.send(self.server.node(), Class::Bulk, vec![0; 10_000]).ok();
            pause(millis(50)).await;
        }
    }

    async fn check_small_mtu(&self, sizes: Sizes) {
        let warnings = Warnings::capture();
        self.path.lock().fault = Fault::SmallMtu;
        self.expect_calls(sizes, 4, 20, FAILOVER).await;
        let before = self.dials();
        self.expect_calls(sizes, 300, 1, NORMAL).await;
        assert!(self.dials() - before <= 8, "{:?}", self.path);
        self.check_repair(sizes).await;
        for reason in ["check the MTU", "has stalled"] {
            let count = warnings.all().iter().filter(|line| line.contains(reason)).count();
            assert!((1..=2).contains(&count), "once for each node: {:#?}", warnings.all());
        }
    }

    async fn check_repair(&self, sizes: Sizes) {
        self.path.lock().fault = Fault::None;
        self.expect_calls(sizes, 125, 1, NORMAL).await;
        let since = Instant::now();
        self.expect_calls(sizes, 1, 1, NORMAL).await;
        assert!(self.path.lock().used_at >= Some(since), "the preferred route is not back");
    }

    fn dials(&self) -> usize {
        self.path.lock().dials.len()
    }

    fn has_asked_for_small_packets(&self) -> bool {
        self.path.lock().dials.contains(&Some(PathFault::DropsLargePackets))
    }
}

/// Returns the transports of a host, of which the first has this path.
fn registry(
    network: &Network,
    host: &str,
    schemes: &[&'static str],
    path: &Arc<Mutex<Path>>,
) -> Arc<Registry> {
    let factories = schemes.iter().map(|scheme| Factory {
        scheme,
        build: |context| {
            let transport = context.extensions.get::<OverPath>().expect("it was configured");
            Ok(AnyTransport::new(transport.clone()))
        },
        ..rumormill_transport_mem::FACTORY
    });
    let registry = Registry::of(factories).expect("each scheme is there once");
    let settings = Settings { host: host.into(), ..Settings::default() };
    let inner = AnyTransport::new(Mem::new(network.clone(), settings));
    for scheme in schemes {
        let path = if *scheme == schemes[0] { path.clone() } else { Arc::default() };
        let mut context = Context::default();
        context.extensions.insert(OverPath { scheme, inner: inner.clone(), path });
        registry.configure(scheme, context).expect("nothing is built");
    }
    registry.into()
}

const LARGE_REQUESTS: Sizes = Sizes { request: 5000, reply: 8 };
const LARGE_REPLIES: Sizes = Sizes { request: 200, reply: 5000 };
const NORMAL: Duration = Duration::from_millis(50);
const FAILOVER: Duration = Duration::from_secs(3);
const DEADLINE: Duration = Duration::from_secs(10);
