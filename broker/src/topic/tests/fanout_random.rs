//! Random operations on fanout topics, compared with the model.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    fanout_model::{FanoutModel, Queued},
    harness::{ReceivedItem, TopicHarness, TopicOutput, WINDOW, block, config},
};
use crate::{OverflowPolicy, Routing, TopicConfig, topic::FetchLimit, wire::RefusedWhy};

/// A topic, its model, and the subscribers that were notified.
struct RandomTest {
    rng: StdRng,
    harness: TopicHarness,
    model: FanoutModel,
    notified: BTreeSet<u64>,
    receipts: Vec<(u64, u64, u64, u32)>,
    cut: Vec<u64>,
    refused: u64,
    /// For each publisher, the bytes that it has published and its credit.
    credits: BTreeMap<u64, (usize, u64)>,
    messages: u64,
}

#[test]
fn random_operations_match_the_fanout_model() {
    for seed in 0..1_500 {
        let mut test = RandomTest::new(seed);
        for _ in 0..40 {
            test.step();
            test.check(seed);
        }
        test.finish();
    }
}

impl RandomTest {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let config = random_config(&mut rng);
        let (harness, model) = (TopicHarness::new(config.clone()), FanoutModel::new(config));
        if rng.random_ratio(1, 8) {
            harness.memory.set_limit(2_000);
        }
        Self {
            rng,
            harness,
            model,
            notified: BTreeSet::new(),
            receipts: Vec::new(),
            cut: Vec::new(),
            refused: 0,
            credits: BTreeMap::new(),
            messages: 0,
        }
    }

    fn step(&mut self) {
        let conn = self.rng.random_range(1..5);
        match self.rng.random_range(0..100) {
            0..40 => self.publish(),
            40..65 => self.take(conn),
            65..75 => self.seen(conn),
            75..84 => self.subscribe(conn),
            84..87 => self.unsubscribe(conn),
            87..90 => self.remove_conn(),
            90..96 => self.wake(),
            _ => self.reconfigure(),
        }
        self.handle_outputs();
    }

    fn publish(&mut self) {
        let from = self.rng.random_range(7..10);
        let count: u32 = self.rng.random_range(1..8);
        let messages: Vec<_> = (0..count).map(|_| self.message()).collect();
        let receipt = self.rng.random_bool(0.5).then_some(self.messages);
        let sent = block(&messages);
        let largest = messages.iter().map(Bytes::len).max().unwrap_or(0);
        let bytes = sent.bytes().len();
        let window = if receipt.is_some() { 8 * WINDOW } else { WINDOW };
        let expected = if self.model.config.max_message_size < largest {
            Err(RefusedWhy::TooLarge)
        } else if self.model.has_parked() && window <= self.model.parked_bytes(from) {
            Err(RefusedWhy::Overrun)
        } else {
            Ok(())
        };
        self.credits.entry(from).or_insert((0, WINDOW as u64)).0 += bytes;
        let result = self.harness.submit(from, receipt, sent);
        match result {
            Ok(()) => self.model.publish(self.harness.now, from, receipt, messages),
            Err(_) => self.refused += u64::from(count),
        }
        if result != Err(RefusedWhy::Memory) {
            assert_eq!(result, expected);
        }
    }

    /// Returns a new message of a random length.
    fn message(&mut self) -> Bytes {
        self.messages += 1;
        let len = match self.rng.random_range(0..30) {
            0 => 200,
            _ => self.rng.random_range(0..14),
        };
        let text = format!("{:03}{}", self.messages, "x".repeat(len));
        Bytes::copy_from_slice(&text.as_bytes()[..len])
    }

    fn take(&mut self, conn: u64) {
        let limit = FetchLimit {
            has_headers: false,
            bytes: self.rng.random_range(1..100),
            messages: self.rng.random_range(1..20),
        };
        self.take_up_to(conn, limit);
    }

    fn take_up_to(&mut self, conn: u64, limit: FetchLimit) {
        let (items, more) = self.harness.take(conn, limit);
        let messages =
            items.iter().filter(|item| matches!(item, ReceivedItem::Message(..))).count();
        assert!(messages <= limit.messages);
        match self.model.subscribers.get_mut(&conn) {
            None => assert_eq!((items, more), (vec![], false)),
            Some(queued) => {
                items.iter().for_each(|item| queued.take(item));
                self.model.admit_parked(self.harness.now);
            }
        }
        if more {
            self.notified.insert(conn);
        } else {
            self.notified.remove(&conn);
        }
        self.handle_outputs();
    }

    fn seen(&mut self, conn: u64) {
        let Some(queued) = self.model.subscribers.get_mut(&conn) else {
            assert_eq!(self.harness.seen(conn, 1), Err(RefusedWhy::NotSubscribed));
            return;
        };
        let seen = self.rng.random_range(0..=queued.sent.len());
        if let Some(last) = seen.checked_sub(1).and_then(|last| queued.sent.get(last)) {
            self.harness.seen(conn, *last).expect("subscribed");
            queued.sent.drain(..seen);
        }
    }

    fn subscribe(&mut self, conn: u64) {
        let expected = if self.model.subscribers.contains_key(&conn) {
            Err(RefusedWhy::AlreadySubscribed)
        } else {
            Ok(())
        };
        let window = self.rng.random_range(0..200);
        assert_eq!(self.harness.resume(conn, window, None), expected);
        self.model.subscribers.entry(conn).or_default();
    }

    fn unsubscribe(&mut self, conn: u64) {
        let expected = match self.model.subscribers.remove(&conn) {
            Some(_) => Ok(()),
            None => Err(RefusedWhy::NotSubscribed),
        };
        assert_eq!(self.harness.unsubscribe(conn), expected);
        self.model.admit_parked(self.harness.now);
        self.notified.remove(&conn);
    }

    fn remove_conn(&mut self) {
        let conn = self.rng.random_range(1..10);
        self.notified.remove(&conn);
        self.credits.remove(&conn);
        self.harness.remove_conn(conn);
        self.model.remove_conn(self.harness.now, conn);
    }

    fn wake(&mut self) {
        self.harness.advance(Duration::from_millis(self.rng.random_range(0..3_000)));
        self.harness.wake();
        self.model.wake(self.harness.now);
    }

    fn reconfigure(&mut self) {
        let config = random_config(&mut self.rng);
        self.harness.reconfigure(config.clone());
        self.model.reconfigure(self.harness.now, config);
    }

    fn handle_outputs(&mut self) {
        for output in self.harness.take_outputs() {
            match output {
                TopicOutput::Ready(conn) => {
                    assert!(self.notified.insert(conn), "{conn} is called twice")
                }
                TopicOutput::Cut(conn) => {
                    self.notified.remove(&conn);
                    self.cut.push(conn);
                }
                TopicOutput::Receipt(conn, receipt, first, count, _) => {
                    self.receipts.push((conn, receipt, first, count));
                }
                TopicOutput::Refused(_, RefusedWhy::TooLarge, count) => {
                    self.refused += u64::from(count)
                }
                TopicOutput::Credit(conn, through) => {
                    let (sent, granted) = self.credits.get_mut(&conn).expect("published");
                    assert!(*granted < through && through <= (*sent + WINDOW) as u64);
                    *granted = through;
                }
                TopicOutput::Subscribed(_, next) => assert_eq!(next, self.model.next),
                TopicOutput::Ended(..) => (),
                other => panic!("{other:?}"),
            }
        }
    }

    fn check(&mut self, seed: u64) {
        let (stats, model) = (self.harness.topic.stats(), &mut self.model);
        let queued = model.subscribers.values().flat_map(Queued::messages);
        let bytes: usize = queued.map(|(_, message)| message.len()).sum();
        let messages: usize =
            model.subscribers.values().map(|queued| queued.messages().count()).sum();
        assert_eq!((stats.queued.messages, stats.queued.bytes), (messages as u64, bytes as u64));
        assert_eq!((stats.next, stats.blocked), (model.next, model.has_parked()), "{seed}");
        assert_eq!(stats.subscribers, model.subscribers.len());
        assert_eq!(stats.dropped.oldest + stats.dropped.newest, model.dropped);
        for (conn, queued) in &model.subscribers {
            let waits_for_seen = !queued.sent.is_empty();
            let is_notified = self.notified.contains(conn);
            assert!(queued.is_empty() || is_notified || waits_for_seen, "{conn} is not called");
        }
        self.receipts.sort_unstable();
        model.receipts.sort_unstable();
        assert_eq!(self.receipts, model.receipts);
        self.cut.sort_unstable();
        model.cut.sort_unstable();
        assert_eq!(self.cut, model.cut);
        let deadline = self.harness.topic.deadline();
        assert!(model.deadline().is_none_or(|due| deadline.is_some_and(|at| at <= due)));
        for (sent, granted) in self.credits.values() {
            let owed = stats.parked.messages == 0 && *granted <= *sent as u64;
            assert!(!owed, "no credit is granted");
        }
    }

    /// Lets all subscribers take and ack all messages.
    fn finish(mut self) {
        self.harness.topic.stop_accepting();
        for _ in 0..1_000 {
            for conn in 1..5 {
                self.take_up_to(
                    conn,
                    FetchLimit { bytes: 1 << 20, messages: 1 << 20, has_headers: false },
                );
                if let Some(queued) = self.model.subscribers.get_mut(&conn)
                    && let Some(last) = std::mem::take(&mut queued.sent).pop_back()
                {
                    self.harness.seen(conn, last).expect("subscribed");
                    self.handle_outputs();
                }
            }
            if self.harness.topic.is_drained() {
                break;
            }
        }
        let stats = self.harness.topic.stats();
        assert!(
            self.harness.topic.is_drained(),
            "{stats:?} {:?}",
            self.harness.topic.undelivered()
        );
        assert!(self.model.subscribers.values().all(Queued::is_empty));
        assert_eq!((self.harness.memory.used(), stats.queued.messages), (0, 0));
        assert_eq!(stats.refused.values().sum::<u64>(), self.refused);
        assert_eq!(self.harness.topic.undelivered(), []);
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
    let max_bytes = rng.random_range(220..500);
    let limits = config(Routing::Fanout, policy, rng.random_range(1..25));
    let max_message_size = if rng.random_bool(0.8) { 220 } else { 100 };
    let max_bytes = if rng.random_bool(0.5) { max_bytes } else { 60.max(max_message_size) };
    TopicConfig { max_bytes, max_message_size, ..limits }
}
