//! Tests of how soon a joiner is known, and of the broadcasts that cross its join.

use std::collections::BTreeSet;

use rumormill_endpoint::Features;

use super::*;
use super::{
    network::{FORWARD, GOSSIP, JOIN, SUMMARY},
    tree::{MILLI, entry},
};
use crate::{
    broadcast::tree::wire::TreeMessage,
    signed::batch::{Batch, BatchId, Sequence},
};

const CURRENT: Features = Features::SUPPORTED;
const SIZE: usize = 20;

/// Whether the record of a joiner crosses the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Join {
    Announced,
    Unannounced,
}

impl World {
    /// Starts a further node, and returns as soon as it is ready.
    fn join_until_ready(&mut self, join: Join) {
        self.start_at(SIZE, 1, CURRENT);
        if join == Join::Unannounced {
            self.call(SIZE, |swim, now| {
                swim.broadcaster.tree_mut().joins.on_announced(None, SECOND, now)
            });
        }
        self.contact(SIZE, 0);
        while self.processes[SIZE].swim.live() == 0
            || self.processes[SIZE].swim.broadcaster.awaits_watermarks()
        {
            self.pass(MILLI / 10);
        }
    }

    fn send_both(&mut self, at: usize) {
        self.call(at, |swim, now| swim.broadcast(now, Bytes::new())).unwrap();
        self.call(at, |swim, now| swim.publish(now, [entry()])).unwrap();
    }

    /// Hands node 0 a forward from node 1, of an origin that neither knows.
    fn forward_of_stranger(&mut self, first: u64, len: usize) {
        let id = BatchId { sequence: Sequence::Topics, origin: node(9), epoch: 1, first };
        let entry = crate::Entry { payload: vec![0; len].into(), ..entry() };
        let batch = Batch::sign(id, &[entry], &ClusterSigner::new(TestSigner(node(9)), "test"));
        let bytes = TreeMessage::Forward { token: 0, bound: 0, batch: batch.whole }.encode();
        self.handle(0, Input::Received { from: node(1), bytes });
    }
}

#[test]
fn a_join_reaches_each_member_at_once_and_in_one_copy() {
    let mut world = World::current(SIZE);
    world.sent_kinds.clear();
    world.join_until_ready(Join::Announced);
    world.pass(10 * MILLI);
    for (at, process) in world.processes.iter().enumerate() {
        assert_eq!(process.swim.live(), SIZE, "{at}");
    }
    world.pass(5 * SECOND);
    world.assert_agreement();
    assert_eq!(world.sent_kinds[&JOIN], SIZE);
}

#[test]
fn gossip_makes_up_for_lost_joins_and_is_shorter_after_those_that_arrive() {
    let gossip = |packet_loss, join| {
        let mut world = World::current(SIZE);
        world.sent_kinds.clear();
        world.packet_loss = packet_loss;
        world.join_until_ready(join);
        world.pass(10 * MILLI);
        world.packet_loss = 0.0;
        world.pass(2 * SECOND);
        world.assert_agreement();
        world.sent_kinds[&GOSSIP]
    };
    let announced = gossip(0.0, Join::Announced);
    assert!(announced < gossip(1.0, Join::Announced));
    assert!(announced < gossip(0.0, Join::Unannounced) * 3 / 4);
}

#[test]
fn the_replay_of_a_join_is_not_passed_on() {
    let mut world = World::current(4);
    world.sent_kinds.clear();
    let replay = |world: &mut World, at, joiner: usize| {
        let record = encode_record(world.processes[joiner].swim.own());
        world.inject(
            at,
            node(3),
            &Body::Join { node: node(joiner as u8), bound: u64::MAX },
            &[record],
        );
    };
    replay(&mut world, 0, 3);
    // This node has never passed that join on, but it is no news any more.
    world.pass(10 * SECOND);
    replay(&mut world, 2, 1);
    assert_eq!(world.sent_kinds.get(&JOIN), None);
}

#[test]
fn first_messages_arrive_at_once_even_if_their_origin_announces_no_join() {
    for join in [Join::Announced, Join::Unannounced] {
        let mut world = World::current(SIZE);
        world.join_until_ready(join);
        world.send_both(SIZE);
        world.pass(20 * MILLI);
        for member in &world.processes[..SIZE] {
            assert_eq!((member.rumors.len(), &member.topics[..]), (1, &[Ok(1)][..]), "{join:?}");
        }
    }
}

#[test]
fn a_joiner_fetches_what_has_passed_it_by_even_if_its_seed_leaves() {
    for seed_leaves in [false, true] {
        let mut world = World::current(SIZE);
        world.join_until_ready(Join::Announced);
        world.processes[SIZE].is_deaf = true;
        world.send_both(5);
        world.pass(20 * MILLI);
        world.processes[SIZE].is_deaf = false;
        if seed_leaves {
            world.handle(0, Input::Leave(5 * SECOND));
            world.replay(SIZE, node(0), &[world.processes[0].swim.own().clone()]);
        }
        world.pass(300 * MILLI);
        let joiner = &world.processes[SIZE];
        assert_eq!((joiner.rumors.len(), &joiner.topics[..]), (1, &[Ok(1)][..]));
    }
}

#[test]
fn a_joiner_catches_up_with_its_successor_if_its_seed_is_late() {
    const SEED: usize = 3;
    const SUCCESSOR: usize = 0;
    for (is_late, expected) in [(false, SEED), (true, SUCCESSOR)] {
        let mut world = World::current(SIZE);
        world.start_at(SIZE, 1, CURRENT);
        world.processes[SEED].is_deaf = is_late;
        world.contact(SIZE, SEED);
        let mut asked = BTreeSet::new();
        for _ in 0..20_000 {
            world.pass(MILLI / 10);
            let summaries = world.in_flight.values().filter(|(.., bytes)| bytes[1] == SUMMARY);
            asked.extend(summaries.map(|(_, to, _)| *to));
        }
        assert_eq!(asked, [expected].into(), "{is_late}");
    }
}

#[test]
fn a_join_moves_far_children_only_if_they_have_carried_no_broadcast() {
    // The joiner becomes the successor of this node, so all other members move by one place.
    const ORIGIN: usize = SIZE - 1;
    for (has_broadcast, expected) in
        [(false, [SIZE, 0, 1, 2, 6, 10, 14]), (true, [SIZE, 0, 1, 2, 7, 11, 15])]
    {
        let mut world = World::current(SIZE);
        if has_broadcast {
            world.call(ORIGIN, |swim, now| swim.broadcast(now, Bytes::new())).unwrap();
        }
        world.join_until_ready(Join::Announced);
        world.pass(5 * SECOND);
        world.call(ORIGIN, |swim, now| swim.broadcast(now, Bytes::new())).unwrap();
        let forwards = world.in_flight.values().filter(|(.., bytes)| bytes[1] == FORWARD);
        let children: BTreeSet<_> = forwards.map(|(_, to, _)| *to).collect();
        assert_eq!(children, expected.into(), "{has_broadcast}");
    }
}

#[test]
fn nodes_that_join_each_other_at_once_do_not_wait_for_watermarks() {
    let mut world = World::current(0);
    (0..SIZE).for_each(|at| world.start_at(at, 1, CURRENT));
    for at in 0..SIZE {
        (0..3).filter(|seed| *seed != at).for_each(|seed| world.contact(at, seed));
    }
    world.pass(50 * MILLI);
    for TestProcess { swim, .. } in &world.processes {
        assert!(!swim.broadcaster.awaits_watermarks(), "ready() waits");
        assert!(
            !swim.broadcaster.rumors().watermarks.is_requesting(),
            "the repair of rumors waits"
        );
    }
}

#[test]
fn forwards_without_a_record_are_bounded_and_counted_when_they_are_dropped() {
    for (count, len, held) in [(300, 1, 256), (20, 100_000, 10)] {
        let mut world = World::current(2);
        world.sent_to.clear();
        (1..=count).for_each(|first| world.forward_of_stranger(first, len));
        assert_eq!(world.sent_to[&1], 1, "the record is requested once");
        assert_eq!(world.processes[0].swim.counters().rumors_unknown, count - held);
        world.pass(3 * SECOND);
        assert_eq!(world.processes[0].swim.counters().rumors_unknown, count);
        assert_eq!(world.processes[0].topics, []);
    }
}
