//! Tests of queue routing.

use std::{collections::BTreeMap, time::Duration};

use super::harness::{
    ALL, ReceivedItem, TopicHarness, TopicOutput, block, config, one_byte_messages, queue,
};
use crate::{
    OverflowPolicy, Routing, TopicConfig,
    stats::UndeliveredState,
    topic::FetchLimit,
    wire::{AckKind, EndReason, RefusedWhy},
};

const TIMEOUT: Duration = Duration::from_secs(30);

fn redelivered(items: &[ReceivedItem]) -> Vec<(u64, u8)> {
    let each = items.iter().filter_map(|item| match item {
        ReceivedItem::Redelivered(seq, times) => Some((*seq, *times)),
        _ => None,
    });
    each.collect()
}

/// Returns how many messages each of four equal consumers gets from blocks of the given sizes. Each
/// acks its messages as soon as it has `ack_batch` of them.
fn shares(blocks: &[usize], ack_batch: usize) -> Vec<usize> {
    let mut harness = queue(OverflowPolicy::DropOldest, 1_000_000);
    (1..5).for_each(|conn| harness.subscribe(conn));
    let mut counts = [0; 5];
    let mut unacked = [const { Vec::new() }; 5];
    for count in blocks {
        harness.publish(9, one_byte_messages(*count)).expect("accepted");
        for conn in 1..5 {
            let numbers = harness.numbers(conn);
            counts[conn as usize] += numbers.len();
            let unacked = &mut unacked[conn as usize];
            unacked.extend(numbers.into_iter().map(|seq| (seq as u64, 1)));
            if ack_batch <= unacked.len() {
                harness.ack(conn, &std::mem::take(unacked));
            }
        }
    }
    assert_eq!(counts.iter().sum::<usize>(), blocks.iter().sum::<usize>());
    counts[1..].to_vec()
}

#[test]
fn equal_consumers_get_equal_shares() {
    for size in [1, 3, 4, 5, 7, 63, 64, 65, 1_000] {
        for ack_batch in [1, 10, 1_000] {
            let shares = shares(&vec![size; 4_000 / size], ack_batch);
            let (least, most) = (shares.iter().min(), shares.iter().max());
            let (least, most) = (least.expect("four"), most.expect("four"));
            assert!(most * 10 <= least * 11, "{size} {ack_batch}: {shares:?}");
        }
    }
}

#[test]
fn messages_go_to_free_consumers_not_to_slow_ones() {
    let mut harness = queue(OverflowPolicy::DropOldest, 10_000);
    (1..5).for_each(|conn| harness.resume(conn, 100, None).expect("subscribed"));
    harness.publish(9, one_byte_messages(1_000)).expect("accepted");
    let mut fast = 0;
    while let numbers = harness.numbers(4)
        && !numbers.is_empty()
    {
        fast += numbers.len();
        numbers.iter().for_each(|seq| harness.ack(4, &[(*seq as u64, 1)]));
    }
    // The others have a full window of 20 messages each.
    assert_eq!(fast, 1_000 - 3 * 20);
}

#[test]
fn a_consumer_that_acks_gets_more_than_one_that_does_not() {
    let mut harness = queue(OverflowPolicy::DropOldest, 10_000);
    (1..3).for_each(|conn| harness.subscribe(conn));
    let mut taken = [0, 0];
    for _ in 0..100 {
        harness.publish(9, one_byte_messages(1)).expect("accepted");
        taken[0] += harness.numbers(1).len();
        for seq in harness.numbers(2) {
            taken[1] += 1;
            harness.ack(2, &[(seq as u64, 1)]);
        }
    }
    assert!(taken[0] <= 1, "{taken:?}");
}

#[test]
fn without_a_consumer_messages_are_held() {
    let mut harness = queue(OverflowPolicy::DropOldest, 3);
    harness.publish(9, one_byte_messages(5)).expect("accepted");
    assert_eq!(harness.topic.undelivered()[0].state, UndeliveredState::Held);
    harness.subscribe(1);
    assert_eq!(harness.numbers(1), [3, 4, 5]);
    assert_eq!(harness.topic.stats().dropped.oldest, 2);
}

#[test]
fn messages_of_a_lost_consumer_are_redelivered_in_order() {
    let mut harness = queue(OverflowPolicy::DropOldest, 100);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(6)).expect("accepted");
    assert_eq!(harness.take(1, FetchLimit { messages: 4, ..ALL }).0.len(), 4);
    harness.ack(1, &[(2, 1)]);
    harness.remove_conn(1);
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    harness.subscribe(2);
    let (items, _) = harness.take(2, ALL);
    assert_eq!(redelivered(&items), [(1, 1), (3, 1), (4, 1)]);
    let seqs: Vec<_> = items
        .iter()
        .filter_map(|item| if let ReceivedItem::Message(seq, _) = item { Some(*seq) } else { None })
        .collect();
    assert_eq!(seqs, [1, 3, 4, 5, 6, 7]);
    harness.ack(2, &[(1, 7)]);
    assert_eq!((harness.topic.stats().redelivered, harness.topic.stats().confirmed), (3, 7));
    assert!(harness.topic.is_drained() && harness.memory.used() == 0);
}

#[test]
fn unacked_messages_are_redelivered_after_the_ack_timeout() {
    let mut harness = queue(OverflowPolicy::DropOldest, 100);
    (1..3).for_each(|conn| harness.subscribe(conn));
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    assert_eq!(harness.numbers(1), [1]);
    assert_eq!(harness.topic.deadline(), Some(harness.now + TIMEOUT));
    harness.advance(TIMEOUT - Duration::from_nanos(1));
    harness.wake();
    assert_eq!(harness.numbers(2), [0; 0]);
    harness.advance(Duration::from_nanos(1));
    harness.take_outputs();
    harness.wake();
    assert_eq!(harness.take_outputs(), [TopicOutput::Ready(2)]);
    assert_eq!(redelivered(&harness.take(2, ALL).0), [(1, 1)]);
    harness.ack(1, &[(1, 1)]);
    assert_eq!((harness.topic.stats().ignored, harness.topic.stats().confirmed), (0, 1));
    harness.ack(2, &[(1, 1)]);
    assert_eq!(harness.topic.stats().ignored, 1);
    assert_eq!((harness.topic.deadline(), harness.topic.stats().confirmed), (None, 1));
}

#[test]
fn a_nacked_message_goes_to_another_consumer() {
    let mut harness = queue(OverflowPolicy::DropOldest, 100);
    (1..3).for_each(|conn| harness.subscribe(conn));
    harness.publish(9, one_byte_messages(1)).expect("accepted");
    for consumer in [1, 2, 1, 2] {
        assert_eq!(harness.numbers(consumer), [1]);
        harness.settle(consumer, AckKind::GiveBack, &[(1, 1)]).expect("subscribed");
    }
}

#[test]
fn messages_beyond_max_deliveries_are_dead_lettered() {
    let mut harness = queue(OverflowPolicy::DropOldest, 100);
    let dead_letter = Some("dead".parse().expect("name"));
    let base_config = config(Routing::Queue, OverflowPolicy::DropOldest, 100);
    harness.reconfigure(TopicConfig { max_deliveries: 2, dead_letter, ..base_config.clone() });
    harness.subscribe(1);
    harness.publish(9, block(["a", "b", "c"])).expect("accepted");
    let nack_first_two = |harness: &mut TopicHarness| {
        let items = harness.take(1, ALL).0;
        harness.take_outputs();
        harness.settle(1, AckKind::GiveBack, &[(1, 2)]).expect("subscribed");
        items
    };
    assert_eq!(redelivered(&nack_first_two(&mut harness)), []);
    assert_eq!(redelivered(&nack_first_two(&mut harness)), [(1, 1), (2, 1)]);
    assert_eq!(
        harness.take_outputs(),
        ["a", "b"].map(|message| TopicOutput::DeadLetter(vec![message.into()]))
    );
    assert_eq!(harness.topic.stats().dead_lettered, 2);
    let mut drained = queue(OverflowPolicy::DropNewest, 4);
    drained.topic.stop_accepting();
    assert_eq!(drained.publish(9, one_byte_messages(1)), Err(RefusedWhy::Stopping));
    drained.publish(0, one_byte_messages(1)).expect("what another topic gives up is kept");
    harness.reconfigure(TopicConfig { max_deliveries: 1, ..base_config });
    harness.settle(1, AckKind::GiveBack, &[(3, 1)]).expect("subscribed");
    assert_eq!((harness.topic.stats().given_up, harness.topic.is_drained()), (1, true));
    assert_eq!(harness.memory.used(), 0);
}

#[test]
fn a_full_queue_refuses_messages_or_drops_unassigned_ones() {
    for policy in [OverflowPolicy::DropNewest, OverflowPolicy::Disconnect] {
        let mut harness = queue(policy, 4);
        harness.publish(9, one_byte_messages(3)).expect("accepted");
        assert_eq!(
            harness.submit(9, Some(1), one_byte_messages(2)),
            Err(RefusedWhy::Full),
            "a receipt is for all"
        );
        harness.publish(9, one_byte_messages(3)).expect("one fits");
        assert_eq!(
            harness.take_outputs(),
            [TopicOutput::Refused(9, RefusedWhy::Full, 2)],
            "{policy:?}"
        );
        assert_eq!(harness.publish(9, one_byte_messages(1)), Err(RefusedWhy::Full));
        let stats = harness.topic.stats();
        assert_eq!((stats.queued.messages, stats.refused[&RefusedWhy::Full]), (4, 5));
    }
    let mut harness = queue(OverflowPolicy::DropOldest, 4);
    [3, 2]
        .into_iter()
        .for_each(|count| harness.publish(9, one_byte_messages(count)).expect("accepted"));
    assert_eq!(harness.topic.stats().queued.messages, 4);
    let mut harness = queue(OverflowPolicy::DropOldest, 4);
    harness.subscribe(1);
    harness.publish(9, one_byte_messages(4)).expect("accepted");
    assert_eq!(
        harness.publish(9, one_byte_messages(1)),
        Err(RefusedWhy::Full),
        "all of them are somebody's"
    );
    harness.numbers(1);
    harness.ack(1, &[(1, 1)]);
    harness.publish(9, one_byte_messages(1)).expect("accepted");
}

#[test]
fn a_consumer_gets_no_more_than_its_window() {
    let mut harness = queue(OverflowPolicy::DropOldest, 100);
    harness.resume(1, 11, None).expect("subscribed");
    harness.publish(9, one_byte_messages(5)).expect("accepted");
    harness.publish(9, block(["longer than the window"])).expect("accepted");
    assert_eq!(harness.numbers(1), [1, 2]);
    harness.ack(1, &[(1, 2)]);
    assert_eq!(harness.numbers(1), [3, 4]);
    harness.ack(1, &[(4, 1)]);
    assert_eq!(harness.numbers(1), [5]);
    harness.ack(1, &[(3, 3)]);
    assert_eq!(harness.numbers(1), [6]);
}

#[test]
fn parts_of_delivered_blocks_can_be_acked_in_any_order() {
    let mut harness = queue(OverflowPolicy::DropOldest, 1_000);
    harness.subscribe(1);
    for count in [10, 1, 5, 4] {
        harness.publish(9, one_byte_messages(count)).expect("accepted");
    }
    assert_eq!(harness.numbers(1).len(), 20);
    let undelivered = |harness: &TopicHarness| -> BTreeMap<u64, u64> {
        harness.topic.undelivered().iter().map(|range| (range.from, range.to)).collect()
    };
    harness.ack(1, &[(3, 2), (9, 4), (20, u32::MAX), (0, 0), (5, 0)]);
    assert_eq!(undelivered(&harness), BTreeMap::from([(1, 2), (5, 8), (13, 19)]));
    harness.ack(1, &[(0, 2), (6, 1), (6, 1)]);
    assert_eq!(undelivered(&harness), BTreeMap::from([(2, 2), (5, 5), (7, 8), (13, 19)]));
    harness.ack(1, &[(0, u32::MAX), (u64::MAX, u32::MAX)]);
    assert!(harness.topic.is_drained() && harness.memory.used() == 0);
    assert_eq!((harness.topic.deadline(), harness.topic.stats().confirmed), (None, 20));
}

#[test]
fn an_end_reports_assigned_and_unassigned_messages() {
    let mut harness = queue(OverflowPolicy::DropOldest, 100);
    harness.resume(1, 20, None).expect("subscribed");
    harness.publish(9, one_byte_messages(6)).expect("accepted");
    harness.take(1, FetchLimit { messages: 2, ..ALL });
    let undelivered: Vec<_> = harness
        .end(EndReason::Removed)
        .iter()
        .map(|range| (range.from, range.to, range.state))
        .collect();
    let expected = [
        (1, 2, UndeliveredState::Unconfirmed),
        (3, 4, UndeliveredState::Queued),
        (5, 6, UndeliveredState::Held),
    ];
    assert_eq!(undelivered, expected);
    assert_eq!(harness.take_outputs().last(), Some(&TopicOutput::Ended(1, EndReason::Removed)));
    assert_eq!((harness.memory.used(), harness.topic.stats().dropped.ended), (0, 6));
}
