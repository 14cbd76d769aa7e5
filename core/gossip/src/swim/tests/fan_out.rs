//! Tests of topic messages that go to all members directly, and of zones. Node 0 is the origin.

use rumormill_endpoint::Features;

use super::tree::{MILLI, entry};
use super::*;
use crate::{
    broadcast::tree::wire::{TreeMessage, WantedRange},
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Entry, Sequence},
    },
};

const CURRENT: Features = Features::SUPPORTED;
/// More members than an origin sends to directly, unless it has measured a local network.
const LARGE: usize = 51;

impl World {
    fn of(features: &[Features]) -> Self {
        Self::mixed(features, Dissemination::default())
    }

    /// Returns a cluster that has run for long. Nodes with such low epochs take their joins for the end of
    /// a partition, and for some time after that the first batch of an origin waits for an inquiry.
    fn settled(size: usize) -> Self {
        let mut world = Self::of(&vec![CURRENT; size]);
        world.pass(Dissemination::default().kept);
        world
    }

    /// Puts the nodes into three zones in turn.
    fn in_zones(features: &[Features]) -> Self {
        let mut world = Self::of(features);
        for at in 0..features.len() {
            world.call(at, |swim, now| swim.set_zone(now, Some(["a", "b", "c"][at % 3])));
        }
        world.pass(5 * SECOND);
        world
    }

    fn sum(&self, count: fn(Counters) -> u64) -> u64 {
        self.processes.iter().map(|process| count(process.swim.counters())).sum()
    }

    /// Delivers all messages, and returns how many of them went from one zone into another.
    fn count_crossings(&mut self) -> usize {
        let mut crossings = 0;
        while let Some((_, (from, to, bytes))) = self.in_flight.first_key_value() {
            let has_batch = bytes.len() > 256 && TreeMessage::read(bytes).is_ok();
            crossings += usize::from(has_batch && from % 3 != to % 3);
            self.deliver_next();
        }
        crossings
    }

    /// Publishes 5,000 messages a second.
    fn publish_for(&mut self, seconds: u64) {
        for _ in 0..1000 * seconds {
            self.publish(5);
            self.pass(MILLI);
        }
    }

    /// Passes a forward to node 1, for the members up to the position of `last`.
    fn forward(&mut self, from: u8, last: u8, batch: Bytes) {
        let bound = u64::from_be_bytes(short_id(node(last)));
        let bytes = TreeMessage::Forward { token: 0, bound, batch }.encode();
        self.handle(1, Input::Received { from: node(from), bytes });
    }
}

fn batch(first: u64) -> Bytes {
    let id = BatchId { sequence: Sequence::Topics, origin: node(0), epoch: 1, first };
    Batch::sign(id, &[entry()], &signer(0)).whole
}

fn with_wrong_signature(batch: &[u8]) -> Bytes {
    let mut batch = batch.to_vec();
    *batch.last_mut().unwrap() ^= 1;
    batch.into()
}

#[test]
fn in_a_small_cluster_each_message_takes_one_hop_and_is_not_verified() {
    let mut world = World::settled(12);
    for number in 1..=500 {
        world.publish(1);
        world.pass(MILLI);
        world.check_topics(number);
    }
    world.pass(5 * SECOND);
    assert_eq!(world.sum(|it| it.forwarded), 500 * 11);
    assert_eq!(world.sum(|it| it.batches_verified), 0);
}

#[test]
fn an_origin_bounds_its_batches_and_gives_long_messages_to_the_tree() {
    let mut world = World::of(&[CURRENT; 17]);
    world.publish(1000);
    world.pass(20 * MILLI);
    world.check_topics(1000);
    assert!(world.sum(|it| it.batches_signed) < 256 + 10);

    world.pass(SECOND);
    let sent = |world: &World| world.processes[0].swim.counters().forwarded;
    let before = sent(&world);
    let long = Entry { payload: vec![7; 100_000].into(), ..entry() };
    world.call(0, |swim, now| swim.publish(now, [long])).unwrap();
    world.pass(5 * MILLI);
    world.check_topics(1001);
    assert_eq!(sent(&world) - before, 7, "its children");
}

#[test]
fn after_a_long_message_and_a_pause_short_ones_leave_at_once() {
    let mut world = World::settled(17);
    world.publish(100);
    let long = Entry { payload: vec![7; 100_000].into(), ..entry() };
    world.call(0, |swim, now| swim.publish(now, [long])).unwrap();
    world.pass(20 * MILLI);
    // They are more than the burst of an origin whose batches take the tree.
    for number in 102..150 {
        world.publish(1);
        world.pass(MILLI);
        world.check_topics(number);
    }
}

#[test]
fn an_outage_is_repaired_while_the_origin_uses_its_whole_quota() {
    let mut world = World::settled(4);
    world.publish_for(1);
    world.processes[3].is_deaf = true;
    world.publish_for(4);
    world.processes[3].is_deaf = false;
    world.publish_for(5);
    world.pass(5 * SECOND);
    world.check_topics(50_000);
    let signed = world.sum(|it| it.batches_signed);
    assert!(signed < 10 * 900, "repair cannot keep up with {signed} batches in 10 s");
}

#[test]
fn the_origin_repairs_what_its_forwarders_have_displaced() {
    let mut world = World::settled(6);
    let long = Entry { payload: vec![7; 24_000].into(), ..entry() };
    for millis in 0..5000 {
        // Of five members, the last one gets its batches from a forwarder.
        world.processes[5].is_deaf = (100..2100).contains(&millis);
        world.call(0, |swim, now| swim.publish(now, [long.clone()])).unwrap();
        world.pass(MILLI);
    }
    world.pass(SECOND);
    world.check_topics(5000);
}

#[test]
fn long_batches_of_a_busy_origin_go_directly() {
    let mut world = World::settled(17);
    let mut verified = Vec::new();
    for _ in 0..10 {
        world.call(0, |swim, now| swim.publish(now, vec![entry(); 100])).unwrap();
        world.pass(50 * MILLI);
        verified.push(world.sum(|it| it.batches_verified));
    }
    world.check_topics(1000);
    assert!(verified[0] > 0, "nothing is known of the uplink at first");
    assert_eq!(verified[3], verified[9]);
}

#[test]
fn a_pause_keeps_short_messages_on_the_direct_path_and_long_ones_on_the_tree() {
    let long = Entry { payload: vec![7; 12_000].into(), ..entry() };
    let copies = |is_paced, entries: Vec<Entry>| {
        let mut world = World::settled(25);
        world.processes[0].swim.broadcaster.tree_mut().pending(Sequence::Topics).is_paced =
            is_paced;
        world.call(0, |swim, now| swim.publish(now, entries)).unwrap();
        world.pass(5 * MILLI);
        world.processes[0].swim.counters().forwarded
    };
    let children = copies(false, vec![entry(); 100]);
    assert!(children < 12, "{children}");
    assert_eq!(copies(true, vec![entry(); 100]), 24);
    assert_eq!(copies(true, vec![long; 2]), children);
}

#[test]
fn the_high_quota_needs_members_and_ends_when_one_lowers_its_quota() {
    let is_high =
        |world: &mut World| world.call(0, |swim, _| swim.broadcasting().may_use_high_quota());
    let mut world = World::of(&[CURRENT]);
    assert!(!is_high(&mut world));
    let lowered = CURRENT.difference(Features::HIGH_QUOTA);
    let joins = [
        (1, 1, CURRENT),
        (2, 1, CURRENT),
        (2, 2, lowered),
        (2, 3, CURRENT),
        (2, 4, Features::NONE),
    ];
    for (at, epoch, features) in joins {
        world.join(at, epoch, features);
        world.pass(SECOND);
        assert_eq!(is_high(&mut world), features == CURRENT, "{at} in epoch {epoch}");
    }
}

#[test]
fn members_verify_what_they_give_out_for_an_origin_that_has_crashed() {
    let mut world = World::of(&[CURRENT; 3]);
    world.processes[2].is_deaf = true;
    for _ in 0..3000 {
        world.publish(1);
        world.pass(MILLI);
    }
    world.pass(5 * MILLI);
    world.stop(0, ProcessState::Ended);
    world.processes[2].is_deaf = false;
    world.pass(20 * SECOND);
    world.check_topics(3000);
    let verified = world.processes[1].swim.counters().batches_verified;
    assert_eq!(verified, world.sum(|it| it.batches_signed));
}

#[test]
fn only_its_origin_can_deliver_a_batch_with_a_wrong_signature_and_it_goes_no_further() {
    let mut world = World::settled(4);
    let wrong = with_wrong_signature(&batch(1));
    world.forward(3, 1, wrong.clone());
    world.forward(0, 3, wrong.clone());
    assert_eq!(world.processes[1].topics, []);
    world.forward(0, 1, wrong.clone());
    assert_eq!(world.processes[1].topics, [Ok(1)]);

    world.in_flight.clear();
    world.forward(0, 3, wrong);
    let by = short_id(node(0));
    let wanted = WantedRange { sequence: Sequence::Topics, by, epoch: 1, from: 1, to: 1 };
    let bytes = TreeMessage::<Bytes>::Request(vec![wanted]).encode();
    world.handle(1, Input::Received { from: node(2), bytes });
    assert_eq!(world.in_flight.len(), 0);
    assert_eq!(world.processes[1].swim.counters().forged, 4);
}

#[test]
fn a_member_bounds_the_messages_and_signatures_of_an_origin_that_floods_it_directly() {
    let mut world = World::settled(3);
    for first in 1..=12_000 {
        world.forward(0, 1, batch(first));
        // With a range, it has to be verified after all.
        world.forward(0, 2, batch(first));
    }
    let member = &world.processes[1];
    assert_eq!(member.topics.len(), 10_000);
    assert!((1..=1024).contains(&member.swim.counters().batches_verified));
}

#[test]
fn a_message_crosses_into_each_other_zone_once() {
    let mut world = World::in_zones(&[CURRENT; LARGE]);
    for origin in 0..LARGE {
        world.call(origin, |swim, now| swim.publish(now, [entry()])).unwrap();
        assert_eq!(world.count_crossings(), 2, "from {origin}");
    }
    world.call(0, |swim, now| swim.broadcast(now, vec![7; 256].into())).unwrap();
    assert_eq!(world.count_crossings(), 2, "a rumor");
    assert!(world.processes.iter().all(|process| process.topics == [Ok(1); LARGE]));
    assert!(world.processes[1..].iter().all(|process| process.rumors.len() == 1));
    assert_eq!(world.sum(|it| it.forwarded), (LARGE as u64 + 1) * (LARGE as u64 - 1));

    // The next member of a zone takes over for the first one.
    world.stop(1, ProcessState::Ended);
    world.publish(1);
    world.pass(110 * MILLI);
    assert!(world.running().all(|process| process.topics.len() == LARGE + 1));
    assert_eq!(world.sum(|it| it.repair_requests), 0);
}
