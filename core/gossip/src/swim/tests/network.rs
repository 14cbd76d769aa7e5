//! A network of state machines in virtual time. Each process has clocks and conns of its own.

use std::{cell::Cell, ops::Range, rc::Rc};

use rumormill_endpoint::Features;
use rumormill_primitives::sync::Mutex;

use super::*;
use crate::{
    broadcast::{topics::Delivery, tree::wire::is_tree_message},
    pack_features,
    signed::rumor::{Gap, Rumor},
};

/// Processes, and the network between them.
pub(super) struct World {
    pub(super) processes: Vec<TestProcess>,
    /// Messages by arrival: the indexes of sender and receiver, and the bytes.
    pub(super) in_flight: BTreeMap<(Duration, usize), (usize, usize, Bytes)>,
    pub(super) sent: usize,
    /// The microseconds that a message takes.
    latency: Range<u64>,
    /// The share of packets that is lost.
    pub(super) packet_loss: f64,
    /// The share of the messages of the tree that is lost.
    pub(super) tree_loss: f64,
    /// How many messages were sent to each node, whether or not they arrived.
    pub(super) sent_to: BTreeMap<u8, usize>,
    /// The same for each kind of message.
    pub(super) sent_kinds: BTreeMap<u8, usize>,
    pub(super) now: Duration,
    pub(super) rng: StdRng,
    config: Config,
    /// All records that were ever signed.
    pub(super) records: Vec<Record>,
}

pub(super) struct TestProcess {
    pub(super) swim: Swim<ClockSigner>,
    /// What its monotonic clock shows at the beginning of the run.
    clock: Duration,
    step: Rc<Cell<i64>>,
    host: u8,
    /// The host that it joins while it has no live member.
    pub(super) join: Option<u8>,
    state: ProcessState,
    /// Whether it neither sends nor receives.
    pub(super) is_cut_off: bool,
    /// Whether no message about rumors or topics reaches it.
    pub(super) is_deaf: bool,
    conns: Arc<Sessions>,
    /// The hosts that it has learned of.
    known_hosts: BTreeMap<NodeId, u8>,
    pub(super) events: Vec<Event>,
    pub(super) rumors: Vec<Rumor>,
    pub(super) gaps: Vec<Gap>,
    /// The numbers of topic messages, and those of gaps as errors.
    pub(super) topics: Vec<Result<u64, (u64, u64)>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    Running,
    Asleep,
    Ended,
}

/// The session of each connected node.
#[derive(Default)]
struct Sessions(Mutex<BTreeMap<NodeId, u64>>);

pub(super) struct ClockSigner {
    node: NodeId,
    /// The seconds by which the system clock is ahead of the monotonic one.
    step: Rc<Cell<i64>>,
}

pub(super) const SECOND: Duration = Duration::from_secs(1);
/// A gap of unknown size, among the topic messages of a process.
pub(super) const UNCERTAIN: Result<u64, (u64, u64)> = Err((0, 0));
const BEGIN: u64 = 1_800_000_000;

/// Kinds of messages. Those about rumors and topics begin with the digest.
pub(super) const GOSSIP: u8 = 5;
pub(super) const RUMOR_DIGEST: u8 = 13;
pub(super) const JOIN: u8 = 39;
pub(super) const FORWARD: u8 = 48;
pub(super) const BATCHES: u8 = 51;
pub(super) const SUMMARY: u8 = 60;

impl Signer for ClockSigner {
    fn node(&self) -> NodeId {
        self.node
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        TestSigner(self.node).sign(purpose, digest)
    }

    fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        TestSigner(self.node).verifies(node, purpose, digest, signature)
    }

    fn unix_seconds(&self, now: Time) -> u64 {
        now.seconds().saturating_add_signed(self.step.get())
    }
}

impl Conns for Sessions {
    fn live_session(&self, node: NodeId) -> Option<u64> {
        self.0.lock().get(&node).copied()
    }
}

impl TestProcess {
    pub(super) fn node(&self) -> NodeId {
        self.swim.node()
    }

    fn session(&self) -> u64 {
        self.swim.own().session
    }

    pub(super) fn is_running(&self) -> bool {
        self.state == ProcessState::Running
    }

    /// Whether it has reported that two processes run with one key.
    pub(super) fn reports_conflict(&self) -> bool {
        let is_conflict = |event: &Event| matches!(event, Event::NameConflict { holder, rival, .. } if holder == rival);
        self.events.iter().any(is_conflict)
    }

    /// Whether it lists the other process, and not just one with the same key, as alive.
    fn lists(&self, other: &Self) -> bool {
        self.swim.member(other.node()).is_some_and(|member| {
            member.status() == MemberStatus::Alive && member.record().session == other.session()
        })
    }
}

impl World {
    fn empty(config: Config, seed: u64) -> Self {
        Self {
            processes: Vec::new(),
            in_flight: BTreeMap::new(),
            sent: 0,
            latency: 500..5000,
            packet_loss: 0.0,
            tree_loss: 0.0,
            sent_to: BTreeMap::new(),
            sent_kinds: BTreeMap::new(),
            now: Duration::ZERO,
            rng: StdRng::seed_from_u64(seed),
            config,
            records: Vec::new(),
        }
    }

    /// Starts nodes with right clocks. All join the first one, and again whenever they are alone.
    pub(super) fn new(size: u8, config: Config, seed: u64) -> Self {
        let mut world = Self::empty(config, seed);
        for key in 0..size {
            world.start(key, key, 0, (0 < key).then_some(0));
        }
        world.pass(10 * SECOND);
        world.assert_agreement();
        world
    }

    /// Starts a node for each of the features, in epoch 1. Each contacts the first one, and only once.
    pub(super) fn with_features(
        features: &[Features],
        config: Config,
        latency_micros: u64,
    ) -> Self {
        let mut world =
            Self { latency: latency_micros..latency_micros + 1, ..Self::empty(config, 7) };
        for (at, features) in features.iter().enumerate() {
            world.join(at, 1, *features);
            world.pass(SECOND / 50);
        }
        world.pass(5 * SECOND);
        world.assert_agreement();
        world
    }

    /// Starts nodes whose messages take no time.
    pub(super) fn instant(size: usize, config: Config) -> Self {
        Self::with_features(&vec![Features::SUPPORTED; size], config, 0)
    }

    /// Starts a process whose clock is ahead by so many seconds. Returns its index.
    pub(super) fn start(&mut self, key: u8, host: u8, ahead: i64, join: Option<u8>) -> usize {
        let clock = Duration::from_secs(BEGIN.saturating_add_signed(ahead));
        let epoch = (clock + self.now).as_millis() as u64;
        let process = self.new_process(key, host, clock, epoch, Features::SUPPORTED);
        self.processes.push(TestProcess { join, ..process });
        self.processes.len() - 1
    }

    /// Starts the node whose key and host are this index, in place of an earlier process there.
    pub(super) fn start_at(&mut self, at: usize, epoch: u64, features: Features) {
        let process =
            self.new_process(at as u8, at as u8, Duration::from_secs(BEGIN), epoch, features);
        if at < self.processes.len() {
            self.stop(at, ProcessState::Ended);
            self.processes[at] = process;
        } else {
            self.processes.push(process);
        }
    }

    /// Like [`start_at`](Self::start_at). The node then contacts another one.
    pub(super) fn join(&mut self, at: usize, epoch: u64, features: Features) {
        self.start_at(at, epoch, features);
        if self.processes.len() > 1 {
            self.contact(at, usize::from(at == 0));
        }
    }

    pub(super) fn contact(&mut self, at: usize, other: usize) {
        self.connect(at, other);
        self.handle(at, Input::Contact(self.processes[other].node()));
    }

    fn new_process(
        &mut self,
        key: u8,
        host: u8,
        clock: Duration,
        epoch: u64,
        features: Features,
    ) -> TestProcess {
        let addresses = vec![vec![host].into(), pack_features(features)];
        let now = Time(clock + self.now);
        let (step, conns) = (Rc::<Cell<i64>>::default(), Arc::<Sessions>::default());
        let start = Start {
            cluster: "test".into(),
            session: self.rng.random(),
            epoch,
            profile: Profile { addresses, ..Profile::default() },
        };
        let signer = ClockSigner { node: node(key), step: step.clone() };
        let swim = Swim::new(self.config.clone(), signer, start, now, &mut self.rng).unwrap();
        let mut swim = swim.with_conns(conns.clone());
        assert_eq!(swim.broadcaster.poll_topics(), None);
        self.records.push(swim.own().clone());
        TestProcess {
            swim,
            clock,
            step,
            host,
            join: None,
            state: ProcessState::Running,
            is_cut_off: false,
            is_deaf: false,
            conns,
            known_hosts: BTreeMap::new(),
            events: Vec::new(),
            rumors: Vec::new(),
            gaps: Vec::new(),
            topics: Vec::new(),
        }
    }

    /// Ends a process and starts its node again.
    pub(super) fn restart(&mut self, at: usize, ahead: i64) -> usize {
        self.stop(at, ProcessState::Ended);
        let TestProcess { host, join, .. } = self.processes[at];
        self.start(self.processes[at].node().0[0], host, ahead, join)
    }

    pub(super) fn stop(&mut self, at: usize, state: ProcessState) {
        self.processes[at].state = state;
        let nodes: Vec<NodeId> = self.processes[at].conns.0.lock().keys().copied().collect();
        nodes.into_iter().for_each(|node| self.disconnect(at, node));
    }

    /// Lets a machine sleep: its monotonic clock stands still, and its system clock goes on.
    pub(super) fn sleep(&mut self, at: usize, time: Duration) {
        self.stop(at, ProcessState::Asleep);
        self.pass(time);
        let process = &mut self.processes[at];
        process.clock -= time;
        process.state = ProcessState::Running;
        self.set_clock(at, time.as_secs() as i64);
    }

    /// Sets a system clock, which a driver reports to the state machine.
    pub(super) fn set_clock(&mut self, at: usize, by: i64) {
        let step = &self.processes[at].step;
        step.set(step.get() + by);
        let now = self.time_of(at);
        self.processes[at].swim.clock_changed(now);
        self.take_outputs(at);
    }

    pub(super) fn time_of(&self, at: usize) -> Time {
        Time(self.processes[at].clock + self.now)
    }

    pub(super) fn handle(&mut self, at: usize, input: Input) {
        let now = self.time_of(at);
        self.processes[at].swim.handle(now, input, &mut self.rng);
        self.take_outputs(at);
    }

    /// Calls a method of the state machine of a process, and carries out its outputs.
    pub(super) fn call<T>(
        &mut self,
        at: usize,
        call: impl FnOnce(&mut Swim<ClockSigner>, Time) -> T,
    ) -> T {
        let now = self.time_of(at);
        let result = call(&mut self.processes[at].swim, now);
        self.take_outputs(at);
        result
    }

    /// Passes a message to a process, as if a node had sent it.
    pub(super) fn inject(&mut self, at: usize, from: NodeId, body: &Body, updates: &[Bytes]) {
        self.handle(at, Input::Received { from, bytes: message(body, updates) });
    }

    /// Passes records to a process, as updates of a member.
    pub(super) fn replay(&mut self, at: usize, from: NodeId, records: &[Record]) {
        for record in records {
            self.inject(at, from, &Body::Gossip, &[encode_record(record)]);
        }
    }

    fn take_outputs(&mut self, at: usize) {
        while let Some(output) = self.processes[at].swim.poll() {
            match output {
                Output::Send { to, via, bytes } => self.send(at, to, via, bytes),
                Output::Learn { node, addresses, .. } => {
                    self.processes[at].known_hosts.insert(node, addresses[0][0]);
                }
                Output::Forget(node) => {
                    self.disconnect(at, node);
                    self.processes[at].known_hosts.remove(&node);
                }
                Output::Event(event) => self.processes[at].events.push(event),
                Output::Rumor(rumor) => self.processes[at].rumors.push(rumor),
                Output::Gap(gap) => self.processes[at].gaps.push(gap),
                Output::Noted(_) | Output::Left(_) => (),
            }
        }
        let TestProcess { swim, topics, .. } = &mut self.processes[at];
        while let Some(delivery) = swim.broadcaster.poll_topics() {
            match delivery {
                Delivery::Batch { batch, after } => {
                    topics.extend((batch.id.first.max(after + 1)..=batch.last).map(Ok))
                }
                Delivery::Gap(gap, _) => topics.push(Err((gap.from, gap.to))),
                Delivery::Uncertain(..) => topics.push(UNCERTAIN),
                Delivery::Skipped => (),
            }
        }
        let swim = &self.processes[at].swim;
        if self.records.iter().rev().all(|record| record != swim.own()) {
            self.records.push(swim.own().clone());
        }
        if swim.is_over() {
            self.stop(at, ProcessState::Ended);
        }
    }

    pub(super) fn send(&mut self, from: usize, to: NodeId, via: Via, bytes: Bytes) {
        assert!(via != Via::Packet || bytes.len() <= 1200 - 128, "{}", bytes.len());
        if self.processes[from].is_cut_off {
            return;
        }
        *self.sent_to.entry(to.0[0]).or_default() += 1;
        *self.sent_kinds.entry(bytes[1]).or_default() += 1;
        let session = self.processes[from].conns.0.lock().get(&to).copied();
        let connected = session.and_then(|session| self.with_session(session));
        let known = self.processes[from].known_hosts.get(&to).copied();
        let target = connected.or_else(|| {
            let at = self.at_host(known?).filter(|at| self.processes[*at].node() == to)?;
            self.connect(from, at);
            Some(at)
        });
        if let Some(target) = target
            && !self.is_lost(target, via, &bytes)
        {
            let latency = Duration::from_micros(self.rng.random_range(self.latency.clone()));
            self.sent += 1;
            self.in_flight.insert((self.now + latency, self.sent), (from, target, bytes));
        }
    }

    fn is_lost(&mut self, to: usize, via: Via, bytes: &[u8]) -> bool {
        let receiver = &self.processes[to];
        let loss = if is_tree_message(bytes) {
            self.tree_loss
        } else if via == Via::Packet {
            self.packet_loss
        } else {
            0.0
        };
        receiver.is_cut_off || (loss > 0.0 && self.rng.random_bool(loss))
    }

    fn with_session(&self, session: u64) -> Option<usize> {
        self.processes.iter().position(|process| process.session() == session)
    }

    fn at_host(&self, host: u8) -> Option<usize> {
        self.processes.iter().position(|process| process.is_running() && process.host == host)
    }

    /// Connects two processes. Each has only one conn for each key, and closes the one before.
    pub(super) fn connect(&mut self, one: usize, other: usize) {
        for (at, to) in [(one, other), (other, one)] {
            self.disconnect(at, self.processes[to].node());
        }
        for (at, to) in [(one, other), (other, one)] {
            let to = &self.processes[to];
            self.processes[at].conns.0.lock().insert(to.node(), to.session());
        }
    }

    fn disconnect(&mut self, at: usize, node: NodeId) {
        let session = self.processes[at].conns.0.lock().remove(&node);
        if let Some(other) = session.and_then(|session| self.with_session(session)) {
            self.processes[other].conns.0.lock().remove(&self.processes[at].node());
        }
    }

    /// Dials the host to join from each process that has no live member.
    fn join_all(&mut self) {
        for at in 0..self.processes.len() {
            let process = &self.processes[at];
            let is_alone = process.is_running() && process.swim.live() == 0;
            let contact = process.join.filter(|_| is_alone).and_then(|host| self.at_host(host));
            if let Some(contact) = contact
                && self.processes[contact].node() != process.node()
            {
                self.contact(at, contact);
            }
        }
    }

    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        let mut next_join = self.now;
        while self.now < end {
            if next_join <= self.now {
                next_join = self.now + SECOND;
                self.join_all();
            }
            let until = next_join.min(end);
            let wake = self.next_wake().filter(|(due, _)| *due <= until);
            let arrival = self.in_flight.first_key_value().map(|((due, _), _)| *due);
            match (arrival.filter(|due| *due <= until), wake) {
                (Some(arrival), wake) if wake.is_none_or(|(due, _)| arrival <= due) => {
                    self.now = arrival;
                    self.deliver_next();
                }
                (_, Some((due, at))) => {
                    self.now = due;
                    let now = self.time_of(at);
                    self.processes[at].swim.wake(now, &mut self.rng);
                    self.take_outputs(at);
                }
                _ => self.now = until,
            }
        }
    }

    fn next_wake(&self) -> Option<(Duration, usize)> {
        let running = self.processes.iter().enumerate().filter(|(_, process)| process.is_running());
        let due = running.filter_map(|(at, process)| {
            let due = process.swim.deadline()?.0.saturating_sub(process.clock);
            Some((due.max(self.now), at))
        });
        due.min()
    }

    /// Delivers messages until there are none. No time passes.
    pub(super) fn deliver_all(&mut self) {
        while !self.in_flight.is_empty() {
            self.deliver_next();
        }
    }

    pub(super) fn deliver_next(&mut self) {
        let Some((_, (from, to, bytes))) = self.in_flight.pop_first() else { return };
        let (sender, receiver) = (&self.processes[from], &self.processes[to]);
        let is_open = receiver.conns.0.lock().get(&sender.node()) == Some(&sender.session());
        let is_ignored = receiver.is_deaf && bytes[1] >= RUMOR_DIGEST;
        if receiver.is_running() && is_open && !is_ignored {
            self.handle(to, Input::Received { from: sender.node(), bytes });
        }
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &TestProcess> {
        self.processes.iter().filter(|process| process.is_running())
    }

    pub(super) fn running_with(&self, key: u8) -> Vec<usize> {
        let of_key = |at: &usize| {
            self.processes[*at].is_running() && self.processes[*at].node() == node(key)
        };
        (0..self.processes.len()).filter(of_key).collect()
    }

    /// Asserts that all running processes list each other.
    pub(super) fn assert_agreement(&self) {
        for one in self.running() {
            for other in self.running().filter(|other| other.node() != one.node()) {
                assert!(
                    one.lists(other),
                    "{:?} lists {:?}, but its record is {:?}",
                    one.node(),
                    other.node(),
                    other.swim.own()
                );
            }
        }
    }

    /// Asserts that all agree now and each second of the next minutes, and that none of them fails.
    pub(super) fn assert_stable(&mut self) {
        self.assert_agreement();
        self.processes.iter_mut().for_each(|process| process.events.clear());
        for _ in 0..180 {
            self.pass(SECOND);
            self.assert_agreement();
        }
        for process in self.running() {
            let is_trouble = |event: &&Event| !matches!(event, Event::Updated(_));
            assert_eq!(process.events.iter().find(is_trouble), None);
        }
    }
}
