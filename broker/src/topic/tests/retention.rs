//! Messages that a topic keeps for later subscribers.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::harness::{EPOCH, TopicHarness, TopicOutput, fanout, one_byte_messages};
use crate::{
    OverflowPolicy, Retention, TopicConfig,
    wire::{GapReason, Resume, StartAt},
};

fn keep(harness: &mut TopicHarness, messages: usize, max_age: Option<Duration>) {
    let retention = Retention { messages, max_age, ..Retention::default() };
    let config = TopicConfig { retention, ..harness.topic.context.config.clone() };
    harness.topic.reconfigure(harness.now, config, &mut Vec::new());
}

fn publish(harness: &mut TopicHarness, count: usize) {
    harness.publish(9, one_byte_messages(count)).expect("accepted");
    harness.take_outputs();
}

/// Subscribes, and returns the gap that the subscriber gets first and the numbers of the messages.
fn read_from(
    harness: &mut TopicHarness,
    conn: u64,
    resume: impl Into<Resume>,
) -> (Option<(u64, u64)>, Vec<i64>) {
    harness.resume(conn, 1 << 20, Some(resume.into())).expect("subscribed");
    let gap = harness.take_outputs().into_iter().find_map(|output| match output {
        TopicOutput::Gap(_, from, to, GapReason::Away) => Some((from, to)),
        _ => None,
    });
    (gap, harness.numbers(conn))
}

#[test]
fn a_subscriber_starts_with_kept_messages() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    keep(&mut harness, 3, None);
    publish(&mut harness, 2);
    publish(&mut harness, 3);
    assert_eq!(read_from(&mut harness, 1, StartAt::Last), (None, vec![5]));
    assert_eq!(read_from(&mut harness, 2, StartAt::Message(4)), (None, vec![4, 5]));
    assert_eq!(read_from(&mut harness, 3, StartAt::Message(1)), (Some((1, 2)), vec![3, 4, 5]));
    assert_eq!(read_from(&mut harness, 4, StartAt::Message(9)), (None, vec![]));
    let resumed = Resume { epoch: EPOCH, after: 3 };
    assert_eq!(read_from(&mut harness, 5, resumed), (None, vec![4, 5]));
    harness.subscribe(6);
    publish(&mut harness, 1);
    for conn in 1..=6 {
        assert_eq!(harness.numbers(conn), [6]);
    }
    keep(&mut harness, 0, None);
    assert_eq!(read_from(&mut harness, 7, StartAt::Last), (None, vec![]));
}

#[test]
fn old_messages_are_dropped_by_the_timer() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    keep(&mut harness, 50, Some(Duration::from_secs(60)));
    for _ in 0..6 {
        publish(&mut harness, 1);
        harness.advance(Duration::from_secs(10));
    }
    let recent = StartAt::Ago(Duration::from_secs(25));
    assert_eq!(read_from(&mut harness, 1, recent), (None, vec![5, 6]));
    assert!(!harness.topic.is_unused());
    harness.remove_conn(1);
    harness.wake();
    assert_eq!(
        read_from(&mut harness, 1, StartAt::Message(1)),
        (Some((1, 1)), vec![2, 3, 4, 5, 6])
    );
    harness.remove_conn(1);
    while let Some(deadline) = harness.topic.deadline() {
        harness.now = deadline;
        harness.wake();
    }
    assert_eq!(harness.memory.used(), 0);
    assert!(harness.topic.is_unused());
}

#[test]
fn a_time_never_leaves_out_newer_messages() {
    let mut harness = fanout(OverflowPolicy::DropOldest, 100);
    keep(&mut harness, 50, None);
    for _ in 0..3 {
        publish(&mut harness, 1);
        harness.advance(Duration::from_secs(20));
    }
    let (_, numbers) = read_from(&mut harness, 1, StartAt::Ago(Duration::from_secs(30)));
    assert!(numbers.ends_with(&[3]), "{numbers:?}");
}

#[test]
fn each_subscriber_gets_all_messages_from_its_start_or_a_gap() {
    for seed in 0..500 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut harness = fanout(OverflowPolicy::DropOldest, 20);
        let mut next = 1;
        // The number that each subscriber has to get next.
        let mut expected = [None; 4];
        for _ in 0..60 {
            let conn = rng.random_range(1..5);
            let at = &mut expected[conn as usize - 1];
            match rng.random_range(0..10) {
                0 => keep(&mut harness, rng.random_range(0..30), None),
                1..5 => {
                    let count = rng.random_range(1..8);
                    publish(&mut harness, count);
                    next += count as i64;
                }
                5..7 if at.is_none() => {
                    let start = rng.random_range(1..next + 2);
                    let (gap, numbers) =
                        read_from(&mut harness, conn, StartAt::Message(start as u64));
                    let first = start.min(next);
                    let after = gap.map_or(first, |(from, to)| {
                        assert_eq!(from as i64, first, "seed {seed}");
                        to as i64 + 1
                    });
                    assert_eq!(numbers, (after..next).collect::<Vec<_>>(), "seed {seed}");
                    *at = Some(next);
                }
                7 => {
                    harness.remove_conn(conn);
                    *at = None;
                }
                _ => {
                    let Some(from) = at else { continue };
                    let numbers = harness.numbers(conn);
                    let after = match numbers.first() {
                        Some(gap) if *gap < 0 => {
                            assert_eq!(*gap, -*from, "seed {seed}");
                            1 - numbers[1]
                        }
                        _ => *from,
                    };
                    let messages: Vec<_> = numbers.into_iter().filter(|it| 0 < *it).collect();
                    assert_eq!(messages, (after..next).collect::<Vec<_>>(), "seed {seed}");
                    *at = Some(next);
                }
            }
        }
    }
}
