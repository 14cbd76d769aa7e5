//! Counters of a broker.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use rumormill_primitives::{
    Histogram,
    sync::{Mutex, MutexGuard},
};
use rumormill_transport_api::Counter;

use crate::{
    CutReason, Discarded, TopicName, TopicStats,
    wire::{ClientFrame, Publish, RefusedWhy},
};

/// Counters of a broker that belong to no topic.
#[derive(Default)]
pub(crate) struct BrokerCounters {
    pub(crate) accepted: Counter,
    pub(crate) closed: Counter,
    pub(crate) failed_accepts: Counter,
    pub(crate) refused: Counter,
    pub(crate) dead_letters_lost: Counter,
    pub(crate) late_confirmations: Counter,
    pub(crate) evicted: Counter,
    pub(crate) without_subscribers: Counter,
    pub(crate) while_closing: Counter,
    locked: Mutex<LockedCounters>,
}

#[derive(Default)]
struct LockedCounters {
    cut: BTreeMap<CutReason, u64>,
    routing: Histogram,
    without_topic: BTreeMap<RefusedWhy, u64>,
    /// What no current topic has counted, by the pattern of the configuration that covers its name.
    of_patterns: BTreeMap<TopicName, TopicStats>,
}

impl BrokerCounters {
    pub(crate) fn cut(&self, reason: CutReason) {
        *self.locked().cut.entry(reason).or_default() += 1;
    }

    pub(crate) fn cuts(&self) -> BTreeMap<CutReason, u64> {
        self.locked().cut.clone()
    }

    /// Counts messages that were refused before they reached a topic.
    pub(crate) fn refuse_without_topic(&self, why: RefusedWhy, messages: u32) {
        *self.locked().without_topic.entry(why).or_default() += u64::from(messages);
    }

    /// Counts the messages in a frame that is not handled, because its conn is being closed.
    pub(crate) fn ignore_while_closing(&self, frame: &Bytes) {
        if let Ok(ClientFrame::Publish(Publish { topic, block, .. })) = ClientFrame::decode(frame) {
            // The block of a message with headers has these first.
            self.while_closing.add(if topic.contains(' ') { 1 } else { block.count().into() });
        }
    }

    pub(crate) fn discarded(&self) -> Discarded {
        Discarded {
            without_topic: self.locked().without_topic.clone(),
            without_subscribers: self.without_subscribers.get(),
            evicted: self.evicted.get(),
            while_closing: self.while_closing.get(),
        }
    }

    pub(crate) fn routed(&self, elapsed: Duration) {
        self.locked().routing.record(elapsed);
    }

    pub(crate) fn routing(&self) -> Histogram {
        self.locked().routing.clone()
    }

    /// Counts for a topic that has ended, or has never begun.
    pub(crate) fn count_for_pattern(
        &self,
        pattern: &TopicName,
        count: impl FnOnce(&mut TopicStats),
    ) {
        let mut locked = self.locked();
        match locked.of_patterns.get_mut(pattern) {
            Some(sum) => count(sum),
            None => {
                let first = TopicStats { next: 1, ..TopicStats::default() };
                count(locked.of_patterns.entry(pattern.clone()).or_insert(first));
            }
        }
    }

    /// Returns what was counted for such topics. They have no subscribers and no messages.
    pub(crate) fn of_patterns(&self) -> BTreeMap<TopicName, TopicStats> {
        let topics = self.locked().of_patterns.clone();
        topics
            .into_iter()
            .map(|(name, stats)| (name, TopicStats { subscribers: 0, ..stats }))
            .collect()
    }

    fn locked(&self) -> MutexGuard<'_, LockedCounters> {
        self.locked.lock()
    }
}
