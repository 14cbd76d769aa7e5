//! Tests of topics that block their publishers.

use std::time::Duration;

use super::harness::{
    ALL, TopicHarness, TopicOutput, WINDOW, block, config, fanout, one_byte_messages, queue,
};
use crate::{
    OverflowPolicy, Routing, TopicConfig,
    stats::UndeliveredState,
    topic::FetchLimit,
    wire::{EndReason, RefusedWhy},
};

const TIMEOUT: Duration = Duration::from_secs(5);

#[test]
fn parked_blocks_are_admitted_in_order_as_there_is_room() {
    let mut harness = fanout(OverflowPolicy::Block, 4);
    harness.subscribe(1);
    harness.take_outputs();
    harness.submit(7, Some(1), one_byte_messages(3)).expect("accepted");
    harness.submit(8, Some(2), one_byte_messages(3)).expect("parked");
    harness.submit(9, Some(3), one_byte_messages(1)).expect("parked");
    let receipt = |conn, number, first, count| TopicOutput::Receipt(conn, number, first, count, 1);
    assert_eq!(harness.take_outputs(), [TopicOutput::Ready(1), receipt(7, 1, 1, 3)]);
    let stats = harness.topic.stats();
    assert_eq!((stats.queued.messages, stats.parked.messages, stats.blocked), (4, 3, true));
    assert_eq!(harness.take(1, FetchLimit { messages: 2, ..ALL }).0.len(), 2);
    assert_eq!(harness.take_outputs(), [receipt(8, 2, 4, 3)]);
    assert_eq!(harness.numbers(1), [3, 4, 5, 6, 7]);
    assert_eq!(harness.take_outputs(), [receipt(9, 3, 7, 1)]);
    assert_eq!((harness.topic.stats().parked.messages, harness.topic.deadline()), (0, None));
}

#[test]
fn publishers_wait_for_the_slowest_subscriber() {
    let mut harness = fanout(OverflowPolicy::Block, 2);
    (1..3).for_each(|conn| harness.subscribe(conn));
    harness.publish(9, one_byte_messages(4)).expect("parked");
    assert_eq!(harness.numbers(1), [1, 2]);
    harness.take_outputs();
    assert_eq!(harness.take(2, FetchLimit { messages: 1, ..ALL }).0.len(), 1);
    assert_eq!(harness.take_outputs(), [TopicOutput::Ready(1)]);
    assert_eq!((harness.numbers(1), harness.topic.stats().parked.messages), (vec![3], 1));
    harness.unsubscribe(2).expect("subscribed");
    assert_eq!(harness.numbers(1), [4]);
}

#[test]
fn a_subscriber_that_blocks_for_too_long_is_disconnected() {
    let mut harness = fanout(OverflowPolicy::Block, 1);
    (1..3).for_each(|conn| harness.subscribe(conn));
    harness.publish(9, one_byte_messages(2)).expect("parked");
    assert_eq!(harness.topic.deadline(), Some(harness.now + TIMEOUT));
    harness.advance(TIMEOUT / 2);
    assert_eq!(harness.numbers(1), [1]);
    harness.wake();
    harness.advance(TIMEOUT / 2);
    harness.take_outputs();
    harness.wake();
    assert_eq!(
        harness.take_outputs(),
        [TopicOutput::Ended(2, EndReason::Blocking), TopicOutput::Cut(2), TopicOutput::Ready(1)]
    );
    assert_eq!((harness.numbers(1), harness.topic.deadline()), (vec![2], None));
}

#[test]
fn a_slow_subscriber_that_makes_progress_is_not_disconnected() {
    let mut harness = fanout(OverflowPolicy::Block, 1);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(9)).expect("parked");
    for seq in 1..10 {
        harness.advance(TIMEOUT - Duration::from_millis(1));
        harness.wake();
        assert_eq!(harness.take(1, FetchLimit { messages: 1, ..ALL }).0.len(), 1, "{seq}");
    }
    assert!(harness.topic.is_drained() || harness.topic.stats().queued.messages == 0);
}

#[test]
fn more_than_was_granted_is_refused_while_the_topic_blocks() {
    let mut harness = fanout(OverflowPolicy::Block, 1);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    harness.take_outputs();
    let large = || block(["x".repeat(WINDOW - 10)]);
    harness.publish(9, large()).expect("parked");
    harness.publish(9, large()).expect("one may be longer than what is left");
    assert_eq!(harness.publish(9, one_byte_messages(1)), Err(RefusedWhy::Overrun));
    harness.publish(8, one_byte_messages(1)).expect("another's");
    assert_eq!(harness.take_outputs(), []);
    assert_eq!(harness.numbers(1), [1, 2, 3, 4]);
    assert_eq!(harness.take_outputs().len(), 2, "credit for what was parked");
}

#[test]
fn blocks_with_receipts_have_eight_windows_unless_memory_is_short() {
    for (memory, expected, why) in
        [(100 * WINDOW, 8..9, RefusedWhy::Overrun), (6 * WINDOW, 1..6, RefusedWhy::Memory)]
    {
        let mut harness = queue(OverflowPolicy::Block, 1);
        harness.memory.set_limit(memory);
        harness.publish(9, one_byte_messages(1)).expect("accepted");
        let mut submit =
            |receipt| harness.submit(9, Some(receipt), block(["x".repeat(WINDOW - 4)]));
        let parked = (0..20).take_while(|receipt| submit(*receipt).is_ok()).count();
        assert!(expected.contains(&parked), "{parked}");
        assert_eq!(submit(20), Err(why));
    }
}

#[test]
fn parked_messages_of_a_closed_conn_are_dropped() {
    let mut harness = fanout(OverflowPolicy::Block, 1);
    harness.subscribe(1);
    harness.publish(7, one_byte_messages(2)).expect("parked");
    harness.publish(8, one_byte_messages(1)).expect("parked");
    harness.remove_conn(7);
    assert_eq!(harness.topic.stats().dropped.abandoned, 1);
    assert_eq!(harness.numbers(1), [1, 2]);
    assert_eq!(harness.memory.used(), 0);
}

#[test]
fn a_topic_that_ends_refuses_what_is_parked() {
    let mut harness = fanout(OverflowPolicy::Block, 1);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(3)).expect("parked");
    harness.take_outputs();
    let undelivered = harness.end(EndReason::Removed);
    assert_eq!(
        undelivered.last().map(|range| (range.messages, range.state)),
        Some((2, UndeliveredState::Parked))
    );
    let outputs = harness.take_outputs();
    assert_eq!(
        outputs,
        [
            TopicOutput::Refused(9, RefusedWhy::UnknownTopic, 2),
            TopicOutput::Ended(1, EndReason::Removed)
        ]
    );
    assert_eq!(harness.memory.used(), 0);
}

#[test]
fn a_policy_that_does_not_block_admits_parked_messages() {
    let mut harness = fanout(OverflowPolicy::Block, 2);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(5)).expect("parked");
    harness.reconfigure(config(Routing::Fanout, OverflowPolicy::DropOldest, 2));
    assert_eq!((harness.numbers(1), harness.topic.deadline()), (vec![-1, -3, 4, 5], None));
}

#[test]
fn parked_messages_that_can_never_fit_are_refused_on_reload() {
    let mut harness = fanout(OverflowPolicy::Block, 1);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    harness.publish(9, block(["x".repeat(50)])).expect("parked");
    harness.publish(9, one_byte_messages(1)).expect("parked");
    harness.take_outputs();
    let small = TopicConfig { max_bytes: 20, ..config(Routing::Fanout, OverflowPolicy::Block, 1) };
    harness.reconfigure(small);
    assert_eq!(harness.take_outputs(), [TopicOutput::Refused(9, RefusedWhy::TooLarge, 1)]);
    assert_eq!(harness.numbers(1), [1, 2]);
}

#[test]
fn a_queue_that_blocks_waits_for_room_however_long() {
    let mut harness = queue(OverflowPolicy::Block, 2);
    harness.submit(9, Some(1), one_byte_messages(5)).expect("parked");
    assert_eq!((harness.topic.deadline(), harness.topic.stats().queued.messages), (None, 2));
    harness.subscribe(1);
    assert_eq!(harness.numbers(1), [1, 2]);
    harness.ack(1, &[(1, 1)]);
    assert_eq!(harness.numbers(1), [3]);
    harness.take_outputs();
    harness.ack(1, &[(2, 2)]);
    assert_eq!(harness.numbers(1), [4, 5]);
    assert!(harness.take_outputs().contains(&TopicOutput::Receipt(9, 1, 1, 5, 1)));
    let mut full = TopicHarness::new(config(Routing::Queue, OverflowPolicy::Block, 1));
    full.publish(9, one_byte_messages(1)).expect("accepted");
    full.publish(9, one_byte_messages(1)).expect("parked");
    full.remove_conn(9);
    assert_eq!(full.topic.stats().dropped.abandoned, 1);
}
