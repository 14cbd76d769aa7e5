//! The hosts of a network and their virtual time.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    time::Duration,
};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::Features;
use rumormill_gossip::{
    Config, Entry, Event, Input, Profile, RumorId, Signer, Start, Swim, Time, Version,
    pack_features,
};

use crate::{
    Counts,
    network::{
        clock::HostClock,
        host::Host,
        host_signer::HostSigner,
        in_flight::InFlightMessage,
        invariants::{InvariantChecker, InvariantViolation, Observation, Tamper},
        keys::{SignerKind, id},
        link::{Link, PartitionKind},
        traffic::Traffic,
    },
};

/// Hosts and the network between them.
pub struct Net {
    /// The time of all hosts.
    pub now: Time,
    /// The source of all randomness.
    pub rng: StdRng,
    /// The configuration of new cores.
    pub config: Config,
    /// The properties of all links.
    pub link: Link,
    /// The probability that a message for a stream is lost, as where hosts have only datagrams.
    pub stream_loss: f64,
    /// What passes between the sides of a partition.
    pub partition_kind: PartitionKind,
    /// All hosts, also those that have ended.
    pub hosts: Vec<Host>,
    /// The events that hosts reported, in order of time.
    pub log: Vec<LoggedEvent>,
    /// The messages that hosts sent.
    pub traffic: Traffic,
    /// The faults that took effect.
    pub coverage: Counts,
    /// The number of messages that reached no host, for whatever reason.
    pub undelivered: u64,
    /// The number of wakes of all cores.
    pub wakes: u64,
    /// Messages that were sent, with their senders, for replays. Their number and length are
    /// bounded.
    pub captured: Vec<(usize, Bytes)>,
    /// Whether the faults ended so long ago that no running host may be suspected.
    pub is_calm: bool,
    /// Changes or drops observations before they are checked. While it is set, violations are
    /// collected and do not panic.
    pub tamper: Option<Tamper>,
    /// The violations that were collected.
    pub violations: Vec<InvariantViolation>,
    /// All records that hosts signed of themselves, for replays. Their number is bounded.
    pub(super) records: BTreeMap<(usize, Version), Bytes>,
    pub(super) fault_kinds: FaultKinds,
    /// When hosts looked for others at their addresses to join.
    pub(super) looked_at: Time,
    /// The epochs of all starts.
    epochs: BTreeSet<(usize, u64)>,
    seed: u64,
    signer_kind: SignerKind,
    invariants: InvariantChecker,
    pub(super) deadlines: BTreeSet<(Time, usize)>,
    pub(super) in_flight: BinaryHeap<Reverse<InFlightMessage>>,
    /// When the slow uplinks carry their next bytes.
    pub(super) uplinks_due: Option<Time>,
    pub(super) sends: u64,
    /// The depth of the messages that are sent now: 0, unless a core handles one that has just arrived.
    pub(super) depth: usize,
    /// The highest number of a packet that arrived between two hosts. Only kept while packets are
    /// reordered.
    pub(super) latest: BTreeMap<(usize, usize), u64>,
}

/// An event that a host has reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedEvent {
    /// The time of the report.
    pub time: Time,
    /// The host that reported it.
    pub host: usize,
    /// The event.
    pub event: Event,
}

/// One second.
pub const SECOND: Duration = Duration::from_secs(1);
const START_SECONDS: u64 = 1_800_000_000;
/// The maximum number of violations that are collected.
const MAX_VIOLATIONS: usize = 1000;

/// The kinds of random faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKinds {
    /// Those of the network and of processes. The first two hosts stay.
    Network,
    /// Those as well, also of the first hosts; those of clocks, machines that sleep or are busy, and
    /// replays of old records.
    All,
    /// Those of `Network`, with broadcasts, slow uplinks and starved hosts. The cluster grows and shrinks
    /// across a size at which rules change.
    Load,
}

impl Net {
    /// Creates hosts that do not know each other.
    #[must_use]
    pub fn new(seed: u64, size: usize, config: Config) -> Self {
        Self::with_signer(seed, size, config, SignerKind::Test)
    }

    /// Creates hosts that do not know each other, with this kind of signer.
    #[must_use]
    pub fn with_signer(seed: u64, size: usize, config: Config, signer_kind: SignerKind) -> Self {
        let mut net = Self {
            now: Time(Duration::from_secs(START_SECONDS)),
            rng: StdRng::seed_from_u64(seed),
            config,
            link: Link::default(),
            stream_loss: 0.0,
            partition_kind: PartitionKind::Full,
            hosts: Vec::new(),
            log: Vec::new(),
            traffic: Traffic::default(),
            coverage: Counts::default(),
            undelivered: 0,
            wakes: 0,
            captured: Vec::new(),
            is_calm: false,
            tamper: None,
            violations: Vec::new(),
            records: BTreeMap::new(),
            fault_kinds: FaultKinds::Network,
            looked_at: Time::default(),
            epochs: BTreeSet::new(),
            seed,
            signer_kind,
            invariants: InvariantChecker::default(),
            deadlines: BTreeSet::new(),
            in_flight: BinaryHeap::new(),
            uplinks_due: None,
            sends: 0,
            depth: 0,
            latest: BTreeMap::new(),
        };
        (0..size).for_each(|_| _ = net.add());
        net
    }

    /// Creates a cluster in which all members know each other, with an empty log.
    ///
    /// # Panics
    /// If they do not know each other after ten seconds.
    #[must_use]
    pub fn settled(seed: u64, size: usize, config: Config) -> Self {
        let mut net = Self::new(seed, size, config);
        for at in (1..size).chain(1..size) {
            net.join(at, 0);
            net.run(Duration::from_millis(10));
        }
        net.run(10 * SECOND);
        assert!(net.is_converged(), "seed {seed}: {size} do not know each other");
        net.log.clear();
        net
    }

    /// Adds a host and returns its index.
    pub fn add(&mut self) -> usize {
        let at = self.hosts.len();
        let host = self.new_host(at, HostClock::new(self.now));
        self.hosts.push(host);
        self.drain(at);
        at
    }

    fn new_host(&mut self, at: usize, clock: HostClock) -> Host {
        let time = clock.monotonic(self.now);
        let mut epoch = time.0.as_millis() as u64;
        // No clock is set so exactly that a node starts twice in one millisecond.
        while !self.epochs.insert((at, epoch)) {
            epoch += 1;
        }
        let addresses = vec![pack_features(Features::SUPPORTED)];
        let profile =
            Profile { name: format!("node-{at}").into(), addresses, ..Profile::default() };
        let session = self.rng.random();
        let start = Start { cluster: "test".into(), session, epoch, profile };
        let signer = self.signer_kind.signer(at);
        let signer = HostSigner { signer, system_ahead: clock.system_ahead() };
        let signer: Box<dyn Signer> = Box::new(signer);
        let swim = Swim::new(self.config.clone(), signer, start, time, &mut self.rng);
        Host::new(swim.expect("invariant: the name is short"), clock)
    }

    /// Starts a host again, whether its process has ended or not. It keeps only its key and its machine.
    pub fn restart(&mut self, at: usize) {
        self.hosts[at].is_up = false;
        self.reschedule(at);
        self.disconnect(at);
        let Host { partition, share, .. } = self.hosts[at];
        let clock = self.hosts[at].clock.restarted(self.now);
        self.hosts[at] = Host { partition, share, ..self.new_host(at, clock) };
        self.invariants.restart(at);
        self.coverage.add("restarted", 1);
        self.drain(at);
    }

    /// Ends a host without a leave.
    pub fn crash(&mut self, at: usize) {
        self.hosts[at].is_up = false;
        self.disconnect(at);
        self.coverage.add("crashed", 1);
        self.reschedule(at);
    }

    /// Pauses a host. Messages to it wait, up to the size of a socket's queue.
    pub fn pause(&mut self, at: usize) {
        self.hosts[at].paused = Some(Vec::new());
        self.reschedule(at);
    }

    /// Lets a paused host run again. Timers fire before waiting packets are read, as in a real
    /// process.
    pub fn resume(&mut self, at: usize) {
        let waiting = self.hosts[at].paused.take().unwrap_or_default();
        self.coverage.add("queued", waiting.len() as u64);
        self.wake_machine(at);
        let time = self.call_time(at);
        self.hosts[at].swim.wake(time, &mut self.rng);
        self.drain(at);
        for (from, bytes) in waiting {
            if self.is_acked(from, at) {
                self.hosts[from].conns.with(at, |conn| conn.unacked_since = None);
            }
            self.receive(at, from, bytes);
        }
    }

    /// Lets a host contact another one, to join its cluster.
    pub fn join(&mut self, at: usize, by: usize) {
        self.input(at, Input::Contact(id(by)));
    }

    /// Passes an input to a core.
    pub fn input(&mut self, at: usize, input: Input) {
        self.hosts[at].is_leaving |= matches!(input, Input::Leave(_));
        let time = self.call_time(at);
        self.hosts[at].swim.handle(time, input, &mut self.rng);
        self.drain(at);
    }

    /// Broadcasts a rumor from a host; `None` if the host is over its limit.
    pub fn broadcast(&mut self, at: usize, bytes: Vec<u8>) -> Option<RumorId> {
        let time = self.call_time(at);
        let id = self.hosts[at].swim.broadcast(time, bytes.into()).ok();
        self.drain(at);
        id
    }

    /// Publishes a topic message from a host, unless that has left.
    pub fn publish(&mut self, at: usize, bytes: Vec<u8>) {
        let time = self.call_time(at);
        self.hosts[at].swim.publish(time, [Entry::new("topic".into(), bytes.into())]).ok();
        self.drain(at);
    }

    /// Lets all present hosts find out whether they are degraded, as whole nodes do.
    pub fn enable_degradation(&mut self) {
        for at in 0..self.hosts.len() {
            let time = self.call_time(at);
            self.hosts[at].swim.set_degradation(true, time);
            self.drain(at);
        }
    }

    /// Puts a host into a zone.
    pub fn set_zone(&mut self, at: usize, zone: &str) {
        let time = self.call_time(at);
        self.hosts[at].swim.set_zone(time, Some(zone));
        self.drain(at);
    }

    /// When the last of the other running hosts received a rumor; `None` if one has not.
    #[must_use]
    pub fn reached_all(&self, id: RumorId) -> Option<Time> {
        let running = self.hosts.iter().filter(|host| host.is_running());
        let mut others = running.filter(|host| host.swim.node() != id.origin);
        others.try_fold(Time::default(), |last, host| Some(last.max(*host.rumors.get(&id)?)))
    }

    /// Delivers a message to a host.
    pub fn receive(&mut self, at: usize, from: usize, bytes: Bytes) {
        self.input(at, Input::Received { from: id(from), bytes });
    }

    /// Advances the time.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until `is_done`, and returns how long that took, to a hundredth of a second; `None`
    /// after `timeout`.
    pub fn run_until(
        &mut self,
        timeout: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Option<Duration> {
        let start = self.now;
        while !is_done(self) {
            if timeout <= self.now.since(start) {
                return None;
            }
            self.run(Duration::from_millis(10));
        }
        Some(self.now.since(start))
    }

    /// Runs until hosts have reported `times` matching events, and returns how long that took;
    /// `None` after `timeout`.
    pub fn run_until_event(
        &mut self,
        timeout: Duration,
        mut times: usize,
        is_match: impl Fn(&LoggedEvent) -> bool,
    ) -> Option<Duration> {
        let (start, mut checked) = (self.now, self.log.len());
        while 0 < times {
            if !self.step(start + timeout) {
                self.now = start + timeout;
                return None;
            }
            times = times.saturating_sub(
                self.log[checked..].iter().filter(|logged| is_match(logged)).count(),
            );
            checked = self.log.len();
        }
        Some(self.now.since(start))
    }

    /// Whether each host that is up lists exactly the others that are up as live members.
    #[must_use]
    pub fn is_converged(&self) -> bool {
        let up: Vec<&Host> = self.hosts.iter().filter(|host| host.is_up).collect();
        up.iter().all(|host| host.swim.live() + 1 == up.len())
            && up.iter().all(|host| {
                let node = |other: &&Host| other.swim.node();
                let others = up.iter().map(node).filter(|node| *node != host.swim.node());
                others.into_iter().all(|node| host.has_live_member(node))
            })
    }

    /// Whether no other host that is up lists this one as a live member.
    #[must_use]
    pub fn is_gone(&self, at: usize) -> bool {
        let others = self.hosts.iter().enumerate().filter(|(other, _)| *other != at);
        others.filter(|(_, host)| host.is_up).all(|(_, host)| !host.has_live_member(id(at)))
    }

    /// Returns the number of matching events in the log.
    pub fn count(&self, is_match: impl Fn(&Event) -> bool) -> usize {
        self.log.iter().filter(|logged| is_match(&logged.event)).count()
    }

    /// Shows an observation to the checker.
    ///
    /// # Panics
    /// If it violates an invariant, unless `tamper` is set.
    pub fn see(&mut self, observation: Observation) {
        let shown = match &mut self.tamper {
            Some(tamper) => tamper(observation),
            None => Some(observation),
        };
        let Some(Err(violation)) = shown.map(|observation| self.invariants.check(observation))
        else {
            return;
        };
        let time = self.now.since(Time(Duration::from_secs(START_SECONDS)));
        assert!(self.tamper.is_some(), "seed {}, after {time:?}: {violation:?}", self.seed);
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(violation);
        }
    }
}
