//! A datagram is only as large as its path has proved.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod path;

use std::{collections::BTreeMap, mem::take, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use rand::{SeedableRng, rngs::StdRng};
use rumormill_endpoint::{
    Admission, Class, Clock, Config, Endpoint, Rejected, Signing, frame::fragment::Fragment,
};
use rumormill_identity::SecretKey;
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_testkit::{Warnings, quick_or_full};
use rumormill_transport_api::{Addr, AnyTransport, Context, Delivery, Factory, Transport, Writer};
use rumormill_transport_mem::{FACTORY, Link, Mem, Network, Settings};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use self::path::{OverPath, Path, SCHEME};

#[tokio::test(start_paused = true)]
async fn a_narrow_path_fails_no_call_and_costs_only_a_few_probes() {
    for limit in [1232, 1422, FULL - 9] {
        let warnings = Warnings::capture();
        let pair = Pair::start(Setup::default()).await;
        pair.path.lock().limit = limit;
        for len in [200, 1300, 5000] {
            assert_eq!(pair.call(len, 20, 12, 500 * MS).await, 0, "{limit} {len}");
        }
        let probes = pair.take_sent_beyond(SAFE);
        assert!((2..=24).contains(&probes), "{probes}");
        let report = pair.client.internals().test_route(&pair.server.addresses()[0], None).await;
        assert_eq!((report.carries_long, report.problem), (Some(true), None));
        pair.assert_is_healthy(&warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_that_drops_half_of_the_large_packets_delays_few_calls() {
    for seed in 0..quick_or_full(1, 6) {
        let warnings = Warnings::capture();
        let pair = Pair::start(Setup { seed, ..Setup::default() }).await;
        pair.path.lock().large_loss = 0.5;
        let delayed = pair.count_slower(20 * MS, 10_000, 300).await;
        assert!(delayed < 30, "SEED={seed}: {delayed}");
        pair.assert_is_healthy(&warnings);

        pair.path.lock().large_loss = 0.0;
        pause(60_000 * MS).await;
        pair.call(1300, 1, 10, 50 * MS).await;
        pair.assert_calls_take_one_packet().await;
    }
}

#[tokio::test(start_paused = true)]
async fn random_loss_does_not_end_jumbo_frames() {
    for seed in 0..quick_or_full(1, 6) {
        let warnings = Warnings::capture();
        let pair = Pair::start(Setup { seed, ..Setup::default() }).await;
        pair.path.lock().limit = JUMBO;
        pair.path.lock().range = Some(SAFE..=JUMBO);
        pair.network.set_default_link(Link { loss: 0.05, ..link() });
        // A tenth of the calls loses one of its two packets. With small ones, a third would.
        let delayed = pair.count_slower(25 * MS, 4000, 1000).await;
        let probes = pair.take_sent_beyond(JUMBO - 100);
        assert!(delayed < 150 && probes < 50, "SEED={seed}: {delayed} {probes}");
        assert_eq!(warnings.all(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn no_probe_passes_a_narrow_path_by_compression() {
    for has_range in [true, false] {
        // Encryption would hide the padding.
        let pair =
            Pair::start(Setup { has_range, signing: Signing::Always, ..Setup::default() }).await;
        pair.path.lock().limit = 1300;
        pair.path.lock().compresses = true;
        if has_range {
            assert_eq!(pair.count_slower(20 * MS, 2000, 10).await, 0);
        } else {
            let (_, of_conn) =
                pair.client.internals().test_open_conn(pair.server.node()).await.unwrap();
            let of_trial =
                pair.client.internals().test_route(&pair.server.addresses()[0], None).await;
            assert_eq!([of_conn.carries_long, of_trial.carries_long], [Some(false); 2]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_fits_a_proved_packet_takes_one() {
    // Beyond a router, the transport declares the safe size.
    for (declared, signing) in
        [(FULL, Signing::UnlessSecure), (SAFE, Signing::UnlessSecure), (SAFE, Signing::Always)]
    {
        let pair = Pair::start(Setup { declared, signing, ..Setup::default() }).await;
        pair.call(1300, 1, 2, 50 * MS).await;
        pair.assert_calls_take_one_packet().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_probe_is_repeated() {
    let pair = Pair::start(Setup::default()).await;
    pair.path.lock().limit = SAFE;
    pair.call(1300, 1, 1, 50 * MS).await;
    assert_eq!(pair.take_sent_beyond(SAFE), 2, "each side has probed");
    pair.path.lock().limit = FULL;
    pair.call(1300, 1, 1, 50 * MS).await;
    pair.assert_calls_take_one_packet().await;
}

#[tokio::test(start_paused = true)]
async fn a_conn_whose_messages_fit_sends_no_probe() {
    let pair = Pair::start(Setup::default()).await;
    for _ in 0..10 {
        pair.client.send(pair.server.node(), Class::Gossip, vec![0; 1072]).unwrap();
        pair.call(1000, 1, 1, 10_000 * MS).await;
    }
    assert_eq!(pair.take_sent_beyond(SAFE), 0);
}

#[tokio::test(start_paused = true)]
async fn a_path_that_becomes_narrower_loses_no_message() {
    let loads = [(Class::Bulk, 200), (Class::Bulk, 1300), (Class::Bulk, 5000)];
    for seed in 0..quick_or_full(2, 10) {
        let warnings = Warnings::capture();
        let pair = Pair::start(Setup { seed, ..Setup::default() }).await;
        pair.network.set_default_link(Link { loss: 0.02 * seed as f64, ..link() });
        for (class, len) in loads {
            pair.check_narrowing(class, len).await;
        }
        pair.assert_is_healthy(&warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_that_becomes_narrower_loses_no_urgent_message_either() {
    let warnings = Warnings::capture();
    let pair = Pair::start(Setup::default()).await;
    for len in [200, 1300] {
        pair.check_narrowing(Class::Gossip, len).await;
    }
    pair.assert_is_healthy(&warnings);
}

#[tokio::test(start_paused = true)]
async fn packets_shrink_once_the_system_would_fragment_them() {
    let pair = Pair::start(Setup::default()).await;
    pair.call(5000, 1, 2, 50 * MS).await;
    assert!(pair.take_sent_beyond(1400) > 2);
    pair.path.lock().range = Some(SAFE..=1400);
    pair.call(5000, 1, 22, 50 * MS).await;
    pair.take_sent_beyond(0);
    pair.call(5000, 1, 2, 50 * MS).await;
    assert_eq!(pair.take_sent_beyond(1400), 0);
}

#[tokio::test(start_paused = true)]
async fn a_plug_in_keeps_the_size_that_it_declares() {
    for declared in [900, 4000] {
        let pair = Pair::start(Setup { declared, has_range: false, ..Setup::default() }).await;
        pair.path.lock().limit = usize::MAX;
        pair.take_sent_beyond(0);
        assert_eq!(pair.call(200, 50, 1, 50 * MS).await, 0);
        let longest = pair.path.lock().sent.iter().map(Bytes::len).max().unwrap();
        assert!((declared - 300..=declared).contains(&longest), "{longest} of {declared}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_test_of_a_route_finds_a_path_that_is_too_narrow_for_a_fixed_size() {
    let pair = Pair::start(Setup { has_range: false, ..Setup::default() }).await;
    pair.path.lock().limit = 1422;
    let report = pair.client.internals().test_route(&pair.server.addresses()[0], None).await;
    assert_eq!(report.carries_long, Some(false));
}

#[tokio::test(start_paused = true)]
async fn a_fragment_for_a_conn_that_has_ended_is_not_counted_as_malformed() {
    let pair = Pair::start(Setup::default()).await;
    let settings = Settings { delivery: Delivery::Datagram, ..Settings::default() };
    let former = Mem::new(pair.network.clone(), settings);
    let mut conn = former.dial(&Addr::new("mem", "server:1").unwrap().into()).await.unwrap();
    let fragment = Fragment { id: 7, index: 0, count: 2, bytes: b"rum" };
    conn.writer.send(&mut [fragment.encode()].into_iter().collect()).await.unwrap();
    pause(100 * MS).await;
    let mut rejected = pair.server.snapshot().rejected;
    rejected.retain(|(_, count)| *count > 0);
    assert_eq!(rejected, [(Rejected::Unexpected, 1)]);
}

/// The replies that were stuck on the stream then arrive in datagrams, with their acks of large frames.
#[tokio::test(start_paused = true)]
async fn a_path_without_ip_fragments_takes_over_from_a_blocked_stream() {
    for seed in 0..quick_or_full(4, 12) {
        let setup = Setup { seed, has_stream: true, reply_len: 8, ..Setup::default() };
        let pair = Pair::start(setup).await;
        pair.call(200, 15, 10, 50 * MS).await;
        let block = async {
            pair.streams.partition("server", "client");
            pause(60 * MS).await;
            pair.streams.partition("client", "server");
            pause(1000 * MS).await;
            pair.call(200, 15, 60, 50 * MS).await
        };
        let (in_flight, later) = tokio::join!(pair.call(200, 15, 20, 50 * MS), block);
        assert_eq!(later, 0, "SEED={seed}");
        let has_fragments = pair.path.lock().sent.iter().any(|it| it.starts_with(&[1, 0x13]));
        assert!(has_fragments);
        assert_eq!(in_flight, 0, "SEED={seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_frame_of_a_blocked_stream_holds_up_no_later_calls_behind_a_short_queue() {
    // Such a frame has 43 fragments.
    for (max_fragments, does_arrive) in [(12, true), (1, false)] {
        let pair = Pair::start(Setup { has_stream: true, reply_len: 8, ..Setup::default() }).await;
        pair.call(50_000, 1, 10, 100 * MS).await;
        pair.path.lock().max_fragments = max_fragments;
        pair.streams.partition_both("client", "server");
        let later = async {
            pause(3000 * MS).await;
            pair.call(50_000, 1, 50, 100 * MS).await
        };
        let (in_flight, later) = tokio::join!(pair.call(50_000, 1, 3, 100 * MS), later);
        assert_eq!((in_flight == 0, later), (does_arrive, 0), "{max_fragments}");
    }
}

#[derive(Clone, Copy)]
struct Setup {
    seed: u64,
    declared: usize,
    has_range: bool,
    has_stream: bool,
    signing: Signing,
    /// The most bytes of a request that its reply repeats.
    reply_len: usize,
}

/// A client, and a server that replies to its requests.
struct Pair {
    client: Arc<Endpoint>,
    server: Arc<Endpoint>,
    path: Arc<Mutex<Path>>,
    network: Network,
    streams: Network,
    /// How often the server has got each message, by the number at its beginning.
    arrivals: Arc<Mutex<BTreeMap<u64, u32>>>,
    _tasks: JoinSet<()>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            seed: 0,
            declared: FULL,
            has_range: true,
            has_stream: false,
            signing: Signing::UnlessSecure,
            reply_len: usize::MAX,
        }
    }
}

impl Pair {
    async fn start(setup: Setup) -> Self {
        let [network, streams] = [(); 2].map(|()| Network::new(setup.seed));
        [&network, &streams].iter().for_each(|network| network.set_default_link(link()));
        let range = setup.has_range.then_some(SAFE..=FULL);
        let path = Path {
            limit: FULL,
            large_loss: 0.0,
            rng: StdRng::seed_from_u64(setup.seed),
            compresses: false,
            max_fragments: usize::MAX,
            declared: setup.declared,
            range,
            sent: Vec::new(),
        };
        let path = Arc::new(Mutex::new(path));
        let start = async |host: &str, seed: u64| {
            let config = Config {
                clock: Clock::at(0),
                seed: Some(seed),
                signing: setup.signing,
                ..Config::new("sizes", Admission::Open)
            };
            let key = SecretKey::from_bytes(&[seed as u8; 32]);
            let registry = registry(host, &network, &streams, &path);
            let (endpoint, inboxes) = Endpoint::start(registry, key, config).unwrap();
            for scheme in [Some(SCHEME), setup.has_stream.then_some("mem")].into_iter().flatten() {
                endpoint.listen(&format!("{scheme}://{host}:1").parse().unwrap()).await.unwrap();
            }
            (Arc::new(endpoint), inboxes)
        };
        let (client, _) = start("client", 2 * setup.seed).await;
        let (server, inboxes) = start("server", 2 * setup.seed + 1).await;
        client.set_peer_addrs(server.node(), server.addresses()).unwrap();
        server.set_peer_addrs(client.node(), client.addresses()).unwrap();
        let arrivals = Arc::<Mutex<BTreeMap<_, _>>>::default();
        let mut tasks = JoinSet::new();
        for mut inbox in [inboxes.gossip, inboxes.bulk] {
            let server = server.clone();
            let arrivals = arrivals.clone();
            tasks.spawn(async move {
                while let Some(message) = inbox.recv().await {
                    *arrivals.lock().entry(message.bytes.clone().get_u64()).or_default() += 1;
                    let len = setup.reply_len.min(message.bytes.len());
                    server.reply(&message, message.bytes.slice(..len)).ok();
                }
            });
        }
        client.send(server.node(), Class::Gossip, vec![0; 8]).unwrap();
        pause(1000 * MS).await;
        Self { client, server, path, network, streams, arrivals, _tasks: tasks }
    }

    /// Makes bursts of `burst` calls. Returns how many have failed.
    async fn call(&self, len: usize, burst: usize, bursts: usize, interval: Duration) -> usize {
        let mut calls = JoinSet::new();
        for _ in 0..bursts {
            for _ in 0..burst {
                let client = self.client.clone();
                let server = self.server.node();
                calls.spawn(async move { client.request(server, vec![7; len], DEADLINE).await });
            }
            pause(interval).await;
        }
        calls.join_all().await.iter().filter(|reply| reply.is_err()).count()
    }

    /// Makes 50 calls a second, which all have to succeed. Returns how many have taken longer than `limit`.
    async fn count_slower(&self, limit: Duration, len: usize, count: usize) -> usize {
        let mut calls = JoinSet::new();
        for _ in 0..count {
            let client = self.client.clone();
            let server = self.server.node();
            calls.spawn(async move {
                let since = Instant::now();
                client.request(server, vec![7; len], DEADLINE).await.unwrap();
                since.elapsed()
            });
            pause(20 * MS).await;
        }
        calls.join_all().await.iter().filter(|time| **time > limit).count()
    }

    /// Narrows the path while full packets are in flight.
    async fn check_narrowing(&self, class: Class, len: usize) {
        const COUNT: u64 = 400;
        self.path.lock().limit = FULL;
        // By then the next probe is due. Under loss, a few may be needed.
        pause(60_000 * MS).await;
        self.arrivals.lock().clear();
        self.take_sent_beyond(0);
        let mut number = 0;
        let mut send_burst = async || {
            for _ in 0..10 {
                let mut message = vec![0; len];
                message[..8].copy_from_slice(&u64::to_be_bytes(number));
                self.client.send(self.server.node(), class, message).unwrap();
                number += 1;
            }
            pause(20 * MS).await;
            number
        };
        while self.path.lock().sent.iter().filter(|it| it.len() > 1232).count() < 20 {
            assert!(send_burst().await < 100 * COUNT, "the packets stay small");
        }
        self.path.lock().limit = 1232;
        let last = send_burst().await + COUNT;
        while send_burst().await < last {}
        pause(DEADLINE).await;
        let arrivals = take(&mut *self.arrivals.lock());
        assert_eq!(arrivals.len() as u64, last, "{class:?} {len}");
        assert!(arrivals.values().all(|count| *count == 1), "{class:?} {len}");
        self.take_sent_beyond(0);
        assert_eq!(self.call(len, 10, 1, MS).await, 0);
        assert!(self.take_sent_beyond(SAFE) <= 4, "only probes are large");
    }

    async fn assert_calls_take_one_packet(&self) {
        self.take_sent_beyond(0);
        assert_eq!(self.call(1300, 1, 20, 50 * MS).await, 0);
        let lens: Vec<_> = take(&mut self.path.lock().sent).iter().map(Bytes::len).collect();
        assert_eq!(lens.iter().filter(|len| **len > 1300).count(), 40, "{lens:?}");
        assert!(lens.len() <= 42, "{lens:?}");
    }

    fn assert_is_healthy(&self, warnings: &Warnings) {
        assert_eq!(warnings.all(), [""; 0]);
        let verdict = self.client.route_verdict(self.server.node()).unwrap();
        assert!(!verdict.has_wrong_mtu && verdict.fault.is_none(), "{verdict:?}");
    }

    /// Forgets the datagrams that were sent. Returns how many were longer than `len`.
    fn take_sent_beyond(&self, len: usize) -> usize {
        take(&mut self.path.lock().sent).iter().filter(|datagram| datagram.len() > len).count()
    }
}

/// Returns the transports of a host: datagrams over `path`, and streams.
fn registry(
    host: &str,
    datagrams: &Network,
    streams: &Network,
    path: &Arc<Mutex<Path>>,
) -> Arc<Registry> {
    let over_path = Factory {
        scheme: SCHEME,
        build: |context| {
            let transport = context.extensions.get::<OverPath<AnyTransport>>().unwrap();
            Ok(AnyTransport::new(transport.clone()))
        },
        ..FACTORY
    };
    let registry = Registry::of([over_path, FACTORY]).unwrap();
    let settings =
        Settings { host: host.into(), delivery: Delivery::Datagram, ..Settings::default() };
    let inner = AnyTransport::new(Mem::new(datagrams.clone(), settings));
    let mut context = Context::default();
    context.extensions.insert(OverPath { inner, path: path.clone() });
    registry.configure(SCHEME, context).unwrap();
    let mut context = Context::default();
    context.extensions.insert(streams.clone());
    context.options.insert("host", host);
    registry.configure("mem", context).unwrap();
    registry.into()
}

fn link() -> Link {
    Link { latency: 2 * MS, ..Link::default() }
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

const SAFE: usize = 1200;
const FULL: usize = 1472;
const JUMBO: usize = 8972;
const MS: Duration = Duration::from_millis(1);
const DEADLINE: Duration = Duration::from_secs(10);
