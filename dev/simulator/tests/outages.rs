//! All nodes call each other and send numbered messages during short faults. No call may fail, and each message has to
//! arrive once.
//!
//! A seed chooses the transports, the size of the messages, the latency and the times of the faults.

mod networks;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Buf;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{Admission, Node, Preset, Protocol, endpoint::Clock};
use rumormill_primitives::sync::Mutex;
use rumormill_simulator::{
    Counts, requested_seeds, seed_factor,
    soak::host::{key, pass},
    sweep,
};
use rumormill_testkit::quick_or_full;
use tokio::{runtime::Builder, task::JoinSet};

use self::networks::{DATAGRAMS, Fault, Networks, STREAMS};

#[test]
fn an_outage_of_all_traffic_loses_nothing() {
    check(Fault::All);
}

#[test]
fn an_outage_of_one_direction_loses_nothing() {
    check(Fault::OneWay);
}

#[test]
fn an_outage_of_streams_loses_nothing() {
    check(Fault::Streams);
}

#[test]
fn a_reset_of_all_streams_loses_nothing() {
    check(Fault::Reset);
}

#[test]
fn a_missing_route_loses_nothing() {
    check(Fault::NoRoute);
}

/// The conditions of a run. Four seeds in a row have each combination of transports and size.
#[derive(Clone, Copy, Debug)]
struct Case {
    seed: u64,
    fault: Fault,
    schemes: &'static [&'static str],
    /// Whether some of the calls and messages are large.
    has_large: bool,
}

/// What has become of the calls and messages of a run.
#[derive(Default)]
struct Ledger {
    /// How often each message has arrived, by its number.
    arrivals: Vec<u32>,
    open_calls: usize,
    failures: BTreeMap<String, usize>,
}

impl Ledger {
    fn fail(&mut self, what: String) {
        *self.failures.entry(what).or_default() += 1;
    }

    fn finish(&mut self) {
        let missing = self.arrivals.iter().filter(|count| **count == 0).count();
        let doubled = self.arrivals.iter().filter(|count| **count > 1).count();
        self.failures.insert("messages missing".into(), missing);
        self.failures.insert("messages doubled".into(), doubled);
        self.failures.insert("calls without an end".into(), self.open_calls);
        self.failures.retain(|_, count| *count > 0);
    }
}

fn check(fault: Fault) {
    let seeds =
        requested_seeds().unwrap_or_else(|| (0..quick_or_full(2, 4) * seed_factor()).collect());
    let failed = Mutex::new(Vec::new());
    sweep(&seeds, |seed| {
        let schemes: &[_] = match (fault, seed % 2) {
            (Fault::Streams, _) | (_, 0) => &[DATAGRAMS, STREAMS],
            // Probes keep a stream open, for which this fault is like any other outage.
            (Fault::NoRoute, _) => &[DATAGRAMS],
            _ => &[STREAMS],
        };
        let case = Case { seed, fault, schemes, has_large: seed % 4 >= 2 };
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let Ledger { arrivals, failures, .. } = runtime.expect("a runtime").block_on(run(case));
        if !failures.is_empty() {
            failed
                .lock()
                .push(format!("SEED={seed}: {failures:?} of {} in {case:?}", arrivals.len()));
        }
        Counts::default()
    });
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

async fn run(case: Case) -> Ledger {
    let mut rng = StdRng::seed_from_u64(case.seed << 8 | case.fault as u64);
    let latency = Duration::from_millis([1, 2, 10, 40][rng.random_range(0..4)]);
    let networks = Networks::new(case.seed, latency);
    let ledger = Arc::default();
    // A reset takes little CPU time, and its redials to many peers compete for retries.
    let hosts = if case.fault == Fault::Reset { &HOSTS[..] } else { &HOSTS[..3] };
    let nodes = start(case, hosts, &networks, &ledger).await;
    for round in 0..ROUNDS {
        // In a quiet cluster, the calls need new streams.
        let is_quiet = case.fault == Fault::NoRoute && round == 1;
        if is_quiet {
            pass(IDLE_TIME).await;
        }
        let mut talks = JoinSet::new();
        for from in &nodes {
            for to in nodes.iter().filter(|to| to.id() != from.id()) {
                talks.spawn(talk(case, from.clone(), to.clone(), rng.random(), ledger.clone()));
            }
        }
        if !is_quiet {
            pass(Duration::from_millis(rng.random_range(200..500))).await;
        }
        let millis = match (case.fault, round) {
            (Fault::Reset, _) => 50,
            // Long enough for an ack to be overdue.
            (_, 0) => rng.random_range(1800..=2500),
            (_, 1) => 3000,
            _ => rng.random_range(100..=3000),
        };
        networks.disturb(case.fault, hosts, Duration::from_millis(millis)).await;
        pass(Duration::from_millis(millis.clamp(300, 1500))).await;
        drop(talks);
        pass(Duration::from_secs(5)).await;
    }
    pass(Duration::from_secs(10)).await;
    let mut ledger = std::mem::take(&mut *ledger.lock());
    ledger.finish();
    ledger
}

async fn start(
    case: Case,
    hosts: &[&str],
    networks: &Networks,
    ledger: &Arc<Mutex<Ledger>>,
) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    let clock = Clock::at(START_NANOS);
    for (number, host) in (case.seed.wrapping_mul(8)..).zip(hosts) {
        let mut builder = Node::builder("outages", Admission::Open)
            .name(*host)
            .preset(Preset::Lan)
            .set("reach.local", true)
            // It would keep a stream to each of so few members.
            .set("gossip.crash_detection", case.fault != Fault::NoRoute)
            .identity(key(number))
            .simulated(number, clock)
            .registry(networks.registry(host))
            .serve(Protocol::bytes(ECHO, (), async |(), _, request| Ok(request)))
            .join_all(nodes.first().into_iter().flat_map(Node::addresses));
        for scheme in case.schemes {
            builder = builder.listen(format!("{scheme}://{host}:1"));
        }
        let (node, mut inbox) = Box::pin(builder.start_with_inbox()).await.expect("a node starts");
        let ledger = ledger.clone();
        tokio::spawn(async move {
            while let Some(message) = inbox.recv().await {
                ledger.lock().arrivals[message.bytes.clone().get_u64() as usize] += 1;
            }
        });
        nodes.push(node);
    }
    pass(Duration::from_secs(5)).await;
    assert!(nodes.iter().all(|node| node.gossip().live_members().len() + 1 == hosts.len()));
    nodes
}

async fn talk(case: Case, from: Node, to: Node, seed: u64, ledger: Arc<Mutex<Ledger>>) {
    let mut rng = StdRng::seed_from_u64(seed);
    loop {
        pass(Duration::from_millis(rng.random_range(1..=MAX_GAP_MS))).await;
        let mut bytes =
            vec![0; if case.has_large && rng.random_bool(0.03) { 200_000 } else { 200 }];
        let mut locked = ledger.lock();
        bytes[..8].copy_from_slice(&(locked.arrivals.len() as u64).to_be_bytes());
        match from.send(to.id(), bytes.clone()) {
            Ok(_) => locked.arrivals.push(0),
            Err(error) => locked.fail(format!("messages refused: {error}")),
        }
        locked.open_calls += 1;
        let call = from.call_bytes(to.id(), ECHO, &bytes);
        let ledger = ledger.clone();
        tokio::spawn(async move {
            let result = call.await;
            let mut ledger = ledger.lock();
            ledger.open_calls -= 1;
            match result {
                Ok(reply) if reply == bytes => (),
                Ok(_) => ledger.fail("wrong replies".into()),
                Err(error) => ledger.fail(format!("calls {:?}", error.kind())),
            }
        });
    }
}

const HOSTS: [&str; 5] = ["a", "b", "c", "d", "e"];
const ECHO: &str = "echo/1";
const ROUNDS: usize = 3;
/// After this time without a call, a node has closed its streams.
const IDLE_TIME: Duration = Duration::from_secs(120);
/// The longest time between two calls of one node to another.
const MAX_GAP_MS: u64 = 60;
/// The time of day at which each run begins.
const START_NANOS: u64 = 1_800_000_000 * 1_000_000_000;
