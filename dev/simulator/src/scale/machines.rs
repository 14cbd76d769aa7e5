//! A large cluster of state machines, on a network without faults.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::Features;
use rumormill_gossip::{
    Config, Event, Input, Output, Profile, Start, Swim, TestSigner, Time, pack, pack_features,
};
use rumormill_transport_api::{Addr, NodeId};

use crate::scale::{Cost, HEADERS, LATENCY, Meter, SECOND, SETTLE_TIME, START_TIMEOUT, rest_time};

/// State machines with the `lan` preset, whose signatures are hashes.
pub struct MachineCluster {
    size: usize,
    now: Time,
    rng: StdRng,
    /// Each machine with its deadline; `None` once it has crashed.
    machines: Vec<Option<(Swim<TestSigner>, Time)>>,
    indexes: HashMap<NodeId, usize>,
    deadlines: BTreeSet<(Time, usize)>,
    in_flight: VecDeque<(Time, usize, Input)>,
    bytes: u64,
    false_failures: u64,
}

/// What encryption adds to a message in a frame of its own.
const FRAME_OVERHEAD: usize = 48;

impl MachineCluster {
    /// Starts `size` machines at once, which join the first. Returns them with the time until all see
    /// all, to a tenth of a second; `None` if they do not within two minutes.
    pub fn start(size: usize, seed: u64) -> Option<(Self, Duration)> {
        let began = Time(Duration::from_secs(1_800_000_000));
        let mut cluster = Self {
            size,
            now: began,
            rng: StdRng::seed_from_u64(seed),
            machines: Vec::new(),
            indexes: HashMap::new(),
            deadlines: BTreeSet::new(),
            in_flight: VecDeque::new(),
            bytes: 0,
            false_failures: 0,
        };
        (0..size).for_each(|_| _ = cluster.add());
        while !cluster.is_converged() {
            let elapsed = cluster.now.since(began);
            if elapsed >= START_TIMEOUT {
                return None;
            }
            // A join repeats its request each second.
            for at in (1..size).filter(|_| elapsed.subsec_nanos() == 0) {
                if cluster.machines[at].as_ref().is_some_and(|(swim, _)| swim.live() == 0) {
                    cluster.call(at, Some(Input::Contact(id(0))));
                }
            }
            cluster.run(SECOND / 10);
        }
        let took = cluster.now.since(began);
        Some((cluster, took))
    }

    /// Lets the cluster come to rest, and measures it.
    pub fn rest(&mut self) -> Cost {
        self.run(SETTLE_TIME);
        let (before, time) = (Meter::read(self.bytes), rest_time(self.size));
        self.run(time);
        Meter::read(self.bytes).cost_since(before, self.size, time)
    }

    /// Lets a member crash and a new one join in each of so many seconds, and measures that.
    pub fn churn(&mut self, seconds: u32) -> Cost {
        let before = Meter::read(self.bytes);
        for _ in 0..seconds {
            let victim = self.random_running();
            if let Some((_, deadline)) = self.machines[victim].take() {
                self.deadlines.remove(&(deadline, victim));
            }
            let (seed, joiner) = (self.random_running(), self.add());
            self.call(joiner, Some(Input::Contact(id(seed))));
            self.run(SECOND);
        }
        Meter::read(self.bytes).cost_since(before, self.size, SECOND * seconds)
    }

    /// Runs until all machines agree, and returns how long that took, to a second; `None` after `timeout`.
    pub fn converge(&mut self, timeout: Duration) -> Option<Duration> {
        let began = self.now;
        while !self.is_converged() {
            if self.now.since(began) >= timeout {
                return None;
            }
            self.run(SECOND);
        }
        Some(self.now.since(began))
    }

    /// Whether each running machine has as many live members as others run.
    pub fn is_converged(&self) -> bool {
        self.machines.iter().flatten().all(|(swim, _)| swim.live() + 1 == self.size)
    }

    /// Returns how often a running member was reported failed.
    pub fn false_failures(&self) -> u64 {
        self.false_failures
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let timer = self.deadlines.first().copied().filter(|(due, _)| *due <= end);
            let until = timer.map_or(end, |(due, _)| due);
            if self.in_flight.front().is_some_and(|(arrives, ..)| *arrives <= until)
                && let Some((arrives, to, input)) = self.in_flight.pop_front()
            {
                self.now = arrives;
                self.call(to, Some(input));
                continue;
            }
            self.now = self.now.max(until);
            let Some((_, at)) = timer else { return };
            self.call(at, None);
        }
    }

    fn add(&mut self) -> usize {
        let at = self.machines.len();
        let addr = |scheme| Addr::new(scheme, &format!("10.0.{}.{}:7946", at >> 8, at & 255)).ok();
        let addrs = ["udp", "tcp"].into_iter().filter_map(|scheme| pack(&addr(scheme)?));
        let addresses = addrs.chain([pack_features(Features::SUPPORTED)]).collect();
        let profile =
            Profile { name: format!("node-{at}").into(), addresses, ..Profile::default() };
        let (session, epoch) = (self.rng.random(), self.now.0.as_millis() as u64);
        let start = Start { cluster: "scale".into(), session, epoch, profile };
        let swim = Swim::new(Config::lan(), TestSigner(id(at)), start, self.now, &mut self.rng);
        let mut swim = swim.expect("invariant: the profile is short");
        swim.set_degradation(true, self.now);
        self.machines.push(Some((swim, self.now)));
        self.indexes.insert(id(at), at);
        self.call(at, None);
        at
    }

    fn random_running(&mut self) -> usize {
        loop {
            let at = self.rng.random_range(0..self.machines.len());
            if self.machines[at].is_some() {
                return at;
            }
        }
    }

    /// Passes an input to a machine, or wakes it, and handles its outputs.
    fn call(&mut self, at: usize, input: Option<Input>) {
        let Some((swim, deadline)) = &mut self.machines[at] else { return };
        match input {
            Some(input) => swim.handle(self.now, input, &mut self.rng),
            None => swim.wake(self.now, &mut self.rng),
        }
        self.deadlines.remove(&(*deadline, at));
        *deadline = swim.deadline().expect("invariant: no machine leaves");
        self.deadlines.insert((*deadline, at));
        let (from, mut failed) = (swim.node(), Vec::new());
        while let Some(output) = swim.poll() {
            match output {
                Output::Send { to, bytes, .. } => {
                    self.bytes += (HEADERS + FRAME_OVERHEAD + bytes.len()) as u64;
                    let input = Input::Received { from, bytes };
                    self.in_flight.push_back((self.now + LATENCY, self.indexes[&to], input));
                }
                Output::Event(Event::Failed { node, .. }) => failed.push(self.indexes[&node]),
                _ => (),
            }
        }
        let is_running = |at: &usize| self.machines[*at].is_some();
        self.false_failures += failed.into_iter().filter(is_running).count() as u64;
    }
}

fn id(at: usize) -> NodeId {
    NodeId(*blake3::hash(&(at as u64).to_be_bytes()).as_bytes())
}
