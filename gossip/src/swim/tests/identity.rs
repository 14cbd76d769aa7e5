//! Tests of restarts and wrong clocks. Each process has clocks and conns of its
//! own.

mod key_conflicts;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use super::*;
use crate::signed::rumor::Rumor;

/// Processes, and the network between them.
struct World {
    processes: Vec<TestProcess>,
    /// Messages by arrival: the indexes of sender and receiver, and the bytes.
    in_flight: BTreeMap<(Duration, usize), (usize, usize, Bytes)>,
    sent: usize,
    now: Duration,
    rng: StdRng,
    config: Config,
    /// All records that were ever signed.
    records: Vec<Record>,
}

struct TestProcess {
    swim: Swim<ClockSigner>,
    /// What its monotonic clock shows at the beginning of the run.
    clock: Duration,
    step: Rc<Cell<i64>>,
    host: u8,
    /// The host that it joins while it has no live member.
    join: Option<u8>,
    state: ProcessState,
    conns: Conns,
    /// The hosts that it has learned of.
    known_hosts: BTreeMap<NodeId, u8>,
    events: Vec<Event>,
    rumors: Vec<Rumor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProcessState {
    Running,
    Asleep,
    Ended,
}

/// The session of each connected node.
type Conns = Rc<RefCell<BTreeMap<NodeId, u64>>>;

struct ClockSigner {
    node: NodeId,
    /// The seconds by which the system clock is ahead of the monotonic one.
    step: Rc<Cell<i64>>,
    conns: Conns,
}

const SECOND: Duration = Duration::from_secs(1);
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const BEGIN: u64 = 1_800_000_000;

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

    fn live_session(&self, node: NodeId) -> Option<u64> {
        self.conns.borrow().get(&node).copied()
    }
}

impl TestProcess {
    fn node(&self) -> NodeId {
        self.swim.node()
    }

    fn session(&self) -> u64 {
        self.swim.own().session
    }

    fn is_running(&self) -> bool {
        self.state == ProcessState::Running
    }

    /// Whether it has reported that two processes run with one key.
    fn reports_conflict(&self) -> bool {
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
    /// Starts nodes with right clocks. All join the first one.
    fn new(size: u8, config: Config, seed: u64) -> Self {
        let mut world = Self {
            processes: Vec::new(),
            in_flight: BTreeMap::new(),
            sent: 0,
            now: Duration::ZERO,
            rng: StdRng::seed_from_u64(seed),
            config,
            records: Vec::new(),
        };
        for key in 0..size {
            world.start(key, key, 0, (0 < key).then_some(0));
        }
        world.pass(10 * SECOND);
        world.assert_agreement();
        world
    }

    /// Starts a process whose clock is ahead by so many seconds. Returns its index.
    fn start(&mut self, key: u8, host: u8, ahead: i64, join: Option<u8>) -> usize {
        let clock = Duration::from_secs(BEGIN.saturating_add_signed(ahead));
        let now = Time(clock + self.now);
        let (step, conns) = (Rc::<Cell<i64>>::default(), Conns::default());
        let start = Start {
            cluster: "test".into(),
            session: self.rng.random(),
            epoch: now.0.as_millis() as u64,
            profile: Profile { addresses: vec![vec![host].into()], ..Profile::default() },
        };
        let signer = ClockSigner { node: node(key), step: step.clone(), conns: conns.clone() };
        let swim = Swim::new(self.config.clone(), signer, start, now, &mut self.rng).unwrap();
        self.records.push(swim.own().clone());
        self.processes.push(TestProcess {
            swim,
            clock,
            step,
            host,
            join,
            state: ProcessState::Running,
            conns,
            known_hosts: BTreeMap::new(),
            events: Vec::new(),
            rumors: Vec::new(),
        });
        self.processes.len() - 1
    }

    /// Ends a process and starts its node again.
    fn restart(&mut self, at: usize, ahead: i64) -> usize {
        self.stop(at, ProcessState::Ended);
        let TestProcess { host, join, .. } = self.processes[at];
        self.start(self.processes[at].node().0[0], host, ahead, join)
    }

    fn stop(&mut self, at: usize, state: ProcessState) {
        self.processes[at].state = state;
        let nodes: Vec<NodeId> = self.processes[at].conns.borrow().keys().copied().collect();
        nodes.into_iter().for_each(|node| self.disconnect(at, node));
    }

    /// Lets a machine sleep: its monotonic clock stands still, and its system clock goes on.
    fn sleep(&mut self, at: usize, time: Duration) {
        self.stop(at, ProcessState::Asleep);
        self.pass(time);
        let process = &mut self.processes[at];
        process.clock -= time;
        process.state = ProcessState::Running;
        self.set_clock(at, time.as_secs() as i64);
    }

    /// Sets a system clock, which a driver reports to the state machine.
    fn set_clock(&mut self, at: usize, by: i64) {
        let step = &self.processes[at].step;
        step.set(step.get() + by);
        let now = self.time_of(at);
        self.processes[at].swim.clock_changed(now);
        self.take_outputs(at);
    }

    fn time_of(&self, at: usize) -> Time {
        Time(self.processes[at].clock + self.now)
    }

    fn handle(&mut self, at: usize, input: Input) {
        let now = self.time_of(at);
        self.processes[at].swim.handle(now, input, &mut self.rng);
        self.take_outputs(at);
    }

    /// Passes records to a process, as updates of a member.
    fn replay(&mut self, at: usize, from: NodeId, records: &[Record]) {
        for record in records {
            let mut bytes = encode_body(&Body::Gossip);
            bytes.extend_from_slice(&encode_record(record));
            self.handle(at, Input::Received { from, bytes: bytes.freeze() });
        }
    }

    fn take_outputs(&mut self, at: usize) {
        while let Some(output) = self.processes[at].swim.poll() {
            match output {
                Output::Send { to, bytes, .. } => self.send(at, to, bytes),
                Output::Learn { node, addresses, .. } => {
                    self.processes[at].known_hosts.insert(node, addresses[0][0]);
                }
                Output::Forget(node) => {
                    self.disconnect(at, node);
                    self.processes[at].known_hosts.remove(&node);
                }
                Output::Event(event) => self.processes[at].events.push(event),
                Output::Rumor(rumor) => self.processes[at].rumors.push(rumor),
                Output::Noted(_) | Output::Gap(_) | Output::Left(_) => (),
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

    fn send(&mut self, from: usize, to: NodeId, bytes: Bytes) {
        let session = self.processes[from].conns.borrow().get(&to).copied();
        let connected = session.and_then(|session| self.with_session(session));
        let known = self.processes[from].known_hosts.get(&to).copied();
        let target = connected.or_else(|| {
            let at = self.at_host(known?).filter(|at| self.processes[*at].node() == to)?;
            self.connect(from, at);
            Some(at)
        });
        if let Some(target) = target {
            let latency = Duration::from_micros(self.rng.random_range(500..5000));
            self.sent += 1;
            self.in_flight.insert((self.now + latency, self.sent), (from, target, bytes));
        }
    }

    fn with_session(&self, session: u64) -> Option<usize> {
        self.processes.iter().position(|process| process.session() == session)
    }

    fn at_host(&self, host: u8) -> Option<usize> {
        self.processes.iter().position(|process| process.is_running() && process.host == host)
    }

    /// Connects two processes. Each has only one conn for each key, and closes the one before.
    fn connect(&mut self, one: usize, other: usize) {
        for (at, to) in [(one, other), (other, one)] {
            self.disconnect(at, self.processes[to].node());
        }
        for (at, to) in [(one, other), (other, one)] {
            let to = &self.processes[to];
            self.processes[at].conns.borrow_mut().insert(to.node(), to.session());
        }
    }

    fn disconnect(&mut self, at: usize, node: NodeId) {
        let session = self.processes[at].conns.borrow_mut().remove(&node);
        if let Some(other) = session.and_then(|session| self.with_session(session)) {
            self.processes[other].conns.borrow_mut().remove(&self.processes[at].node());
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
                self.connect(at, contact);
                self.handle(at, Input::Contact(self.processes[contact].node()));
            }
        }
    }

    fn pass(&mut self, time: Duration) {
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

    fn deliver_next(&mut self) {
        let Some((_, (from, to, bytes))) = self.in_flight.pop_first() else { return };
        let (sender, receiver) = (&self.processes[from], &self.processes[to]);
        let is_open = receiver.conns.borrow().get(&sender.node()) == Some(&sender.session());
        if receiver.is_running() && is_open {
            self.handle(to, Input::Received { from: sender.node(), bytes });
        }
    }

    fn running(&self) -> impl Iterator<Item = &TestProcess> {
        self.processes.iter().filter(|process| process.is_running())
    }

    fn running_with(&self, key: u8) -> Vec<usize> {
        let of_key = |at: &usize| {
            self.processes[*at].is_running() && self.processes[*at].node() == node(key)
        };
        (0..self.processes.len()).filter(of_key).collect()
    }

    /// Asserts that all running processes list each other.
    fn assert_agreement(&self) {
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
    fn assert_stable(&mut self) {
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

#[test]
fn a_node_whose_clock_was_set_back_is_a_member_again_after_a_restart() {
    for (first, second) in
        [(0, -3), (0, -10), (0, -2 * HOUR), (10, 0), (5 * HOUR, 0), (20 * HOUR, -HOUR)]
    {
        let mut world = World::new(4, Config::lan(), 1);
        let at = world.start(7, 7, first, Some(0));
        world.pass(20 * SECOND);
        world.assert_agreement();
        let at = world.restart(at, second);
        world.pass(5 * SECOND);
        assert!(world.processes[at].is_running(), "{first} {second}");
        assert!(!world.processes.iter().any(TestProcess::reports_conflict), "{first} {second}");
        world.assert_stable();
    }
}

#[test]
fn a_node_whose_clock_was_set_back_returns_after_it_was_declared_failed() {
    let mut world = World::new(4, Config::lan(), 1);
    world.stop(3, ProcessState::Ended);
    world.pass(60 * SECOND);
    assert!(world.processes[0].events.iter().any(|event| matches!(event, Event::Failed { .. })));
    world.restart(3, -2 * HOUR);
    world.pass(5 * SECOND);
    world.assert_stable();
}

#[test]
fn a_node_that_all_others_forgot_while_it_slept_returns() {
    let config = Config {
        probe_interval: 30 * SECOND,
        probe_timeout: 10 * SECOND,
        exchange_interval: Some(600 * SECOND),
        heal_interval: Some(60 * SECOND),
        ..Config::lan()
    };
    let mut world = World::new(4, config, 1);
    world.sleep(3, 25 * 3600 * SECOND);
    for other in 0..3 {
        assert!(world.processes[other].swim.member(node(3)).is_none(), "it was forgotten");
    }
    world.pass(180 * SECOND);
    world.assert_agreement();
    world.pass(3600 * SECOND);
    world.assert_agreement();
}

#[test]
fn a_node_whose_clock_is_off_by_days_is_accepted_once_it_has_authenticated_itself() {
    for ahead in [-3 * DAY, 3 * DAY] {
        let mut world = World::new(4, Config::lan(), 1);
        let at = world.start(7, 7, ahead, Some(0));
        world.pass(10 * SECOND);
        world.assert_stable();

        // Without a conn its record may be a replay.
        let (node, record) = (world.processes[at].node(), world.processes[at].swim.own().clone());
        world.stop(at, ProcessState::Ended);
        let newcomer = world.start(8, 8, 0, None);
        world.replay(newcomer, self::node(0), &[record]);
        assert!(world.processes[newcomer].swim.member(node).is_none());
    }
}

#[test]
fn a_clock_that_is_set_while_a_node_runs_changes_nothing_for_the_others() {
    let mut world = World::new(4, Config::lan(), 1);
    for by in [-2 * HOUR, 5 * DAY, -3 * DAY] {
        world.set_clock(2, by);
        world.pass(5 * SECOND);
        world.assert_stable();
    }
}

#[test]
fn a_rumor_from_before_the_first_contact_arrives_although_its_epoch_was_replaced() {
    let mut world = World::new(4, Config::lan(), 1);
    let at = world.restart(3, -2 * HOUR);
    let now = world.time_of(at);
    let rumors: [&[u8]; 3] = [b"a short one", &[1; 5000], b"another short one"];
    for rumor in rumors {
        world.processes[at].swim.broadcast(now, Bytes::copy_from_slice(rumor)).unwrap();
    }
    let epoch = world.processes[at].swim.own().version.epoch;
    world.pass(10 * SECOND);
    assert!(epoch < world.processes[at].swim.own().version.epoch, "it was replaced");
    for process in &world.processes[..3] {
        let mut received: Vec<_> = process.rumors.iter().map(|rumor| rumor.number).collect();
        received.sort_unstable();
        assert_eq!(received, [1, 2, 3]);
        for rumor in &process.rumors {
            assert_eq!(rumor.bytes, rumors[rumor.number as usize - 1]);
        }
    }
    // It goes on counting.
    let now = world.time_of(at);
    let id = world.processes[at].swim.broadcast(now, Bytes::new()).unwrap();
    world.pass(5 * SECOND);
    assert_eq!(id.number, 4);
    assert!(world.processes[..3].iter().all(|process| process.rumors.len() == 4));
}

#[test]
fn the_first_node_of_a_cluster_is_found_again_after_it_has_left() {
    for (away, ahead) in [(5, 0), (480, 0), (5, -2 * HOUR)] {
        let mut world = World::new(4, Config::lan(), 1);
        world.handle(0, Input::Leave(5 * SECOND));
        world.pass(away * SECOND);
        assert!(!world.processes[0].is_running());
        assert_eq!(world.processes[0].join, None, "it has no address to join");
        world.restart(0, ahead);
        world.pass(30 * SECOND);
        world.assert_stable();
    }
}

#[test]
fn two_restarted_nodes_do_not_send_each_other_their_former_records_without_end() {
    let mut world = World::new(2, Config::lan(), 1);
    let former = [0, 1].map(|at| world.processes[at].swim.own().clone());
    let [one, other] = [0, 1].map(|at| world.restart(at, 0));
    // Each learns of the other's former start from a third member, and then they meet.
    world.replay(one, node(2), &former[1..]);
    world.replay(other, node(2), &former[..1]);
    world.connect(one, other);
    world.in_flight.clear();
    let before = world.sent;
    world.send(one, node(1), encode_body(&Body::Gossip).freeze());
    (0..100).for_each(|_| world.deliver_next());
    assert_eq!(world.sent - before, 2, "the first message, and one former record in reply");
    world.pass(5 * SECOND);
    world.assert_stable();
}

#[test]
fn two_nodes_whose_clocks_were_set_back_learn_their_former_records_from_each_other() {
    let mut world = World::new(2, Config::lan(), 1);
    let former = [0, 1].map(|at| world.processes[at].swim.own().clone());
    let [one, other] = [0, 1].map(|at| world.restart(at, -2 * HOUR));
    world.replay(one, node(2), &former[1..]);
    world.replay(other, node(2), &former[..1]);
    world.pass(5 * SECOND);
    world.assert_stable();
}
