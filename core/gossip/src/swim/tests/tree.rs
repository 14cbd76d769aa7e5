//! Tests of the tree and of topics, in a cluster whose messages take almost a millisecond.

use rumormill_endpoint::Features;

use super::network::{BATCHES, FORWARD, UNCERTAIN};
use super::*;
use crate::{
    broadcast::tree::wire::TreeMessage,
    signed::batch::{Batch, BatchId, Entry, Sequence},
};

pub(super) const MILLI: Duration = Duration::from_millis(1);

impl World {
    pub(super) fn mixed(features: &[Features], rumors: Dissemination) -> Self {
        Self::with_features(features, Config { rumors, ..Config::lan() }, 900)
    }

    fn with_tree(size: usize) -> Self {
        Self::mixed(&vec![Features::SUPPORTED; size], Dissemination::default())
    }

    /// Broadcasts rumors from the first node.
    fn burst(&mut self, count: usize, len: usize) {
        for _ in 0..count {
            self.call(0, |swim, now| swim.broadcast(now, vec![7; len].into())).unwrap();
        }
    }

    pub(super) fn publish(&mut self, count: usize) {
        for _ in 0..count {
            self.call(0, |swim, now| swim.publish(now, [entry()])).unwrap();
        }
    }

    /// Sends 5,000 rumors and as many topic messages a second.
    fn load(&mut self, millis: u64) {
        for _ in 0..millis {
            self.burst(5, 256);
            self.publish(5);
            self.pass(MILLI);
        }
    }

    /// Checks that all others have the rumors of the first node once, and no gap.
    #[track_caller]
    fn check_rumors(&self, last: u64) {
        for (at, node) in self.processes.iter().enumerate().skip(1) {
            let mut numbers: Vec<u64> = node.rumors.iter().map(|rumor| rumor.number).collect();
            numbers.sort_unstable();
            let count = numbers.len();
            let gaps = &node.gaps;
            assert!(numbers.into_iter().eq(1..=last), "{at} has {count}, and {gaps:?}");
            assert_eq!(node.gaps, []);
        }
    }

    #[track_caller]
    pub(super) fn check_topics(&self, last: u64) {
        for (at, node) in self.processes.iter().enumerate() {
            let gap = node.topics.iter().find(|it| it.is_err());
            let is_whole = node.topics.iter().copied().eq((1..=last).map(Ok));
            assert!(is_whole, "{at} has {}, and {gap:?}", node.topics.len());
        }
    }
}

pub(super) fn entry() -> Entry {
    Entry::new("topic".into(), vec![7; 256].into())
}

#[test]
fn a_rumor_is_sent_at_once_and_once_to_each_member() {
    let mut world = World::with_tree(20);
    for (number, len) in (1..).zip([0, 256, 70_000]) {
        world.burst(1, len);
        world.pass(3 * MILLI);
        world.check_rumors(number);
    }
    world.pass(5 * SECOND);
    assert_eq!(world.sent_kinds[&FORWARD], 3 * 19);
    assert!(world.processes.iter().all(|node| node.swim.counters().rumors_stale == 0));
    world.burst(1, crate::MAX_RUMOR);
    world.pass(3 * SECOND);
    world.check_rumors(4);
}

#[test]
fn the_longest_rumors_reach_each_member_once_even_without_repair() {
    let rumors = Dissemination { repair_interval: None, ..Dissemination::default() };
    let mut world = World::mixed(&[Features::SUPPORTED; 20], rumors);
    for (number, len) in (1..).zip([crate::MAX_RUMOR - 11, crate::MAX_RUMOR]) {
        world.burst(1, len);
        world.pass(SECOND);
        world.check_rumors(number);
    }
    assert_eq!((world.sent_kinds.get(&FORWARD), world.sent_kinds[&BATCHES]), (None, 2 * 19));
    world.burst(1, crate::MAX_RUMOR - 12);
    world.pass(5 * MILLI);
    world.check_rumors(3);
}

#[test]
fn rumors_from_before_a_join_are_sent_with_it_even_without_repair() {
    let rumors = Dissemination { repair_interval: None, ..Dissemination::default() };
    // In the second case, the members know a start in a higher epoch, so the rumors are signed again.
    for (earlier, later) in [(1, 2), (9, 2)] {
        let mut world = World::mixed(&[Features::SUPPORTED; 20], rumors.clone());
        world.join(0, earlier, Features::SUPPORTED);
        world.pass(SECOND);
        world.start_at(0, later, Features::SUPPORTED);
        world.processes[0].is_cut_off = true;
        world.burst(100, 10);
        world.pass(15 * SECOND);
        world.processes[0].is_cut_off = false;
        world.contact(0, 1);
        world.pass(SECOND);
        world.check_rumors(100);
    }
}

#[test]
fn the_default_quota_passes_in_batches_and_an_outage_is_repaired() {
    let mut world = World::with_tree(6);
    world.load(1000);
    world.processes[4].is_deaf = true;
    world.load(2000);
    world.processes[4].is_deaf = false;
    world.load(3000);
    world.pass(5 * SECOND);
    world.check_rumors(30_000);
    world.check_topics(30_000);
    let signed = world.processes[0].swim.counters().batches_signed;
    assert!(signed < 6 * 900, "repair cannot keep up with {signed} batches in 6 s");
}

#[test]
fn an_origin_signs_a_hundred_batches_of_rumors_in_a_second() {
    let mut world = World::with_tree(3);
    for _ in 0..1000 {
        world.burst(1, 256);
        world.pass(MILLI);
    }
    world.pass(20 * MILLI);
    world.check_rumors(1000);
    assert!(world.processes[0].swim.counters().batches_signed <= 100 + 17);
}

#[test]
fn topic_messages_arrive_in_order_despite_loss() {
    let mut world = World::with_tree(12);
    world.tree_loss = 0.2;
    for _ in 0..100 {
        world.publish(2);
        world.pass(20 * MILLI);
    }
    world.pass(15 * SECOND);
    world.check_topics(200);
}

#[test]
fn topic_messages_that_no_member_keeps_are_a_gap_in_their_place() {
    let rumors = Dissemination { kept: Duration::from_secs(2), ..Dissemination::default() };
    let mut world = World::mixed(&[Features::SUPPORTED; 3], rumors);
    for (is_deaf, count, millis) in [(false, 1, 100), (true, 3, 4000), (false, 2, 11_000)] {
        world.processes[2].is_deaf = is_deaf;
        world.publish(count);
        world.pass(millis * MILLI);
    }
    assert_eq!(world.processes[2].topics, [Ok(1), Err((2, 4)), Ok(5), Ok(6)]);
    assert_eq!(world.processes[2].swim.counters().topic_lost, 3);
}

#[test]
fn a_joiner_gets_topic_messages_from_its_join_on_and_a_restart_counts_from_one() {
    let mut world = World::with_tree(3);
    world.publish(5);
    world.pass(100 * MILLI);
    world.join(3, 1, Features::SUPPORTED);
    world.pass(3 * SECOND);
    // The first message that is promised to it arrives only by repair.
    for is_deaf in [true, false] {
        world.processes[3].is_deaf = is_deaf;
        world.publish(1);
        world.pass(10 * MILLI);
    }
    world.pass(3 * SECOND);
    world.join(0, 2, Features::SUPPORTED);
    world.publish(2);
    world.pass(10 * SECOND);
    assert_eq!(world.processes[3].topics, [Ok(6), Ok(7), UNCERTAIN, Ok(1), Ok(2)]);
}

#[test]
fn a_member_bounds_the_messages_and_signatures_of_an_origin_that_floods() {
    // The bounds are about 900 signatures of short batches, 96 MiB, and 240,000 messages.
    for (per_batch, len, batches) in
        [(1, 256, 900..=950), (100, 2000, 495..=505), (1000, 0, 240..=241)]
    {
        let entry = Entry { payload: vec![7; len].into(), ..entry() };
        let mut world = World::with_tree(2);
        for number in 0..*batches.end() + 100 {
            let first = 1 + number * per_batch as u64;
            let id = BatchId { sequence: Sequence::Topics, origin: node(0), epoch: 1, first };
            let batch = Batch::sign(id, &vec![entry.clone(); per_batch], &signer(0)).whole;
            let bytes = TreeMessage::Forward { token: 0, bound: 0, batch }.encode();
            world.handle(1, Input::Received { from: node(0), bytes });
        }

        let member = &world.processes[1];
        let accepted = (member.topics.len() / per_batch) as u64;
        assert!(batches.contains(&accepted), "{accepted} batches of {per_batch}");
        assert!(member.swim.counters().rumors_excessive >= 100);
    }
}

#[test]
fn a_member_with_a_lowered_quota_accepts_no_more_bytes_than_the_low_quota() {
    let rumors = Dissemination { per_second: Some(5000), ..Dissemination::default() };
    let mut world = World::mixed(&[Features::SUPPORTED; 2], rumors);
    let entry = Entry { payload: vec![7; 200_000].into(), ..entry() };
    for first in 1..100 {
        let id = BatchId { sequence: Sequence::Topics, origin: node(0), epoch: 1, first };
        let batch = Batch::sign(id, std::slice::from_ref(&entry), &signer(0)).whole;
        let bytes = TreeMessage::Forward { token: 0, bound: 0, batch }.encode();
        world.handle(1, Input::Received { from: node(0), bytes });
    }
    // The last one exceeds 8 MiB.
    assert_eq!(world.processes[1].topics.len(), 42);
}
