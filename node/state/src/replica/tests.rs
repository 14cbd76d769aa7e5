//! Replicas on a simulated network with loss, partitions and restarts, and against hostile input.

mod large;
mod looks;

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_identity::SecretKey;
use rumormill_transport_api::NodeId;

use super::{Call, Replica, store::Store};
use crate::{
    edit::Edit,
    member_state::{MAX_SMALL, MemberState, Readiness},
    wire::{Contents, Head, Message, PURPOSE, Version},
};

const HOP: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

enum Event {
    Request { from: usize, epoch: u64, call: Call, bytes: Bytes },
    Reply { to: usize, epoch: u64, call: Call, bytes: Option<Bytes> },
}

/// After each step it checks that a node shows only states that their members had, and never an older one.
struct Network {
    now: Duration,
    rng: StdRng,
    loss: f64,
    keys: Vec<SecretKey>,
    nodes: Vec<Replica>,
    epochs: Vec<u64>,
    /// Nodes on different sides cannot reach each other.
    sides: Vec<u8>,
    events: BTreeMap<(Duration, u64), Event>,
    /// Nodes that are too busy for the messages of large states.
    busy: Vec<usize>,
    messages: u64,
    /// The bytes of the messages that each node has received.
    received: Vec<usize>,
    history: Vec<Vec<MemberState>>,
    shown: BTreeMap<(usize, usize), usize>,
}

impl Network {
    fn new(seed: u64, len: usize) -> Self {
        let keys: Vec<_> = (1..=len).map(|n| SecretKey::from_bytes(&[n as u8; 32])).collect();
        let mut network = Self {
            now: Duration::ZERO,
            rng: StdRng::seed_from_u64(seed),
            loss: 0.0,
            nodes: keys.iter().map(|key| replica(key, seed)).collect(),
            keys,
            epochs: vec![1; len],
            sides: vec![0; len],
            events: BTreeMap::new(),
            busy: Vec::new(),
            messages: 0,
            received: vec![0; len],
            history: vec![vec![MemberState::default()]; len],
            shown: BTreeMap::new(),
        };
        network.detect();
        network
    }

    fn id(&self, index: usize) -> NodeId {
        self.keys[index].node()
    }

    /// Gives each node the members as gossip would, with those on other sides as failed.
    fn detect(&mut self) {
        (0..self.nodes.len()).for_each(|at| self.detect_at(at, |_| true));
    }

    /// Returns what the node `at` knows of a member.
    fn info(&self, at: usize, index: usize) -> MemberInfo {
        MemberInfo::new(
            self.id(index),
            "".into(),
            Vec::new(),
            if self.sides[index] == self.sides[at] {
                MemberStatus::Alive
            } else {
                MemberStatus::Failed
            },
            None,
            rumormill_gossip::Version { epoch: self.epochs[index], n: 1 },
        )
    }

    fn detect_at(&mut self, at: usize, is_listed: impl Fn(usize) -> bool) {
        let info = |index| self.info(at, index);
        let others = (0..self.nodes.len()).filter(|other| *other != at && is_listed(*other));
        let (own, mut others) = (info(at), others.map(info).collect::<Vec<_>>());
        others.sort_by_key(|info| info.node);
        self.nodes[at].set_members(self.now, &own, &others);
    }

    fn restart(&mut self, at: usize) {
        self.epochs[at] += 1;
        self.nodes[at] = replica(&self.keys[at], self.epochs[at]);
        self.history[at].push(MemberState::default());
        self.shown.retain(|(reader, _), _| *reader != at);
        self.detect();
    }

    fn update(&mut self, at: usize, edit: &Edit) {
        self.nodes[at].update(edit).unwrap();
        self.history[at].push(self.nodes[at].local().clone());
    }

    fn set(&mut self, at: usize, key: &str, value: impl AsRef<[u8]>) {
        self.update(at, Edit::default().set(key, value));
    }

    fn state(&self, at: usize, of: usize) -> Option<&MemberState> {
        self.nodes[at].view().get(self.id(of))?.state()
    }

    fn agrees(&self) -> bool {
        let (all, empty) = (0..self.nodes.len(), MemberState::default());
        let has = |at, of: usize| self.state(at, of).unwrap_or(&empty) == self.nodes[of].local();
        all.clone().all(|at| all.clone().all(|of| has(at, of)))
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            let wakes = self.nodes.iter().enumerate();
            let wake = wakes.filter_map(|(at, node)| Some((node.deadline()?, Some(at)))).min();
            let event = self.events.first_key_value().map(|((time, _), _)| (*time, None));
            let next = wake.into_iter().chain(event).min().filter(|(time, _)| *time <= end);
            let Some((time, woken)) = next else { break };
            self.now = self.now.max(time);
            match woken {
                Some(at) => self.wake(at),
                None => self.deliver(),
            }
        }
        self.now = end;
    }

    fn wake(&mut self, from: usize) {
        self.nodes[from].wake(self.now);
        for (call, message) in self.nodes[from].take_calls() {
            let is_busy = self.busy.iter().any(|at| *at == from || self.id(*at) == call.to);
            let message = match message {
                Message::LargePush { push, .. } if is_busy => *push,
                Message::Pull { .. } if is_busy => {
                    self.nodes[from].on_reply(self.now, call, None);
                    continue;
                }
                message => message,
            };
            let (epoch, bytes) = (self.epochs[from], message.encode());
            self.schedule(HOP, Event::Request { from, epoch, call, bytes });
        }
    }

    fn deliver(&mut self) {
        match self.events.pop_first().unwrap().1 {
            Event::Request { from, epoch, call, bytes } => {
                let at = self.keys.iter().position(|key| key.node() == call.to).unwrap();
                self.received[at] += bytes.len();
                let arrives =
                    self.sides[from] == self.sides[at] && !self.rng.random_bool(self.loss);
                let reply =
                    arrives.then(|| self.request(at, from, Message::decode(bytes).unwrap()));
                let reply = reply.filter(|_| !self.rng.random_bool(self.loss));
                let delay = if reply.is_some() { HOP } else { SECOND };
                let bytes = reply.as_ref().map(Message::encode);
                self.schedule(delay, Event::Reply { to: from, epoch, call, bytes });
            }
            Event::Reply { to, epoch, call, bytes } if epoch == self.epochs[to] => {
                self.received[to] += bytes.as_ref().map_or(0, Bytes::len);
                let reply = bytes.map(|bytes| Message::decode(bytes).unwrap());
                self.nodes[to].on_reply(self.now, call, reply);
                self.check(to);
            }
            Event::Reply { .. } => (),
        }
    }

    fn request(&mut self, at: usize, from: usize, request: Message) -> Message {
        let from = self.id(from);
        let reply = self.nodes[at].on_request(self.now, from, request).unwrap();
        self.check(at);
        reply
    }

    fn schedule(&mut self, delay: Duration, event: Event) {
        self.messages += 1;
        self.events.insert((self.now + delay, self.messages), event);
    }

    fn check(&mut self, at: usize) {
        if !self.nodes[at].take_view_change() {
            return;
        }
        for of in 0..self.nodes.len() {
            let Some(state) = self.state(at, of) else { continue };
            let last = self.shown.get(&(at, of)).copied().unwrap_or_default();
            let ahead = self.history[of][last..].iter().position(|version| version == state);
            let ahead = ahead.unwrap_or_else(|| panic!("{at} shows {state:?} for {of}"));
            self.shown.insert((at, of), last + ahead);
        }
    }

    /// Returns the push of what a node has last signed.
    fn push_of(&self, of: usize) -> Message {
        let entry = self.nodes[of].store.get(self.id(of)).unwrap();
        push(entry.head.clone(), entry.state().unwrap())
    }
}

fn replica(key: &SecretKey, seed: u64) -> Replica {
    let (node, key) = (key.node(), key.clone());
    let rng = StdRng::seed_from_u64(seed ^ u64::from(node.0[0]) << 32);
    Replica::new(node, "test", Box::new(move |digest| key.sign(PURPOSE, digest)), rng)
}

fn state(value: impl AsRef<[u8]>) -> MemberState {
    Edit::default().set("key", value).apply(&MemberState::default()).unwrap()
}

fn head(signer: &SecretKey, node: NodeId, number: u64, state: &MemberState) -> Head {
    let head = Head::unsigned(node, Version { epoch: 1, number }, state);
    Head { signature: signer.sign(PURPOSE, &head.digest("test")), ..head }
}

fn push(head: Head, state: &MemberState) -> Message {
    let contents = Contents::Whole(state.encoded().into());
    Message::Push { bound: head.node, head, contents }
}

#[test]
fn a_change_reaches_64_nodes_in_three_hops_with_one_copy_each() {
    let mut network = Network::new(1, 64);
    network.set(7, "key", "a value that is longer than the delta");
    network.run(200 * SECOND);
    let before = network.messages;
    network.set(7, "other", "1");
    network.run(3 * HOP);
    assert!(network.agrees());
    assert_eq!(network.messages - before, 2 * 63);
}

#[test]
fn the_next_member_takes_over_from_one_that_does_not_reply() {
    let mut network = Network::new(1, 20);
    let children = network.nodes[0].ring.children(network.id(0));
    let crashed = (0..20).find(|at| network.id(*at) == children[4].0).unwrap();
    network.sides[crashed] = 1;
    network.set(0, "key", "1");
    // Without repair, which would hide a missing takeover.
    network.nodes.iter_mut().for_each(|node| node.repair.suspend());
    network.run(2 * SECOND);
    assert!((0..20).all(|at| network.state(at, 0).is_some() == (at != crashed)));
}

#[test]
fn nodes_without_state_send_nothing_and_those_with_state_little() {
    let mut network = Network::new(1, 8);
    network.run(600 * SECOND);
    assert_eq!(network.messages, 0);

    network.nodes[0].want();
    network.run(SECOND);
    assert!(network.nodes[0].is_synced());
    let before = network.messages;
    network.run(600 * SECOND);
    assert_eq!(network.messages, before);

    network.set(3, "key", "1");
    network.run(100 * SECOND);
    let before = network.messages;
    network.run(600 * SECOND);
    assert!((network.messages - before) / 2 / 8 <= 22, "one round in 30 s");
}

#[test]
fn a_joiner_that_asks_for_nothing_gets_all_states_in_pages() {
    let mut network = Network::new(1, 10);
    (0..9).for_each(|at| network.set(at, "key", vec![at as u8; MAX_SMALL - 6]));
    network.run(100 * SECOND);
    network.restart(9);
    network.run(SECOND / 10);
    assert!(network.agrees());
}

#[test]
fn repair_brings_only_the_changes_of_a_long_state() {
    let mut network = Network::new(1, 2);
    network.set(0, "long", [0; 50_000]);
    network.run(100 * SECOND);
    let before = network.received[1];
    network.sides[1] = 1;
    for step in 0..5 {
        network.update(0, Edit::default().set(&step.to_string(), "1").remove("1"));
        network.run(SECOND);
    }
    network.sides[1] = 0;
    network.run(10 * SECOND);
    assert!(network.agrees() && network.received[1] - before < 10_000);
}

#[test]
fn repair_brings_a_long_state_whose_push_is_lost_after_its_offer() {
    let mut network = Network::new(1, 2);
    network.set(0, "long", [0; 50_000]);
    network.run(HOP);
    network.sides[1] = 1;
    network.run(SECOND);
    assert!(!network.agrees());
    network.sides[1] = 0;
    network.run(10 * SECOND);
    assert!(network.agrees());
}

#[test]
fn repair_waits_for_long_pushes_but_not_for_ever() {
    for (age, seconds) in [(Duration::ZERO, 4..6), (5 * SECOND, 0..2)] {
        let mut network = Network::new(1, 2);
        (0..2).for_each(|at| network.set(at, "key", "old"));
        network.run(5 * SECOND);
        network.sides[1] = 1;
        network.set(0, "key", "new");
        network.run(HOP);
        network.sides[1] = 0;
        let start = network.now;
        while !network.agrees() && network.now < start + 10 * SECOND {
            let now = network.now;
            network.nodes.iter_mut().for_each(|node| node.defer_round(now, now - age));
            network.run(SECOND / 10);
        }
        let waited = network.now - start;
        assert!(seconds.contains(&waited.as_secs()), "{age:?}: {waited:?}");
    }
}

#[test]
fn a_flush_ends_even_if_versions_were_skipped() {
    let mut network = Network::new(1, 3);
    for step in 0..10 {
        network.set(0, "long", [step; 50_000]);
        network.run(HOP / 2);
    }
    assert!(!network.nodes[0].has_pushed(10));
    network.run(SECOND / 10);
    assert!(network.agrees() && network.received[1] < 200_000);
    assert!(network.nodes[0].has_pushed(10) && network.nodes[0].open_pushes.is_empty());
}

#[test]
fn all_agree_after_loss_partitions_and_restarts() {
    for seed in 0..12 {
        let mut network = Network::new(seed, 7);
        network.loss = 0.2;
        for step in 0..80 {
            let at = network.rng.random_range(0..7);
            let key = format!("key/{}", network.rng.random_range(0..4));
            match network.rng.random_range(0..22) {
                20.. => network.set(at, &key, [step; 5000]),
                0 => network.restart(at),
                1 | 2 => network.sides[at] ^= 1,
                3 => network.detect(),
                4 => network.run(400 * SECOND),
                5..10 => network.update(at, Edit::default().remove(&key).set("step", [step])),
                _ => network.update(at, Edit::default().set(&key, [step; 20]).set("step", [step])),
            }
            let pause = network.rng.random_range(0..400);
            network.run(pause * HOP);
        }
        (network.loss, network.sides) = (0.0, vec![0; 7]);
        network.detect();
        network.run(120 * SECOND);
        assert!(network.agrees(), "seed {seed}");
        assert!(network.nodes.iter().all(|node| node.stats().forged == 0), "seed {seed}");
    }
}

#[test]
fn a_deleted_key_never_returns() {
    let mut network = Network::new(1, 4);
    network.update(0, Edit::default().set("deleted", "1").set("kept", "1"));
    network.run(SECOND);
    let replay = network.push_of(0);
    network.sides[3] = 1;
    network.update(0, Edit::default().remove("deleted"));
    network.run(SECOND);

    network.sides[2] = 2;
    network.detect();
    network.run(3600 * SECOND);
    assert_eq!(network.nodes[2].stats().bytes, 0);
    network.sides = vec![0; 4];
    network.detect();
    network.request(2, 3, replay);
    assert_eq!(network.state(2, 0), None);
    network.run(10 * SECOND);
    assert!(network.agrees());
}

#[test]
fn a_deleted_key_does_not_return_with_a_forgotten_member() {
    let mut network = Network::new(1, 3);
    network.set(0, "deleted", "1");
    network.run(SECOND);
    let replay = network.push_of(0);
    network.update(0, Edit::default().remove("deleted").set("kept", "1"));
    network.run(SECOND);

    network.detect_at(2, |other| other != 0);
    network.request(2, 1, replay.clone());
    network.detect();
    network.request(2, 1, replay);
    assert_eq!(network.state(2, 0), None);
    network.run(10 * SECOND);
    assert!(network.agrees());
}

#[test]
fn a_deleted_key_does_not_return_with_a_member_that_has_left_and_was_forgotten() {
    let mut network = Network::new(1, 3);
    network.set(0, "deleted", "1");
    network.run(SECOND);
    let replay = network.push_of(0);
    network.update(0, Edit::default().remove("deleted").set("kept", "1"));
    network.run(SECOND);

    let own = network.info(2, 2);
    let mut left = network.info(2, 0);
    left.standing = MemberStatus::Left;
    network.nodes[2].set_members(network.now, &own, &[left]);
    network.detect_at(2, |other| other != 0);
    network.detect();
    network.request(2, 1, replay);
    assert_eq!(network.state(2, 0), None);
}

#[test]
fn a_full_state_changes_its_readiness_within_the_limit_of_the_wire() {
    let mut network = Network::new(1, 3);
    network.set(0, "key", vec![0; MAX_SMALL - 6]);
    for readiness in
        [Readiness::Draining, Readiness::Ready, Readiness::Starting, Readiness::Draining]
    {
        network.update(0, Edit::default().set_readiness(readiness));
        network.run(SECOND);
        assert!(network.agrees());
        assert_eq!(network.state(2, 0).unwrap().readiness(), readiness);
    }
    assert!(!network.nodes[0].local().is_large());
    network.restart(2);
    network.run(SECOND);
    assert!(network.agrees());

    network.set(0, "key", "short");
    network.run(SECOND);
    let signed = network.nodes[2].store.state(network.id(0)).unwrap();
    assert!(network.agrees() && signed.readiness() == Readiness::Draining, "as it is signed");
}

#[test]
fn forged_versions_change_nothing_and_are_not_passed_on() {
    let mut network = Network::new(1, 6);
    network.set(0, "key", "genuine");
    network.run(100 * SECOND);
    let (victim, forged) = (network.id(0), state("forged"));
    let next = head(&network.keys[0], victim, 2, &state("the next version"));
    let delta = Contents::Delta(state("genuine").delta_to(&forged).into());
    let other_cluster = Head::unsigned(victim, next.version, &forged);
    let signature = network.keys[0].sign(PURPOSE, &other_cluster.digest("other"));
    for _ in 0..30 {
        let by_another = push(head(&network.keys[1], victim, 9, &forged), &forged);
        network.request(2, 1, by_another);
    }
    network.request(2, 1, push(next.clone(), &forged));
    network.request(2, 1, push(Head { signature, ..other_cluster }, &forged));
    let reply = network.request(2, 1, Message::Push { bound: victim, head: next, contents: delta });
    assert_eq!(reply, Message::Behind);
    assert_eq!((network.nodes[2].stats().forged, network.nodes[2].calls.len()), (32, 0));

    network.set(0, "key", "the quota of the victim is untouched");
    network.run(3 * HOP);
    assert!(network.agrees());
}

#[test]
fn replays_change_nothing_and_are_not_passed_on_without_end() {
    let mut network = Network::new(1, 6);
    network.set(0, "key", "first start");
    network.run(SECOND);
    let replay = network.push_of(0);
    network.restart(0);
    network.set(0, "key", "second start");
    network.run(100 * SECOND);
    network.request(2, 1, replay);
    assert!(network.agrees() && network.nodes[2].calls.is_empty());
    for _ in 0..100 {
        network.request(2, 1, network.push_of(0));
    }
    assert!(network.nodes[2].calls.len() <= 4);
}

#[test]
fn changes_are_merged_and_the_quota_of_others_is_enforced() {
    let mut network = Network::new(1, 3);
    for step in 0..1000 {
        network.set(0, "key", step.to_string());
        network.run(HOP);
    }
    network.run(SECOND / 5);
    assert!(network.agrees());
    assert!(network.nodes[0].stats().signed <= 21 && network.nodes[1].stats().over_quota == 0);

    for number in 1..=100 {
        let flood = state(number.to_string());
        network.history[1].push(flood.clone());
        network.request(2, 1, push(head(&network.keys[1], network.id(1), number, &flood), &flood));
    }
    assert_eq!(network.nodes[2].stats().over_quota, 80);
}

#[test]
fn oversized_states_are_malformed() {
    let key = SecretKey::from_bytes(&[1; 32]);
    let head = head(&key, key.node(), 1, &state("1"));
    let encode = |len: usize, contents: usize| {
        let (head, contents) = (Head { len: len as u16, ..head.clone() }, vec![0; contents]);
        Message::Push { bound: key.node(), head, contents: Contents::Whole(contents.into()) }
            .encode()
    };
    assert!(Message::decode(encode(MAX_SMALL, MAX_SMALL)).is_some());
    assert_eq!(Message::decode(encode(MAX_SMALL + 1, MAX_SMALL + 1)), None);
    assert_eq!(Message::decode(encode(7, 1 << 20)), None);
}

#[test]
fn the_largest_states_are_skipped_until_there_is_room() {
    let mut network = Network::new(1, 4);
    network.nodes[0].store = Store::new(1000);
    network.nodes[0].want();
    [(1, 300), (2, 800), (3, 100)]
        .into_iter()
        .for_each(|(at, len)| network.set(at, "key", vec![0; len]));
    network.run(100 * SECOND);
    let stats = network.nodes[0].stats();
    assert_eq!((stats.skipped, stats.bytes, network.state(0, 2)), (1, 412, None));
    assert!(network.nodes[0].is_synced() && network.state(3, 2).is_some());

    network.update(1, Edit::default().remove("key"));
    network.run(10 * SECOND);
    assert!(network.agrees());
}

#[test]
fn states_of_strangers_and_of_removed_members_are_dropped() {
    let mut network = Network::new(1, 3);
    network.nodes[0].store = Store::new(8000);
    for n in 100..120 {
        let (stranger, state) = (SecretKey::from_bytes(&[n; 32]), state([0; 94]));
        network.request(0, 1, push(head(&stranger, stranger.node(), 1, &state), &state));
    }
    let stats = network.nodes[0].stats();
    assert_eq!((stats.bytes, stats.overflowed, network.nodes[0].view().len()), (1000, 10, 3));
    network.set(2, "key", "1");
    network.run(31 * SECOND);
    assert_eq!(network.nodes[0].stats().bytes, 7);

    network.detect_at(0, |other| other != 2);
    assert_eq!((network.nodes[0].stats().bytes, network.state(0, 2)), (0, None));
}

#[test]
fn a_live_member_that_never_replies_delays_the_sync_only_for_a_while() {
    let mut network = Network::new(1, 3);
    network.sides[2] = 1;
    network.nodes[0].want();
    network.run(10 * SECOND);
    assert!(!network.nodes[0].is_synced());
    network.run(10 * SECOND);
    assert!(network.nodes[0].is_synced() && network.state(0, 2).is_none());

    network.sides[2] = 0;
    network.run(31 * SECOND);
    assert!(network.state(0, 2).is_some());
}
