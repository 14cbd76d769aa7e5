//! Tests of fanout routing.

use bytes::Bytes;

use super::harness::{
    ALL, EPOCH, ReceivedItem, TopicHarness, TopicOutput, block, config, fanout, one_byte_messages,
};
use crate::{
    OverflowPolicy, Routing, TopicConfig,
    stats::UndeliveredState,
    topic::FetchLimit,
    wire::{EndReason, GapReason, RefusedWhy, Resume},
};

#[test]
fn every_subscriber_gets_every_message_in_order_and_one_notification() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    (1..4).for_each(|conn| harness.subscribe(conn));
    harness.take_outputs();
    harness.publish(9, block(["a", "b"])).expect("accepted");
    harness.publish(8, block(["c"])).expect("accepted");
    assert_eq!(
        harness.take_outputs(),
        [TopicOutput::Ready(1), TopicOutput::Ready(2), TopicOutput::Ready(3)]
    );
    for conn in 1..4 {
        let texts = ["a", "b", "c"].map(Bytes::from);
        let expected: Vec<_> =
            (1..).zip(texts).map(|(seq, text)| ReceivedItem::Message(seq, text)).collect();
        assert_eq!(harness.take(conn, ALL), (expected, false));
    }
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    assert_eq!(harness.take_outputs().len(), 3);
}

#[test]
fn a_receipt_has_the_first_number_and_the_subscriber_count() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    harness.submit(9, Some(5), one_byte_messages(2)).expect("accepted");
    harness.subscribe(1);
    harness.submit(9, Some(6), one_byte_messages(3)).expect("accepted");
    let outputs = harness.take_outputs();
    assert!(outputs.contains(&TopicOutput::Receipt(9, 5, 1, 2, 0)), "{outputs:?}");
    assert!(outputs.contains(&TopicOutput::Subscribed(1, 3)), "{outputs:?}");
    assert!(outputs.contains(&TopicOutput::Receipt(9, 6, 3, 3, 1)), "{outputs:?}");
}

#[test]
fn dropping_the_oldest_leaves_exactly_the_limit() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 5);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(4)).expect("accepted");
    harness.publish(9, one_byte_messages(4)).expect("accepted");
    assert_eq!(harness.topic.stats().queued.messages, 5);
    assert_eq!(harness.numbers(1), [-1, -3, 4, 5, 6, 7, 8]);
    harness.publish(9, one_byte_messages(12)).expect("accepted");
    assert_eq!(harness.numbers(1), [-9, -15, 16, 17, 18, 19, 20]);
    assert_eq!((harness.topic.stats().dropped.oldest, harness.topic.stats().gaps), (10, 2));
}

#[test]
fn dropping_the_newest_leaves_exactly_the_limit() {
    let mut harness = fanout(OverflowPolicy::DropNewest, 5);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(4)).expect("accepted");
    harness.publish(9, one_byte_messages(4)).expect("accepted");
    harness.publish(9, one_byte_messages(4)).expect("accepted");
    assert_eq!(harness.take(1, FetchLimit { messages: 3, ..ALL }).0.len(), 3);
    harness.publish(9, one_byte_messages(2)).expect("accepted");
    assert_eq!(harness.numbers(1), [4, 5, -6, -12, 13, 14]);
    assert_eq!(harness.topic.stats().dropped.newest, 7);
}

#[test]
fn bytes_are_limited_as_messages_are() {
    for (policy, expected) in [
        (OverflowPolicy::DropOldest, vec![-1, -1, 2, 3]),
        (OverflowPolicy::DropNewest, vec![1, 2, -3, -3]),
    ] {
        let limits = TopicConfig { max_bytes: 10, ..config(Routing::Fanout, policy, 100) };
        let mut harness = TopicHarness::new(limits);
        harness.subscribe(1);
        harness.publish(9, block(["12345", "12345", "1"])).expect("accepted");
        assert_eq!(harness.numbers(1), expected, "{policy:?}");
    }
}

#[test]
fn only_the_slow_subscriber_is_disconnected() {
    let mut harness = fanout(OverflowPolicy::Disconnect, 3);
    (1..4).for_each(|conn| harness.subscribe(conn));
    harness.publish(9, one_byte_messages(2)).expect("accepted");
    assert_eq!((harness.numbers(1), harness.numbers(3)), (vec![1, 2], vec![1, 2]));
    harness.take_outputs();
    harness.publish(9, one_byte_messages(2)).expect("accepted");
    let outputs = harness.take_outputs();
    assert_eq!(outputs[..2], [TopicOutput::Ended(2, EndReason::Lagging), TopicOutput::Cut(2)]);
    assert_eq!(
        (harness.numbers(1), harness.numbers(2), harness.numbers(3)),
        (vec![3, 4], vec![], vec![3, 4])
    );
    assert_eq!((harness.topic.stats().subscribers, harness.topic.stats().dropped.ended), (2, 4));
}

#[test]
fn a_full_window_holds_messages_back_until_an_ack() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    // The window has room for two blocks of one byte each.
    harness.resume(1, 10, None).expect("subscribed");
    (0..5).for_each(|_| harness.publish(9, one_byte_messages(1)).expect("accepted"));
    assert_eq!(harness.numbers(1), [1, 2]);
    harness.take_outputs();
    assert_eq!(harness.seen(1, 3), Ok(()));
    assert_eq!((harness.take_outputs(), harness.topic.stats().ignored), (vec![], 1));
    harness.seen(1, 1).expect("subscribed");
    assert_eq!(harness.take_outputs(), [TopicOutput::Ready(1)]);
    assert_eq!(harness.numbers(1), [3]);
    harness.seen(1, 3).expect("subscribed");
    assert_eq!(harness.numbers(1), [4, 5]);
    assert!(!harness.topic.is_drained());
    harness.seen(1, 5).expect("subscribed");
    assert!(harness.topic.is_drained());
    assert_eq!((harness.topic.stats().confirmed, harness.memory.used()), (5, 0));
}

#[test]
fn a_block_longer_than_the_window_goes_alone() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    harness.resume(1, 0, None).expect("subscribed");
    harness.publish(9, one_byte_messages(9)).expect("accepted");
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    assert_eq!(harness.numbers(1).len(), 9);
    harness.seen(1, 5).expect("subscribed");
    assert_eq!(harness.numbers(1), [0; 0]);
    harness.seen(1, 9).expect("subscribed");
    assert_eq!(harness.numbers(1), [10]);
}

#[test]
fn many_dropped_ranges_are_sent_as_one_gap() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 2);
    harness.resume(1, 1, None).expect("subscribed");
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    assert_eq!(harness.numbers(1), [1]);
    harness.take_outputs();
    (0..10).for_each(|_| harness.publish(9, one_byte_messages(1)).expect("accepted"));
    assert_eq!(harness.take_outputs(), []);
    harness.seen(1, 1).expect("subscribed");
    assert_eq!(harness.take(1, ALL).0.len(), 2);
    assert_eq!(harness.topic.stats().gaps, 1);
}

#[test]
fn a_resumed_subscriber_gets_a_gap_for_what_it_missed() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    harness.publish(9, one_byte_messages(5)).expect("accepted");
    let resumed = |epoch, after| {
        let mut harness = fanout(OverflowPolicy::DropOldest, 100);
        harness.publish(9, one_byte_messages(5)).expect("accepted");
        harness.resume(1, 100, Some(Resume { epoch, after })).expect("subscribed");
        harness.take_outputs()
    };
    let gap = |from, reason| [TopicOutput::Subscribed(1, 6), TopicOutput::Gap(1, from, 5, reason)];
    assert_eq!(resumed(EPOCH, 2), gap(3, GapReason::Away));
    assert_eq!(resumed(EPOCH, 5), [TopicOutput::Subscribed(1, 6)]);
    assert_eq!(resumed(EPOCH, u64::MAX), [TopicOutput::Subscribed(1, 6)]);
    assert_eq!(resumed(EPOCH + 1, 9), gap(1, GapReason::Restarted));
}

#[test]
fn refusals_leave_nothing_behind() {
    let short =
        TopicConfig { max_message_size: 3, ..config(Routing::Fanout, OverflowPolicy::Block, 9) };
    let mut harness = TopicHarness::new(short);
    harness.subscribe(1);
    assert_eq!(harness.resume(1, 1, None), Err(RefusedWhy::AlreadySubscribed));
    assert_eq!(harness.publish(9, block(["abc", "abcd"])), Err(RefusedWhy::TooLarge));
    assert_eq!(harness.unsubscribe(2), Err(RefusedWhy::NotSubscribed));
    assert_eq!(harness.seen(2, 1), Err(RefusedWhy::NotSubscribed));
    harness.memory.set_limit(10);
    assert_eq!(harness.publish(9, one_byte_messages(1)), Err(RefusedWhy::Memory));
    harness.topic.stop_accepting();
    assert_eq!(harness.publish(9, one_byte_messages(1)), Err(RefusedWhy::Stopping));
    assert_eq!(harness.resume(3, 1, None), Err(RefusedWhy::Stopping));
    assert_eq!(
        (harness.numbers(1), harness.memory.used(), harness.topic.stats().next),
        (vec![], 0, 1)
    );
    assert_eq!(harness.topic.stats().refused[&RefusedWhy::TooLarge], 2);
}

#[test]
fn credit_is_granted_when_half_of_it_is_used_even_by_refused_messages() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 1_000);
    let hundred = || block(["x".repeat(96)]);
    (0..4).for_each(|_| harness.publish(9, hundred()).expect("accepted"));
    assert_eq!(harness.take_outputs(), []);
    harness.topic.stop_accepting();
    assert_eq!(harness.publish(9, hundred()), Err(RefusedWhy::Stopping));
    assert_eq!(harness.take_outputs(), [TopicOutput::Credit(9, 1_500)]);
}

#[test]
fn smaller_limits_apply_to_what_is_queued() {
    for (policy, expected) in [
        (OverflowPolicy::DropOldest, vec![-1, -7, 8, 9]),
        (OverflowPolicy::DropNewest, vec![1, 2, -3, -9]),
        (OverflowPolicy::Disconnect, vec![]),
        (OverflowPolicy::Block, (1..10).collect()),
    ] {
        let mut harness = fanout(policy, 100);
        harness.subscribe(1);
        [4, 4, 1]
            .into_iter()
            .for_each(|count| harness.publish(9, one_byte_messages(count)).expect("accepted"));
        harness.reconfigure(config(Routing::Fanout, policy, 2));
        assert_eq!(harness.numbers(1), expected, "{policy:?}");
        assert_eq!(harness.memory.used(), 0);
    }
}

#[test]
fn a_subscriber_that_leaves_during_a_drain_is_reported() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 2);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(3)).expect("accepted");
    harness.topic.stop_accepting();
    harness.remove_conn(1);
    let undelivered: Vec<_> = harness
        .end(EndReason::Stopping)
        .iter()
        .map(|range| (range.from, range.to, range.state))
        .collect();
    assert_eq!(undelivered, [(1, 1, UndeliveredState::Dropped), (2, 3, UndeliveredState::Queued)]);
}

#[test]
fn undelivered_messages_are_reported_by_subscriber_and_range() {
    let mut harness = fanout(OverflowPolicy::DropNewest, 3);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(2)).expect("accepted");
    harness.numbers(1);
    harness.seen(1, 1).expect("subscribed");
    [2, 5, 2]
        .into_iter()
        .for_each(|count| harness.publish(9, one_byte_messages(count)).expect("accepted"));
    harness.take(1, FetchLimit { messages: 2, ..ALL });
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    let undelivered: Vec<_> = harness
        .end(EndReason::Stopping)
        .iter()
        .map(|range| (range.from, range.to, range.state))
        .collect();
    let expected = [
        (2, 4, UndeliveredState::Unconfirmed),
        (5, 5, UndeliveredState::Queued),
        (6, 11, UndeliveredState::Dropped),
        (12, 12, UndeliveredState::Queued),
    ];
    assert_eq!(undelivered, expected);
    let expected_outputs = [
        TopicOutput::Gap(1, 6, 11, GapReason::Dropped),
        TopicOutput::Ended(1, EndReason::Stopping),
    ];
    assert!(harness.take_outputs().ends_with(&expected_outputs));
    assert!(harness.topic.is_drained() && harness.memory.used() == 0);
}

#[test]
fn a_slow_subscriber_pins_only_what_it_waits_for() {
    let mut harness = fanout(OverflowPolicy::DropNewest, 10);
    (1..3).for_each(|conn| harness.subscribe(conn));
    for _ in 0..1_000 {
        harness.publish(9, one_byte_messages(1)).expect("accepted");
        harness.numbers(1);
    }
    let one = harness.memory.used() / 10;
    assert!(one < 300, "{one}");
    assert_eq!(harness.numbers(2).len(), 12);
    assert_eq!(harness.memory.used(), 0);
}
