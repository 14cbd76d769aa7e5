//! Tests of where topics begin and end. Node 0 is the origin.

use rumormill_endpoint::Features;

use super::*;
use super::{network::UNCERTAIN, tree::MILLI};
use crate::{
    broadcast::tree::wire::TreeMessage,
    detector::neighbors::MAX_NEIGHBORS,
    message::lists::Watermark,
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Sequence},
    },
};

/// What a subscriber got: the numbers of messages, and those of gaps as errors.
type Got = Vec<Result<u64, (u64, u64)>>;

const CURRENT: Features = Features::SUPPORTED;

impl World {
    pub(super) fn current(size: usize) -> Self {
        Self::mixed(&vec![CURRENT; size], Dissemination::default())
    }

    /// Publishes, and waits until the messages have spread.
    fn spread(&mut self, count: usize) {
        self.publish(count);
        self.pass(SECOND);
    }

    fn leave(&mut self, at: usize) {
        self.handle(at, Input::Leave(5 * SECOND));
        self.pass(5 * SECOND);
    }

    fn start_origin_again(&mut self, epoch: u64) {
        self.join(0, epoch, CURRENT);
        self.pass(SECOND);
    }

    fn got(&self, at: usize) -> Got {
        self.processes[at].topics.clone()
    }

    /// Starts a node with the epoch of its clock, and has it join a member.
    fn join_now(&mut self, at: usize, member: usize) {
        self.start_at(at, self.time_of(member).seconds() * 1000, CURRENT);
        self.contact(at, member);
        self.pass(10 * SECOND);
        assert!(!self.processes[at].swim.broadcaster.awaits_watermarks());
    }

    /// Starts a node that joins node 1, which lies about the origin. Returns once it is ready.
    fn join_liar(&mut self, at: usize, epoch: u64, highest: u64) {
        self.start_at(at, 2, CURRENT);
        self.contact(at, 1);
        while !self.processes[at].swim.broadcaster.awaits_watermarks() {
            self.pass(MILLI / 10);
        }
        self.in_flight
            .retain(|_, (_, _, bytes)| *bytes != TreeMessage::<Bytes>::WatermarksRequest.encode());
        let watermarks = vec![Watermark { by: short_id(node(0)), epoch, highest }];
        let bytes = TreeMessage::<Bytes>::Watermarks { pages_left: 0, watermarks }.encode();
        self.handle(at, Input::Received { from: node(1), bytes });
        while self.processes[at].swim.broadcaster.awaits_watermarks() {
            self.pass(MILLI);
        }
    }
}

#[test]
fn an_orderly_restart_causes_neither_a_gap_nor_a_wait() {
    let mut world = World::current(4);
    world.spread(2);
    world.leave(0);
    world.start_origin_again(2);
    world.publish(1);
    world.pass(10 * MILLI);
    assert_eq!(world.got(3), [Ok(1), Ok(2), Ok(1)]);
    world.pass(300 * SECOND);
    assert_eq!(world.got(3), [Ok(1), Ok(2), Ok(1)]);
}

#[test]
fn a_dead_host_delays_the_first_message_after_an_orderly_restart_only_briefly() {
    // In the last case, only the inquiry brings the end marker, as it does to a joiner.
    for (earlier, is_missed) in [(1, false), (0, false), (1, true)] {
        let rumors = Dissemination { repair_interval: None, ..Dissemination::default() };
        let mut world = World::mixed(&[CURRENT; 4], rumors);
        world.processes[3].is_deaf = is_missed;
        world.spread(earlier);
        // Until then, the members take each other for the sides of a partition that has healed.
        world.pass(10 * SECOND);
        world.leave(0);
        world.processes[3].is_deaf = false;
        world.processes[2].is_cut_off = true;
        world.join(0, world.time_of(1).seconds() * 1000, CURRENT);
        world.pass(10 * MILLI);
        world.publish(1);
        world.pass(600 * MILLI);
        assert_eq!(world.got(3), vec![Ok(1); earlier + 1]);
    }
}

#[test]
fn a_start_that_was_missed_as_a_whole_keeps_its_place_if_all_replies_are_late() {
    let mut world = World::current(4);
    world.pass(10 * SECOND);
    world.processes[3].is_deaf = true;
    world.spread(2);
    world.leave(0);
    world.start_origin_again(world.time_of(1).seconds() * 1000);
    world.processes[3].is_deaf = false;
    world.publish(1);
    world.pass(2 * MILLI);
    let replies = std::mem::take(&mut world.in_flight);
    world.processes[3].is_deaf = true;
    world.pass(700 * MILLI);
    world.processes[3].is_deaf = false;
    world.in_flight.extend(replies);
    world.deliver_all();
    world.pass(SECOND);
    assert_eq!(world.got(3), [Ok(1), Ok(2), Ok(1)]);
}

#[test]
fn what_an_inquiry_has_found_is_fetched_even_if_its_first_member_is_gone() {
    for gone in [1, 2] {
        let rumors = Dissemination { repair_interval: None, ..Dissemination::default() };
        let mut world = World::mixed(&[CURRENT; 4], rumors);
        world.processes[3].is_deaf = true;
        world.spread(1);
        world.leave(0);
        world.start_origin_again(2);
        world.processes[3].is_deaf = false;
        world.publish(1);
        world.pass(10 * MILLI);
        world.processes[gone].is_cut_off = true;
        world.pass(SECOND / 2);
        assert_eq!(world.got(3), [Ok(1), Ok(1)], "without {gone}");
    }
}

#[test]
fn a_rolling_restart_of_more_members_than_neighbors_causes_no_gap() {
    const SIZE: usize = 36;
    let mut world = World::current(SIZE);
    let mut published = 0;
    let mut owed_after = [0; SIZE];
    for (at, after) in owed_after.iter_mut().enumerate().take(6) {
        world.handle(at, Input::Leave(5 * SECOND));
        while world.processes[at].is_running() {
            for origin in (0..6).filter(|origin| *origin != at) {
                world.call(origin, |swim, now| swim.publish(now, [tree::entry()])).unwrap();
                published += 1;
            }
            world.pass(SECOND);
        }
        assert!(!world.processes[at].swim.has_undelivered_topics());
        world.join(at, 2, CURRENT);
        world.pass(10 * MILLI);
        assert!(!world.processes[at].swim.broadcaster.awaits_watermarks());
        *after = published;
    }
    world.pass(150 * SECOND);
    for (at, after) in owed_after.into_iter().enumerate() {
        let got = world.got(at);
        assert!(got.iter().all(Result::is_ok), "{at} got {got:?}");
        assert!(got.len() >= published - after, "{at} got {got:?}");
    }
}

#[test]
fn starts_that_a_subscriber_has_missed_arrive_in_their_order() {
    let mut world = World::current(4);
    world.spread(1);
    world.leave(0);
    world.processes[3].is_cut_off = true;
    world.start_origin_again(2);
    world.spread(3);
    world.leave(0);
    world.processes[3].is_cut_off = false;
    // The next start publishes before a digest can name the one in between.
    world.processes[3].is_deaf = true;
    world.start_origin_again(3);
    world.pass(20 * SECOND);
    world.processes[3].is_deaf = false;
    world.spread(2);
    assert_eq!(world.got(3), [Ok(1), Ok(1), Ok(2), Ok(3), Ok(1), Ok(2)]);
}

#[test]
fn a_node_that_was_ready_apart_from_the_cluster_gets_the_former_start_first() {
    // In the first case the other side is young, and in the second one no message of the new start is missed.
    for (apart, missed) in [(0, 1), (20, 0)] {
        let mut world = World::current(1);
        let epoch = |world: &World| world.time_of(0).seconds() * 1000;
        (0..4).for_each(|at| world.start_at(at, epoch(&world), CURRENT));
        world.contact(1, 0);
        world.contact(3, 2);
        world.pass(SECOND);
        world.spread(2);
        world.leave(0);
        world.start_origin_again(epoch(&world));
        world.spread(missed);
        world.pass(apart * SECOND);
        world.contact(3, 1);
        world.pass(10 * MILLI);
        world.spread(2 - missed);
        world.pass(20 * SECOND);
        assert_eq!(world.got(3), [Ok(1), Ok(2), Ok(1), Ok(2)], "apart for {apart} s more");
    }
}

#[test]
fn after_a_crash_come_what_members_have_kept_and_an_uncertain_gap() {
    let mut world = World::current(4);
    world.spread(1);
    world.processes[3].is_deaf = true;
    world.spread(2);
    world.start_origin_again(2);
    world.processes[3].is_deaf = false;
    world.spread(1);
    for at in 1..4 {
        assert_eq!(world.got(at), [Ok(1), Ok(2), Ok(3), UNCERTAIN, Ok(1)]);
    }
}

#[test]
fn an_origin_that_stays_failed_is_one_gap_and_a_member_that_never_published_is_none() {
    let mut world = World::current(4);
    world.spread(1);
    world.join(4, 1, CURRENT);
    world.pass(5 * SECOND);
    world.stop(0, ProcessState::Ended);
    world.stop(2, ProcessState::Ended);
    world.pass(100 * SECOND);
    assert_eq!(world.got(3), [Ok(1)], "it may only be cut off");
    world.start_at(5, 1, CURRENT);
    world.contact(5, 1);
    world.pass(600 * SECOND);
    assert_eq!(world.got(3), [Ok(1), UNCERTAIN]);
    assert_eq!(world.got(4), [UNCERTAIN], "it knows of the origin by its watermark");
    assert_eq!(world.got(5), [], "it has joined after the failure");
}

#[test]
fn a_gap_follows_late_messages_of_an_origin_that_had_failed_before_the_join() {
    let mut world = World::current(4);
    world.spread(1);
    (1..3).for_each(|at| world.processes[at].is_deaf = true);
    world.spread(1);
    world.processes[3].is_cut_off = true;
    world.stop(0, ProcessState::Ended);
    world.pass(40 * SECOND);
    (1..3).for_each(|at| world.processes[at].is_deaf = false);
    world.start_at(4, 1, CURRENT);
    world.contact(4, 1);
    world.pass(5 * SECOND);
    assert_eq!(world.got(4), []);
    world.processes[3].is_cut_off = false;
    world.pass(200 * SECOND);
    assert_eq!(world.got(4), [Ok(2), UNCERTAIN]);
}

#[test]
fn without_a_witness_even_the_first_message_of_a_start_is_not_lost_unseen() {
    for away in [1, 60] {
        let mut world = World::current(2);
        world.processes[1].is_cut_off = true;
        world.publish(1);
        world.pass(away * SECOND);
        world.processes[1].is_cut_off = false;
        world.start_origin_again(2);
        world.pass(15 * SECOND);
        assert_eq!(world.got(1), [UNCERTAIN], "away for {away} s");
    }
}

#[test]
fn a_start_that_has_crashed_unheard_is_a_gap_once_its_node_publishes() {
    for away in [1, 60] {
        let mut world = World::current(3);
        world.processes[0].is_cut_off = true;
        world.publish(1);
        world.pass(away * SECOND);
        world.start_origin_again(2);
        world.pass(30 * SECOND);
        assert_eq!(world.got(2), [], "it may never publish");
        world.spread(1);
        assert_eq!(world.got(2), [UNCERTAIN, Ok(1)], "away for {away} s");
    }
}

#[test]
fn a_subscriber_that_was_away_for_long_learns_of_its_gap_without_a_further_message() {
    // By the second epoch, its clock is years ahead.
    for epoch in [1, 2_000_000_000_000] {
        let mut world = World::current(2);
        world.join(2, epoch, CURRENT);
        world.pass(SECOND);
        world.spread(1);
        world.processes[2].is_cut_off = true;
        world.pass(200 * SECOND);
        world.spread(3);
        world.pass(200 * SECOND);
        world.processes[2].topics.clear();
        world.processes[2].is_cut_off = false;
        world.pass(60 * SECOND);
        assert_eq!(world.got(2), [Err((2, 3)), Ok(4)], "epoch {epoch}");
    }
}

#[test]
fn the_return_of_a_member_causes_no_gap_at_others() {
    let mut world = World::current(3);
    world.processes[2].is_cut_off = true;
    world.spread(1);
    world.leave(0);
    world.call(1, |swim, now| swim.forget(now, node(0))).unwrap();
    world.pass(200 * SECOND);
    let epoch = world.time_of(1).seconds() * 1000;
    world.start_at(3, epoch, CURRENT);
    world.contact(3, 1);
    world.pass(SECOND);
    world.processes[2].is_cut_off = false;
    world.pass(200 * SECOND);
    assert!(world.got(2).contains(&UNCERTAIN));
    assert_eq!(world.got(3), []);
}

#[test]
fn an_origin_that_has_come_and_gone_unnoticed_is_a_gap() {
    let mut world = World::current(3);
    world.processes[2].is_cut_off = true;
    world.join(3, 1, CURRENT);
    world.pass(SECOND);
    let entry = tree::entry();
    world.call(3, |swim, now| swim.publish(now, [entry])).unwrap();
    world.leave(3);
    world.call(0, |swim, now| swim.forget(now, node(3))).unwrap();
    world.pass(10 * SECOND);
    world.processes[2].is_cut_off = false;
    world.join(4, 1, CURRENT);
    world.pass(200 * SECOND);
    assert_eq!([1, 2, 4].map(|at| world.got(at)), [vec![Ok(1)], vec![UNCERTAIN], vec![]]);
}

#[test]
fn a_leave_waits_until_the_members_have_all_messages() {
    let mut world = World::current(2);
    world.processes[1].is_deaf = true;
    world.publish(3);
    world.handle(0, Input::Leave(9 * SECOND));
    world.pass(6 * SECOND);
    assert!(world.processes[0].is_running());
    world.processes[1].is_deaf = false;
    world.pass(SECOND);
    assert!(!world.processes[0].is_running());
    assert!(!world.processes[0].swim.has_undelivered_topics());
    world.pass(300 * SECOND);
    assert_eq!(world.got(1), [Ok(1), Ok(2), Ok(3)]);
}

#[test]
fn a_restarted_node_that_knows_only_a_leaving_member_gets_no_old_messages() {
    for is_dialer in [false, true] {
        let mut world = World::current(2);
        world.spread(3);
        world.pass(10 * SECOND);
        world.start_at(1, world.time_of(0).seconds() * 1000, CURRENT);
        world.processes[1].swim.broadcaster.set_topics_promised(true);
        world.pass(MILLI);
        world.publish(1);
        world.handle(0, Input::Leave(5 * SECOND));
        world.in_flight.clear();
        if is_dialer {
            world.contact(1, 0);
        } else {
            world.connect(0, 1);
        }
        world.pass(30 * SECOND);
        assert_eq!(world.got(1), [Ok(4)], "dialer: {is_dialer}");
        assert!(!world.processes[0].swim.has_undelivered_topics());
    }
}

#[test]
fn a_held_batch_that_turns_out_to_be_old_begins_no_replay() {
    let mut world = World::current(2);
    world.spread(1);
    world.publish(1);
    let queued = world.in_flight.clone();
    world.spread(2);
    world.pass(10 * SECOND);
    world.start_at(1, world.time_of(0).seconds() * 1000, CURRENT);
    world.processes[1].swim.broadcaster.set_topics_promised(true);
    world.contact(0, 1);
    while world.processes[1].swim.live() == 0 {
        world.pass(MILLI / 10);
    }
    for (_, _, bytes) in queued.into_values().filter(|(from, ..)| *from == 0) {
        world.handle(1, Input::Received { from: node(0), bytes });
    }
    world.publish(1);
    world.pass(30 * SECOND);
    assert_eq!(world.got(1), [Ok(5)]);
}

#[test]
fn a_leave_keeps_its_deadline_and_its_marker_counts_what_is_lost() {
    let mut world = World::current(2);
    world.publish(3);
    world.in_flight.clear();
    world.handle(0, Input::Leave(50 * MILLI));
    world.pass(51 * MILLI);
    assert!(!world.processes[0].is_running());
    assert!(world.processes[0].swim.has_undelivered_topics());
    world.pass(300 * SECOND);
    assert_eq!(world.got(1), [Err((1, 3))]);
}

#[test]
fn a_member_that_has_just_crashed_does_not_make_a_leave_incomplete() {
    let mut world = World::current(3);
    world.spread(1);
    world.stop(2, ProcessState::Ended);
    world.handle(0, Input::Leave(SECOND));
    world.pass(2 * SECOND);
    assert!(!world.processes[0].swim.has_undelivered_topics());
}

#[test]
fn messages_of_an_epoch_that_a_member_refuses_are_a_gap_there() {
    let mut world = World::current(3);
    world.processes[2].is_cut_off = true;
    world.spread(2);
    // Only now the origin learns of a start with a clock that was ahead.
    let features = vec![vec![0].into(), crate::pack_features(CURRENT)];
    let profile = Profile { addresses: features, ..Profile::default() };
    let issued = world.time_of(0).seconds();
    let header = RecordHeader { session: 99, issued, ..header(9, 1) };
    world.replay(0, node(1), &[Record::sign(header, profile, &signer(0))]);
    world.pass(SECOND);
    world.processes[2].is_cut_off = false;
    // Of all that members have, only the first entry of the new epoch reaches it.
    let moved = world.processes[0].swim.own().version.epoch;
    let marker = world.processes[0]
        .swim
        .broadcaster
        .tree()
        .topics
        .last_batch(node(0), moved)
        .unwrap()
        .clone();
    let bytes = TreeMessage::Batches(vec![marker.whole]).encode();
    world.processes[2].is_deaf = true;
    world.handle(2, Input::Received { from: node(1), bytes });
    world.pass(5 * SECOND);
    world.processes[2].is_deaf = false;
    world.spread(1);
    assert_eq!(world.got(1), [Ok(1), Ok(2), Ok(2)]);
    assert_eq!(world.got(2), [Err((1, 2)), Ok(2)]);
}

#[test]
fn a_forgotten_origin_is_heard_again_with_a_clock_that_was_set_back() {
    let mut world = World::current(3);
    world.leave(0);
    world.start_origin_again(9);
    world.spread(2);
    world.leave(0);
    world.call(1, |swim, now| swim.forget(now, node(0))).unwrap();
    world.pass(5 * SECOND);
    world.start_origin_again(5);
    world.pass(10 * SECOND);
    world.spread(1);
    assert_eq!(world.got(1), [Ok(1), Ok(2), Ok(1)]);
}

#[test]
fn a_start_before_the_clock_was_set_back_does_not_end_the_one_after_it() {
    let mut world = World::current(3);
    world.leave(0);
    world.start_origin_again(9);
    world.processes[2].is_deaf = true;
    world.spread(2);
    world.leave(0);
    world.call(1, |swim, now| swim.forget(now, node(0))).unwrap();
    world.call(2, |swim, now| swim.forget(now, node(0))).unwrap();
    world.pass(5 * SECOND);
    world.start_origin_again(5);
    world.pass(10 * SECOND);
    world.processes[2].is_deaf = false;
    world.spread(1);
    world.pass(30 * SECOND);
    world.spread(1);
    assert_eq!(world.got(2).last(), Some(&Ok(2)));
    world.spread(1);
    assert_eq!(world.got(2).last(), Some(&Ok(3)));
}

#[test]
fn a_late_batch_from_before_the_clock_was_set_back_does_not_silence_the_origin() {
    let mut world = World::current(3);
    world.spread(1);
    let origin = &world.processes[0].swim;
    let epoch = origin.broadcaster.tree().topics.last().0 + 1000;
    let id = BatchId { sequence: Sequence::Topics, origin: node(0), epoch, first: 1 };
    let late = Batch::sign(id, &[tree::entry()], &origin.signer);
    let bytes = TreeMessage::Batches(vec![late.whole]).encode();
    world.handle(2, Input::Received { from: node(1), bytes });
    world.pass(5 * SECOND);
    world.spread(2);
    world.pass(30 * SECOND);
    assert!(world.got(2).ends_with(&[Ok(2), Ok(3)]), "{:?}", world.got(2));
    assert_eq!(world.got(1), [Ok(1), Ok(2), Ok(3)], "it has not fetched the late one");
}

#[test]
fn a_false_watermark_hides_nothing_after_the_first_message() {
    for (epoch, highest) in [(1, 3), (1, u64::MAX), (u64::MAX, 1)] {
        let mut world = World::current(4);
        world.spread(2);
        world.join_liar(4, epoch, highest);
        world.pass(5 * SECOND);
        world.spread(1);
        world.processes[4].is_deaf = true;
        world.spread(1);
        world.processes[4].is_deaf = false;
        world.spread(1);
        world.pass(5 * SECOND);
        assert!(world.got(4).ends_with(&[Ok(3), Ok(4), Ok(5)]), "epoch {epoch}, number {highest}");
    }
}

#[test]
fn a_true_watermark_that_no_second_member_confirms_causes_no_replay() {
    // After a minute the origin has failed, so the joiner gets no record of it.
    for away in [0, 60] {
        let mut world = World::current(2);
        world.spread(1);
        world.spread(1);
        world.processes[0].is_cut_off = true;
        world.pass(away * SECOND);
        world.join_now(2, 1);
        world.processes[0].is_cut_off = false;
        world.pass(40 * SECOND);
        world.spread(1);
        assert_eq!(world.got(2), [Ok(3)], "away for {away} s");
    }
}

#[test]
fn a_joiner_gets_no_replay_of_the_starts_before_an_unconfirmed_watermark() {
    // After 200 s, members have only the last batch of each start.
    for (away, restarts) in [(60, false), (60, true), (200, true)] {
        let mut world = World::current(2);
        world.spread(2);
        world.leave(0);
        world.start_origin_again(2);
        world.spread(1);
        world.processes[0].is_cut_off = true;
        world.pass(away * SECOND);
        world.join_now(2, 1);
        world.processes[0].is_cut_off = false;
        if restarts {
            world.start_origin_again(3);
            world.spread(1);
        }
        world.pass(40 * SECOND);
        world.spread(1);
        let mut got = world.got(2);
        got.retain(|it| *it != UNCERTAIN);
        let expected = if restarts { vec![Ok(1), Ok(2)] } else { vec![Ok(2)] };
        assert_eq!(got, expected, "away for {away} s, restarts: {restarts}");
    }
}

#[test]
fn an_origin_that_was_forgotten_before_the_join_says_where_it_was() {
    let mut world = World::current(2);
    world.spread(3);
    world.processes[0].is_cut_off = true;
    world.pass(200 * SECOND);
    world.call(1, |swim, now| swim.forget(now, node(0))).unwrap();
    world.pass(200 * SECOND);
    world.join_now(2, 1);
    world.processes[0].is_cut_off = false;
    world.contact(0, 1);
    world.spread(1);
    world.pass(60 * SECOND);
    assert_eq!(world.got(2), [Ok(4)]);
}

#[test]
fn a_reply_to_the_repair_request_of_the_former_process_is_no_replay() {
    for is_ready in [false, true] {
        let mut world = World::current(4);
        world.spread(1);
        let old = world.processes[0]
            .swim
            .broadcaster
            .tree()
            .topics
            .last_batch(node(0), 1)
            .unwrap()
            .clone();
        world.spread(1);
        world.join(3, 2, CURRENT);
        while !world.processes[3].swim.broadcaster.awaits_watermarks() {
            world.pass(MILLI / 10);
        }
        if is_ready {
            world.pass(SECOND);
        }
        let bytes = TreeMessage::Batches(vec![old.whole]).encode();
        world.handle(3, Input::Received { from: node(0), bytes });
        world.pass(5 * SECOND);
        world.spread(1);
        assert_eq!(world.got(3), [Ok(3)], "ready: {is_ready}");
    }
}

#[test]
fn a_start_that_only_digests_have_named_comes_before_the_next_one() {
    let mut world = World::current(3);
    world.processes[2].is_cut_off = true;
    world.join(3, 1, CURRENT);
    world.pass(100 * MILLI);
    world.call(3, |swim, now| swim.publish(now, [tree::entry(), tree::entry()])).unwrap();
    world.handle(3, Input::Leave(SECOND));
    world.pass(SECOND);
    world.call(0, |swim, now| swim.forget(now, node(3))).unwrap();
    world.call(1, |swim, now| swim.forget(now, node(3))).unwrap();
    world.processes[2].is_cut_off = false;
    while world.processes[2].swim.broadcaster.tree().topics.next_due().is_none() {
        world.pass(MILLI);
    }
    // With the epoch of its clock, it does not look like a process that has been apart.
    world.start_at(3, world.time_of(0).seconds() * 1000, CURRENT);
    world.contact(3, 2);
    world.pass(10 * MILLI);
    world.call(3, |swim, now| swim.publish(now, [tree::entry()])).unwrap();
    world.pass(20 * SECOND);
    assert_eq!(world.got(2), [Ok(1), Ok(2), Ok(1)]);
}

#[test]
fn nodes_that_join_each_other_do_not_wait_for_watermarks() {
    let mut world = World::current(0);
    (0..2).for_each(|at| world.start_at(at, 1, CURRENT));
    world.contact(0, 1);
    world.contact(1, 0);
    world.pass(20 * MILLI);
    world.assert_agreement();
    assert!(world.running().all(|process| !process.swim.broadcaster.awaits_watermarks()));
}

#[test]
fn digests_go_only_to_neighbors() {
    let mut world = World::current(MAX_NEIGHBORS + 16);
    world.spread(1);
    let mut receivers = std::collections::BTreeSet::new();
    // Each message is in flight for longer than a step.
    for _ in 0..2000 {
        world.pass(MILLI * 3 / 4);
        for (from, to, bytes) in world.in_flight.values() {
            if matches!(TreeMessage::read(bytes), Ok(TreeMessage::Digest(_))) {
                receivers.insert((*from, *to));
            }
        }
    }
    assert!(!receivers.is_empty());
    for (from, to) in receivers {
        let swim = &world.processes[from].swim;
        let neighbors = swim.prober.random_members(MAX_NEIGHBORS, swim.node(), &mut world.rng);
        assert!(neighbors.contains(&world.processes[to].node()), "from {from} to {to}");
    }
}

#[test]
fn a_restarted_node_that_members_reach_first_gets_no_replay() {
    let mut world = World::current(4);
    world.spread(2);
    world.start_at(3, world.time_of(0).seconds() * 1000, CURRENT);
    world.processes[3].is_cut_off = true;
    world.spread(1);
    world.processes[3].is_cut_off = false;
    world.pass(10 * SECOND);
    world.spread(1);
    assert_eq!(world.got(3), [Ok(3), Ok(4)]);
}
