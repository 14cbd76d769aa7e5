//! Random operations on queues, with the expected state of every message. The consumers take each
//! message at once, so each delivery counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::Instant;

use super::harness::{ALL, ReceivedItem, TopicHarness, TopicOutput, config, one_byte_messages};
use crate::{
    OverflowPolicy, Routing, TopicConfig,
    topic::FetchLimit,
    wire::{AckKind, RefusedWhy},
};

/// The expected state of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MessageState {
    /// In the queue, after so many deliveries.
    Queued(u8),
    /// With a consumer until its ack is due, after so many earlier deliveries.
    Unacked(u64, Instant, u8),
    /// Acked or given up.
    Done,
}

struct RandomTest {
    rng: StdRng,
    harness: TopicHarness,
    config: TopicConfig,
    messages: BTreeMap<u64, MessageState>,
    /// The messages that have ever timed out.
    timed_out: BTreeSet<u64>,
    consumers: Vec<u64>,
    notified: Vec<u64>,
    acked: u64,
    given_up: u64,
    dead: u64,
    refused: u64,
}

#[test]
fn random_operations_lose_no_queue_message() {
    for seed in 0..700 {
        let mut test = RandomTest::new(seed);
        for _ in 0..60 {
            test.step();
            test.check();
        }
        test.finish();
    }
}

impl RandomTest {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let config = random_config(&mut rng);
        Self {
            rng,
            harness: TopicHarness::new(config.clone()),
            config,
            messages: BTreeMap::new(),
            timed_out: BTreeSet::new(),
            consumers: Vec::new(),
            notified: Vec::new(),
            acked: 0,
            given_up: 0,
            dead: 0,
            refused: 0,
        }
    }

    fn step(&mut self) {
        let conn = self.rng.random_range(1..5);
        match self.rng.random_range(0..100) {
            0..35 => self.publish(),
            35..60 => self.take(conn),
            60..80 => self.settle(conn),
            80..86 => self.subscribe(conn),
            86..91 => self.leave(conn),
            91..96 => self.wake(),
            _ => self.reconfigure(),
        }
        self.handle_outputs();
    }

    fn publish(&mut self) {
        let (from, count) = (self.rng.random_range(7..9), self.rng.random_range(1..12));
        match self.harness.publish(from, one_byte_messages(count)) {
            Ok(()) => (),
            Err(RefusedWhy::Full) => {
                let all = self.harness.topic.stats().queued.messages as usize;
                assert!(
                    self.config.policy != OverflowPolicy::Block
                        && self.config.max_messages < all + count
                );
                self.refused += count as u64;
            }
            Err(why) => panic!("{why}"),
        }
        self.number();
    }

    /// Adds the messages that were numbered since the last call.
    fn number(&mut self) {
        let known = self.messages.last_key_value().map_or(1, |(seq, _)| seq + 1);
        let next = self.harness.topic.stats().next;
        self.messages.extend((known..next).map(|seq| (seq, MessageState::Queued(0))));
    }

    fn take(&mut self, conn: u64) {
        let bytes = self.rng.random_range(1..60);
        let messages = self.rng.random_range(1..12);
        self.take_up_to(conn, FetchLimit { bytes, messages, has_headers: false });
    }

    fn take_up_to(&mut self, conn: u64, limit: FetchLimit) -> bool {
        let (items, more) = self.harness.take(conn, limit);
        let (deadline, mut redelivered) = (self.harness.now + self.config.ack_timeout, 0);
        for item in &items {
            match item {
                ReceivedItem::Redelivered(_, times) => redelivered = *times,
                ReceivedItem::Message(seq, _) => {
                    let before = self
                        .messages
                        .insert(*seq, MessageState::Unacked(conn, deadline, redelivered));
                    assert_eq!(before, Some(MessageState::Queued(redelivered)), "{seq}");
                    redelivered = 0;
                }
                ReceivedItem::Gap(..) => panic!("a queue has no gaps"),
            }
        }
        assert!(items.is_empty() || self.consumers.contains(&conn));
        self.notified.retain(|notified| *notified != conn);
        if more {
            self.notified.push(conn);
        }
        if !items.is_empty() {
            self.harness.pull_all(conn);
        }
        self.number();
        !items.is_empty()
    }

    fn settle(&mut self, conn: u64) {
        let last = self.harness.topic.stats().next;
        let runs: Vec<_> = (0..self.rng.random_range(1..6))
            .map(|_| (self.rng.random_range(0..last), self.rng.random_range(0..12)))
            .collect();
        let verdict = if self.rng.random_bool(0.7) { AckKind::Done } else { AckKind::GiveBack };
        let held = self.held();
        let result = self.harness.settle(conn, verdict, &runs);
        assert_eq!(result.is_ok(), self.consumers.contains(&conn));
        let has_acked = result.is_ok() && verdict == AckKind::Done;
        for (first, count) in runs {
            for seq in first..first + u64::from(count) {
                match self.messages.get(&seq).copied() {
                    Some(MessageState::Unacked(consumer, _, times)) if consumer == conn => {
                        match verdict {
                            AckKind::Done => {
                                self.messages.insert(seq, MessageState::Done);
                                self.acked += 1;
                            }
                            AckKind::GiveBack => self.requeue(seq, times),
                        }
                    }
                    // A late ack counts, wherever the message is by now.
                    Some(MessageState::Queued(_) | MessageState::Unacked(..))
                        if has_acked && held.contains(&seq) && self.timed_out.contains(&seq) =>
                    {
                        self.messages.insert(seq, MessageState::Done);
                        self.acked += 1;
                    }
                    _ => (),
                }
            }
        }
        self.number();
    }

    /// Returns the numbers of the messages that the queue has.
    fn held(&self) -> Vec<u64> {
        self.harness.topic.undelivered().iter().flat_map(|range| range.from..=range.to).collect()
    }

    /// Puts a message back into the queue, or gives it up.
    fn requeue(&mut self, seq: u64, times: u8) {
        let state = if times + 1 < self.config.max_deliveries {
            MessageState::Queued(times + 1)
        } else if self.config.dead_letter.is_some() {
            self.dead += 1;
            MessageState::Done
        } else {
            self.given_up += 1;
            MessageState::Done
        };
        self.messages.insert(seq, state);
    }

    fn subscribe(&mut self, conn: u64) {
        let window = self.rng.random_range(0..120);
        match self.harness.subscribe_with_pulls(conn, window) {
            Ok(()) => {
                self.consumers.push(conn);
                self.harness.pull_all(conn);
            }
            Err(why) => assert_eq!(why, RefusedWhy::AlreadySubscribed),
        }
    }

    fn leave(&mut self, conn: u64) {
        self.notified.retain(|notified| *notified != conn);
        if self.rng.random_bool(0.5) {
            self.harness.remove_conn(conn);
        } else {
            assert_eq!(self.harness.unsubscribe(conn).is_ok(), self.consumers.contains(&conn));
        }
        self.consumers.retain(|consumer| *consumer != conn);
        self.requeue_where(|consumer, _| consumer == conn);
    }

    /// Requeues the unacked messages that `which` selects by consumer and deadline.
    fn requeue_where(&mut self, which: impl Fn(u64, Instant) -> bool) {
        let requeued: Vec<_> = self
            .messages
            .iter()
            .filter_map(|(seq, state)| match state {
                MessageState::Unacked(consumer, deadline, times) if which(*consumer, *deadline) => {
                    Some((*seq, *times))
                }
                _ => None,
            })
            .collect();
        requeued.into_iter().for_each(|(seq, times)| self.requeue(seq, times));
        self.number();
    }

    fn wake(&mut self) {
        self.harness.advance(Duration::from_millis(self.rng.random_range(0..20_000)));
        self.harness.wake();
        let now = self.harness.now;
        for (seq, state) in &self.messages {
            if matches!(state, MessageState::Unacked(_, deadline, _) if *deadline <= now) {
                self.timed_out.insert(*seq);
            }
        }
        self.requeue_where(|_, deadline| deadline <= now);
    }

    fn reconfigure(&mut self) {
        self.config = random_config(&mut self.rng);
        self.harness.reconfigure(self.config.clone());
        self.number();
    }

    fn handle_outputs(&mut self) {
        for output in self.harness.take_outputs() {
            match output {
                TopicOutput::Ready(conn) => {
                    assert!(!self.notified.contains(&conn), "{conn} is called twice");
                    self.notified.push(conn);
                }
                TopicOutput::Refused(_, RefusedWhy::Full, count) => {
                    self.refused += u64::from(count)
                }
                TopicOutput::DeadLetter(messages) => assert!(!messages.is_empty()),
                TopicOutput::Subscribed(..)
                | TopicOutput::Ended(..)
                | TopicOutput::Credit(..)
                | TopicOutput::PullStart(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }

    fn check(&self) {
        let stats = self.harness.topic.stats();
        let not_done =
            self.messages.values().filter(|state| **state != MessageState::Done).count() as u64;
        assert_eq!(not_done - stats.dropped.oldest, stats.queued.messages);
        assert_eq!(stats.confirmed, self.acked);
        assert_eq!((stats.given_up, stats.dead_lettered), (self.given_up, self.dead));
        assert_eq!(stats.refused.values().sum::<u64>(), self.refused);
        let is_unacked = |state: &MessageState| matches!(state, MessageState::Unacked(..));
        let deadline = |state: &MessageState| match state {
            MessageState::Unacked(_, deadline, _) => Some(*deadline),
            _ => None,
        };
        let unacked = self.messages.values().filter(|state| is_unacked(state)).count();
        assert!(unacked as u64 <= stats.queued.messages);
        let timeout = self.messages.values().filter_map(deadline).min();
        let deadline = self.harness.topic.deadline();
        if deadline != timeout {
            // Only the review for a message that has failed may come earlier, and it takes 5 s at most.
            let review = deadline.expect("a timeout has a deadline");
            assert!(self.messages.values().any(|state| matches!(state, MessageState::Queued(1..))));
            assert!(review <= self.harness.now + Duration::from_secs(5));
            assert!(timeout.is_none_or(|timeout| review < timeout));
        }
    }

    /// Lets one consumer take and ack all messages.
    fn finish(mut self) {
        (1..5).for_each(|conn| self.leave(conn));
        self.subscribe(6);
        self.handle_outputs();
        while self.take_up_to(6, ALL) {
            self.handle_outputs();
            let mut runs = Vec::new();
            for (seq, state) in &mut self.messages {
                if matches!(state, MessageState::Unacked(..)) {
                    *state = MessageState::Done;
                    runs.push((*seq, 1));
                }
            }
            self.harness.ack(6, &runs);
            self.handle_outputs();
            self.number();
        }
        self.handle_outputs();
        let stats = self.harness.topic.stats();
        let lost = self.messages.values().filter(|state| **state != MessageState::Done).count();
        assert_eq!(lost as u64, stats.dropped.oldest, "{stats:?}");
        assert!(self.harness.topic.is_drained(), "{:?}", self.harness.topic.undelivered());
        assert_eq!(self.harness.memory.used(), 0);
    }
}

fn random_config(rng: &mut StdRng) -> TopicConfig {
    let policies = [
        OverflowPolicy::Block,
        OverflowPolicy::Disconnect,
        OverflowPolicy::DropNewest,
        OverflowPolicy::DropOldest,
    ];
    let policy = policies[rng.random_range(0..policies.len())];
    let dead_letter = rng.random_bool(0.5).then(|| "dead".parse().expect("name"));
    let limits = config(Routing::Queue, policy, rng.random_range(3..40));
    TopicConfig { dead_letter, max_deliveries: rng.random_range(1..5), ..limits }
}
