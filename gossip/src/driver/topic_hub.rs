//! What the driver and the handles of topics share: the subscribers of each topic, and the counters.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use bytes::Bytes;
use rumormill_transport_api::sync::Mutex;
use tokio::sync::Notify;

use crate::{
    BroadcastCounters, RumorEvent, RumorReceiver,
    broadcast::topics::{Delivery, gap_reason::GapReason},
    driver::{
        gap_log::GapLog,
        publish_queue::PublishQueue,
        rumor_channel::RumorSender,
        subscription::{origin_and_count, uncertain_gap},
    },
};

/// The topics of a node.
#[derive(Debug)]
pub(super) struct TopicHub {
    subscribers: Mutex<Subscribers>,
    pub(super) queue: PublishQueue,
    /// The zone that was set last, until the driver has taken it.
    pub(super) new_zone: Mutex<Option<Option<Box<str>>>>,
    pub(super) counters: Mutex<BroadcastCounters>,
    /// Messages that subscribers have missed.
    pub(super) missed: AtomicU64,
    pub(super) gaps: GapLog,
    /// Whether the node waits for the watermarks of the members that it has joined.
    awaits_watermarks: AtomicBool,
    /// Wakes in the order of waiting, which a seed repeats. A `watch` channel wakes in a random one.
    watermarks_changed: Notify,
    /// Whether the program was told that it gets each message or a gap from now on.
    pub(super) is_promised: AtomicBool,
    /// Whether that was so before the node had joined.
    was_promised_early: AtomicBool,
    /// Whether the leave has ended before members confirmed all messages of this node.
    pub(super) has_undelivered: AtomicBool,
}

#[derive(Debug, Default)]
struct Subscribers {
    /// A channel for each topic that this program has subscribed to. Other topics need no memory.
    channels: BTreeMap<Bytes, RumorSender>,
    is_closed: bool,
}

impl TopicHub {
    pub(super) fn new(queue: PublishQueue) -> Self {
        Self {
            subscribers: Mutex::default(),
            queue,
            new_zone: Mutex::default(),
            counters: Mutex::default(),
            missed: AtomicU64::new(0),
            gaps: GapLog::default(),
            awaits_watermarks: AtomicBool::new(false),
            watermarks_changed: Notify::new(),
            is_promised: AtomicBool::new(false),
            was_promised_early: AtomicBool::new(false),
            has_undelivered: AtomicBool::new(false),
        }
    }

    pub(super) fn subscribe(&self, topic: Bytes) -> RumorReceiver {
        let mut subscribers = self.subscribers.lock();
        if subscribers.is_closed {
            return RumorReceiver::new(&RumorSender(Arc::default()).0);
        }
        subscribers.channels.retain(|_, sender| Arc::strong_count(&sender.0) > 1);
        let sender =
            subscribers.channels.entry(topic).or_insert_with(|| RumorSender(Arc::default()));
        RumorReceiver::new(&sender.0)
    }

    pub(super) fn deliver(&self, delivery: Delivery) {
        let subscribers = self.subscribers.lock();
        let (gap, reason) = match delivery {
            Delivery::Batch { .. } if subscribers.channels.is_empty() => return,
            Delivery::Batch { batch, after } => {
                for (topic, rumor) in batch.entries().filter(|(_, rumor)| rumor.number > after) {
                    if let Some(sender) = subscribers.channels.get(&topic) {
                        // A copy, or a short message in a slow queue would keep its whole batch.
                        sender.send(RumorEvent::Rumor(rumor.detached()));
                    }
                }
                return;
            }
            Delivery::Gap(gap, reason) => (gap, reason),
            Delivery::Uncertain(origin, reason) => (uncertain_gap(origin), reason),
            Delivery::Skipped if self.is_promised.load(Relaxed) => {
                (uncertain_gap(None), GapReason::LateJoin)
            }
            Delivery::SkippedStart(origin) if self.was_promised_early.load(Relaxed) => {
                (uncertain_gap(Some(origin)), GapReason::LateStart)
            }
            Delivery::Skipped | Delivery::SkippedStart(_) => return,
            Delivery::Joined => {
                return self.was_promised_early.store(self.is_promised.load(Relaxed), Relaxed);
            }
        };
        // A node that only forwards has missed nothing that its program wants.
        if subscribers.channels.values().any(|sender| Arc::strong_count(&sender.0) > 1) {
            let (origin, missed) = origin_and_count(gap);
            self.gaps.record(reason, origin, missed);
        }
        // The topics of lost messages are not known.
        subscribers.channels.values().for_each(|sender| sender.send(RumorEvent::Gap(gap)));
    }

    /// Only the driver calls it, after each publish among other things.
    pub(super) fn set_awaits_watermarks(&self, awaits: bool) {
        if self.awaits_watermarks.load(Relaxed) != awaits {
            self.awaits_watermarks.store(awaits, SeqCst);
            self.watermarks_changed.notify_waiters();
        }
    }

    /// Waits until the node requests no watermarks. Cancel-safe.
    pub(super) async fn watermarks_settled(&self) {
        loop {
            let changed = self.watermarks_changed.notified();
            if !self.awaits_watermarks.load(SeqCst) {
                return;
            }
            changed.await;
        }
    }

    /// Ends all subscriptions, those to come included.
    pub(super) fn close(&self) {
        self.queue.close();
        *self.subscribers.lock() = Subscribers { channels: BTreeMap::new(), is_closed: true };
        self.set_awaits_watermarks(false);
    }

    pub(super) fn counters(&self) -> BroadcastCounters {
        let counters = *self.counters.lock();
        BroadcastCounters {
            topic_published: self.queue.accepted(),
            topic_missed: self.missed.load(Relaxed),
            ..counters
        }
    }
}
