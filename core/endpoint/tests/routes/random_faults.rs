//! Tests of nodes with one to four routes, which are blocked, refused and opened at random.
//!
//! `SEED=n` runs one simulation, and prints its log.

use std::{collections::BTreeMap, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::{Class, ConnFailure, Snapshot};
use rumormill_testkit::{is_full_run, quick_or_full};
use rumormill_transport_api::NodeId;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Event, Network};
use tokio::{task::JoinSet, time::Instant};

use crate::{
    routes::{
        node::{Arrival, CLASSES, LONG, Node, message_with, millis, pause},
        transports::{ALL, host},
    },
    seeds,
};

/// The number of seeds. Every fifth of them is run twice, to check that runs are repeatable.
const SEEDS: u64 = 60;
const REPEAT_EVERY: u64 = 5;
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// The lengths of messages: some fit a packet, some a datagram, and some only a stream.
const LENGTHS: [usize; 5] = [40, 1000, 20_000, 100_000, 300_000];

/// The result of a seed.
#[derive(Debug, PartialEq)]
struct SeedResult {
    log: Vec<String>,
    events: Vec<Event>,
    coverage: Coverage,
}

/// How often each event happened.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Coverage {
    arrived: [u64; ALL.len()],
    silent: u64,
    cut: u64,
    uncertain: u64,
    replies: u64,
    in_doubt: u64,
}

struct Runner {
    rng: StdRng,
    seed: u64,
    began: Instant,
    network: Network,
    schemes: Vec<Vec<&'static str>>,
    nodes: Vec<Node>,
    starts: Vec<u64>,
    /// The number of messages that each endpoint has accepted, by start and class; without
    /// requests.
    taken: BTreeMap<(NodeId, usize), u64>,
    number: u32,
    requests: JoinSet<bool>,
    arrived: BTreeMap<String, Arrival>,
    closed: Vec<(NodeId, Snapshot)>,
    has_restarted: bool,
    has_vanished: bool,
    coverage: Coverage,
}

#[test]
fn endpoint_invariants_hold_over_changing_routes() {
    if let Some(seed) = seeds::requested() {
        let result = run(seed);
        result.log.iter().for_each(|line| eprintln!("{line}"));
        return;
    }
    let mut coverage = Coverage::default();
    seeds::sweep(quick_or_full(6, SEEDS), check)
        .into_iter()
        .for_each(|covered| coverage.add(covered));
    // A few seeds do not reach every rare event.
    if is_full_run() {
        coverage.check();
    }
}

fn check(seed: u64) -> Coverage {
    let first = run(seed);
    if seed.is_multiple_of(REPEAT_EVERY) {
        let second = run(seed);
        let differs = first.events.iter().zip(&second.events).find(|(one, other)| one != other);
        assert_eq!(differs, None, "the same seed took another course");
        assert_eq!(first, second, "the same seed took another course");
    }
    first.coverage
}

fn run(seed: u64) -> SeedResult {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime");
    runtime.block_on(simulate(seed))
}

async fn simulate(seed: u64) -> SeedResult {
    let mut runner = Runner::new(seed).await;
    for _ in 0..runner.rng.random_range(10..30) {
        runner.step().await;
        let max_pause = if runner.rng.random_bool(0.2) { 8000 } else { 500 };
        pause(millis(runner.rng.random_range(0..max_pause))).await;
    }
    runner.finish().await
}

impl Runner {
    async fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let network = Network::new(seed);
        network.record(100_000);
        let common = ALL[rng.random_range(0..ALL.len())];
        let count = rng.random_range(2..=NAMES.len());
        let mut random_schemes = || {
            let mut is_included = |scheme: &&str| *scheme == common || rng.random();
            ALL.into_iter().filter(|scheme| is_included(scheme)).collect()
        };
        let schemes: Vec<Vec<_>> = (0..count).map(|_| random_schemes()).collect();
        let mut runner = Self {
            rng,
            seed,
            began: Instant::now(),
            network,
            schemes,
            nodes: Vec::new(),
            starts: vec![0; count],
            taken: BTreeMap::new(),
            number: 0,
            requests: JoinSet::new(),
            arrived: BTreeMap::new(),
            closed: Vec::new(),
            has_restarted: false,
            has_vanished: false,
            coverage: Coverage::default(),
        };
        for index in 0..count {
            let node = runner.start(index).await;
            runner.nodes.push(node);
        }
        for (one, other) in runner.pairs() {
            runner.nodes[one].add_peer(&runner.nodes[other]);
        }
        runner
    }

    async fn start(&mut self, index: usize) -> Node {
        self.starts[index] += 1;
        let seed = self.seed << 16 | self.starts[index] << 8 | index as u64;
        let setup = (&self.network, NAMES[index], &self.schemes[index][..]);
        Node::start_with(setup, index as u8 + 1, seed).await
    }

    /// Returns all pairs of different nodes.
    fn pairs(&self) -> Vec<(usize, usize)> {
        let count = self.schemes.len();
        let all = (0..count).flat_map(|one| (0..count).map(move |other| (one, other)));
        all.filter(|(one, other)| one != other).collect()
    }

    async fn step(&mut self) {
        let pairs = self.pairs();
        let (one, other) = pairs[self.rng.random_range(0..pairs.len())];
        let scheme = ALL[self.rng.random_range(0..ALL.len())];
        let (host_one, host_other) = (host(NAMES[one], scheme), host(NAMES[other], scheme));
        match self.rng.random_range(0..100) {
            0..40 => self.burst(one, other),
            40..55 => self.request(one, other),
            55..65 => self.network.partition(&host_one, &host_other),
            65..75 => self.network.partition_both(&host_one, &host_other),
            75..80 => self.nodes[one].set_traffic(scheme, Traffic::Refused),
            80..84 => self.nodes[one].set_traffic(scheme, Traffic::Open),
            84..92 => self.network.heal_both(&host_one, &host_other),
            92..94 => {
                self.nodes[one].endpoint.remove_peer(self.nodes[other].id());
                self.nodes[one].add_peer(&self.nodes[other]);
            }
            _ => self.restart(one).await,
        }
    }

    fn burst(&mut self, one: usize, other: usize) {
        for _ in 0..self.rng.random_range(1..8) {
            let class = CLASSES[self.rng.random_range(0..CLASSES.len())];
            let len = LENGTHS[self.rng.random_range(0..LENGTHS.len())];
            let label = self.label(one, other);
            let (from, to) = (&self.nodes[one], &self.nodes[other]);
            if from.endpoint.send(to.id(), class, message_with(&label, len)).is_ok() {
                let start = self.starts[one] as usize;
                *self.taken.entry((from.id(), start << 2 | class as usize)).or_default() += 1;
            }
        }
    }

    fn label(&mut self, one: usize, other: usize) -> String {
        self.number += 1;
        format!("{} to {}, {}", NAMES[one], NAMES[other], self.number)
    }

    fn request(&mut self, one: usize, other: usize) {
        let label = self.label(one, other);
        let (from, to) = (self.nodes[one].endpoint.clone(), self.nodes[other].id());
        let deadline = millis(self.rng.random_range(1..20_000));
        self.requests.spawn(async move {
            let since = Instant::now();
            let reply = from.request(to, label.clone(), deadline).await;
            assert!(since.elapsed() <= deadline + millis(2), "{label} is late");
            assert!(
                reply.as_deref().is_ok_and(|reply| reply == label.as_bytes()) || reply.is_err()
            );
            reply.is_ok()
        });
    }

    async fn restart(&mut self, index: usize) {
        self.requests.shutdown().await;
        let node = self.nodes.remove(index);
        self.has_restarted = true;
        if self.rng.random() {
            self.has_vanished = true;
            let arrived = node.vanish().await;
            self.record(arrived);
        } else {
            let deadline = millis(self.rng.random_range(0..8000));
            self.close(node, index, deadline).await;
        }
        pause(millis(self.rng.random_range(0..3000))).await;
        let node = self.start(index).await;
        self.nodes.insert(index, node);
        for (one, other) in self.pairs() {
            if one == index || other == index {
                self.nodes[one].add_peer(&self.nodes[other]);
            }
        }
    }

    async fn close(&mut self, node: Node, index: usize, deadline: Duration) {
        let (id, since) = (node.id(), Instant::now());
        let (snapshot, arrived) = node.close_within(deadline).await;
        assert!(since.elapsed() <= deadline + millis(2), "{:?}", since.elapsed());
        self.record(arrived);
        for class in CLASSES {
            let counters = snapshot.class(class);
            let dropped: u64 = counters.dropped.iter().map(|(_, count)| count).sum();
            let accounted = counters.carried + counters.uncertain + dropped;
            assert_eq!(counters.sent, accounted, "{class:?}: {counters:?}");
            let key = (id, (self.starts[index] as usize) << 2 | class as usize);
            let taken = self.taken.get(&key).copied().unwrap_or_default();
            let is_exact = class != Class::Bulk;
            assert!(taken == counters.sent || !is_exact, "{class:?} {taken}: {counters:?}");
            self.coverage.in_doubt += counters.uncertain;
        }
        let broke = |why| {
            snapshot.transports.iter().map(|transport| transport.failed_conns(why)).sum::<u64>()
        };
        self.coverage.silent += broke(ConnFailure::Silent);
        self.coverage.cut += broke(ConnFailure::Cut);
        self.closed.push((id, snapshot));
    }

    /// Records received messages, and checks that each arrived only once, whatever was restarted.
    fn record(&mut self, arrived: Vec<(String, Arrival)>) {
        for (label, arrival) in arrived {
            let scheme = ALL.iter().position(|scheme| *scheme == arrival.scheme);
            self.coverage.arrived[scheme.expect("one of them")] += 1;
            let before = self.arrived.insert(label.clone(), arrival);
            assert_eq!(before, None, "{label} came twice");
        }
    }

    /// Restores all routes, and checks that each node reaches every other and that the counters
    /// agree.
    async fn finish(mut self) -> SeedResult {
        while let Some(has_reply) = self.requests.join_next().await {
            if has_reply.expect("no answer was wrong") {
                self.coverage.replies += 1
            } else {
                self.coverage.uncertain += 1
            }
        }
        for (one, other) in self.pairs() {
            for scheme in ALL {
                self.network.heal_both(&host(NAMES[one], scheme), &host(NAMES[other], scheme));
                self.nodes[one].set_traffic(scheme, Traffic::Open);
            }
        }
        pause(Duration::from_secs(5)).await;
        for (one, other) in self.pairs() {
            let label = format!("finally {one} to {other}");
            let (from, to) = (&self.nodes[one], &self.nodes[other]);
            let reply = from.endpoint.request(to.id(), label.clone(), LONG).await;
            assert_eq!(reply.as_deref(), Ok(label.as_bytes()));
        }
        pause(Duration::from_secs(10)).await;
        for node in &self.nodes {
            let snapshot = node.endpoint.snapshot();
            let in_flight = CLASSES.map(|class| snapshot.class(class).in_flight());
            assert_eq!(in_flight, [0; 3], "{}: {snapshot:?}", node.name);
        }
        for (index, node) in std::mem::take(&mut self.nodes).into_iter().enumerate() {
            self.close(node, index, LONG).await;
        }
        self.check_counters();
        let line = |(label, Arrival { at, scheme, class, len }): (&String, &Arrival)| {
            format!("{:?} {label}: {len} bytes of {class:?} by {scheme}", *at - self.began)
        };
        let log = self.arrived.iter().map(line).collect();
        SeedResult { log, events: self.network.take_events(), coverage: self.coverage }
    }

    fn check_counters(&self) {
        for class in CLASSES {
            let sum = |of: fn(&rumormill_endpoint::ClassSnapshot) -> u64| -> u64 {
                self.closed.iter().map(|(_, snapshot)| of(snapshot.class(class))).sum()
            };
            let (carried, uncertain) = (sum(|of| of.carried), sum(|of| of.uncertain));
            let arrived = sum(|of| of.delivered) + sum(|of| of.overflowed);
            let is_whole = !self.has_vanished;
            assert!(!is_whole || arrived <= carried + uncertain, "{class:?}: {arrived} arrived");
            // Replies are not delivered to an inbox, and messages in a transport may be lost with
            // their receiver.
            let is_sure = class != Class::Bulk && !self.has_restarted;
            assert!(!is_sure || carried <= arrived, "{class:?}: {carried} carried, not {arrived}");
        }
    }
}

impl Coverage {
    fn add(&mut self, other: Self) {
        self.arrived.iter_mut().zip(other.arrived).for_each(|(ours, theirs)| *ours += theirs);
        self.silent += other.silent;
        self.cut += other.cut;
        self.uncertain += other.uncertain;
        self.replies += other.replies;
        self.in_doubt += other.in_doubt;
    }

    /// Fails if any event did not happen often enough.
    fn check(self) {
        eprintln!("{self:?}");
        let Self { arrived, silent, cut, uncertain, replies, in_doubt } = self;
        let counts = [silent, cut, uncertain, replies, in_doubt];
        assert!(arrived.iter().chain(&counts).all(|count| 5 <= *count), "{self:?}");
    }
}
