//! What the driver and the handles of topics share: the subscribers of each topic, and the counters.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroU64,
    sync::{
        Arc, Weak,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::sync::Notify;

use crate::{
    Counters, GapCause, Time, TopicGap,
    broadcast::topics::{Delivery, gap_reason::GapReason},
    driver::{
        gap_log::GapLog,
        publish_queue::PublishQueue,
        subscriber_queue::{Arrival, Burst, Item, Messages, SubscriberQueue},
    },
    signed::batch::{Batch, topic_entries},
};

/// The topics of a node.
#[derive(Debug)]
pub(super) struct TopicHub {
    subscribers: Mutex<Subscribers>,
    pub(super) queue: PublishQueue,
    /// The zone that was set last, until the driver has taken it.
    pub(super) new_zone: Mutex<Option<Option<Box<str>>>>,
    /// Messages that subscribers have missed.
    pub(super) missed: AtomicU64,
    pub(super) gaps: GapLog,
    /// Whether the node waits for the watermarks of the members that it has joined.
    awaits_watermarks: AtomicBool,
    /// Wakes in the order of waiting, which a seed repeats. A `watch` channel wakes in a random one.
    watermarks_changed: Notify,
    /// Whether the program was told that it gets each message or a gap from now on.
    pub(super) is_promised: AtomicBool,
    /// Whether the leave has ended before members confirmed all messages of this node.
    pub(super) has_undelivered: AtomicBool,
    /// The topic messages and the rumors of this node since it has last heard a member.
    pub(super) unheard_topics: AtomicU64,
    pub(super) unheard_rumors: AtomicU64,
    /// The same for the changes that higher layers spread by themselves.
    pub(super) unheard_changes: Arc<AtomicU64>,
}

#[derive(Debug)]
struct Subscribers {
    /// The subscribers of each topic that this program has subscribed to. Other topics need no memory.
    queues: BTreeMap<Bytes, Vec<Weak<SubscriberQueue>>>,
    /// The subscriptions until dropped ones are removed: as many as were left the last time. So a new one has
    /// a constant cost on average.
    until_sweep: usize,
    /// The topics with a queue that exceeds its limit. Only those need trimming.
    over_limit: BTreeSet<Bytes>,
    burst: Burst,
    /// The end of the burst when those were last trimmed.
    trimmed: Arrival,
    is_closed: bool,
}

/// How often the queues of subscribers are trimmed, besides when they grow.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
/// The same in bytes that arrive for any of them.
const TRIM_INTERVAL_BYTES: u64 = 4 << 20;

impl TopicHub {
    pub(super) fn new(queue: PublishQueue, max_burst_bytes: usize) -> Self {
        Self {
            subscribers: Mutex::new(Subscribers::new(max_burst_bytes)),
            queue,
            new_zone: Mutex::default(),
            missed: AtomicU64::new(0),
            gaps: GapLog::default(),
            awaits_watermarks: AtomicBool::new(false),
            watermarks_changed: Notify::new(),
            is_promised: AtomicBool::new(false),
            has_undelivered: AtomicBool::new(false),
            unheard_topics: AtomicU64::new(0),
            unheard_rumors: AtomicU64::new(0),
            unheard_changes: Arc::default(),
        }
    }

    pub(super) fn subscribe(&self, topic: Bytes) -> Arc<SubscriberQueue> {
        let queue = Arc::<SubscriberQueue>::default();
        let mut subscribers = self.subscribers.lock();
        if subscribers.is_closed {
            queue.close();
        } else {
            subscribers.sweep_if_due();
            subscribers.queues.entry(topic).or_default().push(Arc::downgrade(&queue));
        }
        queue
    }

    pub(super) fn deliver<'a>(
        &self,
        delivery: Delivery,
        is_held_back: bool,
        now: Time,
        name_of: impl FnOnce(NodeId) -> Option<&'a str>,
    ) {
        let mut subscribers = self.subscribers.lock();
        subscribers.advance(now);
        subscribers.burst.is_held_back = is_held_back;
        let (origin, missed, reason) = match delivery {
            Delivery::Batch { batch, after } => return subscribers.deliver(&batch, after),
            Delivery::Gap(gap, reason) => (Some(gap.origin), Some(gap.to - gap.from + 1), reason),
            Delivery::Uncertain(origin, reason) => (origin, None, reason),
            Delivery::Skipped if self.is_promised.load(Relaxed) => {
                (None, None, GapReason::LateJoin)
            }
            Delivery::Skipped => return,
        };
        // A node that only forwards has missed nothing that its program wants.
        if subscribers.all().next().is_some() {
            self.gaps.record(reason, origin, origin.and_then(name_of), missed, None);
        }
        let cause = if missed.is_some() { GapCause::Lost } else { GapCause::Uncertain };
        let gap = TopicGap { cause, origin, count: missed.unwrap_or(TopicGap::UNKNOWN_COUNT) };
        subscribers.burst.add(&Item::Gap(gap));
        // The topics of lost messages are not known.
        subscribers.all().for_each(|queue| _ = queue.push(Item::Gap(gap), subscribers.burst));
    }

    /// Frees what subscribers have not taken of a burst, if that is due.
    pub(super) fn trim(&self, now: Time) {
        self.subscribers.lock().advance(now);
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
        let closed = Subscribers { is_closed: true, ..Subscribers::new(0) };
        let subscribers = std::mem::replace(&mut *self.subscribers.lock(), closed);
        subscribers.all().for_each(|queue| queue.close());
        self.set_awaits_watermarks(false);
    }

    /// Adds what was published and missed here to the counters.
    pub(super) fn count(&self, counters: &Counters) -> Counters {
        Counters {
            topic_published: self.queue.accepted(),
            topic_missed: self.missed.load(Relaxed),
            ..*counters
        }
    }
}

impl Subscribers {
    fn new(max_burst_bytes: usize) -> Self {
        Self {
            queues: BTreeMap::new(),
            until_sweep: 0,
            over_limit: BTreeSet::new(),
            burst: Burst::new(max_burst_bytes),
            trimmed: Arrival::default(),
            is_closed: false,
        }
    }

    /// Sets the time of the next arrivals, and trims the queues if that is due.
    fn advance(&mut self, now: Time) {
        self.burst.end.time = now;
        if now.since(self.trimmed.time) >= TRIM_INTERVAL
            || self.burst.end.offset - self.trimmed.offset >= TRIM_INTERVAL_BYTES
        {
            self.trimmed = self.burst.end;
            self.over_limit.retain(|topic| {
                let queues = self.queues.get(topic).into_iter().flatten().filter_map(Weak::upgrade);
                queues.filter(|queue| queue.trim(self.burst)).count() > 0
            });
        }
    }

    fn all(&self) -> impl Iterator<Item = Arc<SubscriberQueue>> {
        self.queues.values().flatten().filter_map(Weak::upgrade)
    }

    fn sweep_if_due(&mut self) {
        if self.until_sweep > 0 {
            self.until_sweep -= 1;
            return;
        }
        self.queues.retain(|_, queues| {
            queues.retain(|queue| queue.strong_count() > 0);
            self.until_sweep += queues.len();
            !queues.is_empty()
        });
    }

    /// Hands out the messages of a batch with numbers above `after`.
    fn deliver(&mut self, batch: &Batch, after: u64) {
        let body = batch.body_after(after);
        let Some(first) = topic_entries(body).next().filter(|_| !self.queues.is_empty()) else {
            return;
        };
        let origin = batch.id.origin;
        let epoch = batch.id.epoch;
        let numbers = batch.id.first.max(after.saturating_add(1))..=batch.last;
        if topic_entries(body).all(|entry| entry.topic == first.topic) {
            let count = batch.last - after.max(batch.id.first - 1);
            let entries = batch.whole.slice_ref(body);
            let messages = Messages {
                origin,
                epoch,
                next: NonZeroU64::new(*numbers.start()),
                entries,
                count,
                buffer_len: batch.whole.len(),
            };
            return self.push(first.topic, messages);
        }
        // Each topic gets a copy, or the messages of the others would count against its subscribers' limit.
        let mut topics = BTreeMap::<&[u8], (Vec<u8>, u64)>::new();
        for (entry, number) in topic_entries(body)
            .zip(numbers)
            .filter(|(entry, _)| self.queues.contains_key(entry.topic))
        {
            let (entries, count) = topics.entry(entry.topic).or_default();
            entries.extend_from_slice(&number.to_be_bytes());
            entries.extend_from_slice(entry.whole);
            *count += 1;
        }
        for (topic, (entries, count)) in topics {
            let buffer_len = entries.len();
            let entries = entries.into_boxed_slice().into();
            self.push(topic, Messages { origin, epoch, next: None, entries, count, buffer_len });
        }
    }

    fn push(&mut self, topic: &[u8], messages: Messages) {
        let Some(queues) = self.queues.get_mut(topic) else { return };
        let item = Item::Messages(messages);
        self.burst.add(&item);
        queues.retain(|queue| queue.strong_count() > 0);
        for queue in queues.iter().filter_map(Weak::upgrade) {
            if queue.push(item.clone(), self.burst) {
                self.over_limit.insert(Bytes::copy_from_slice(topic));
            }
        }
        if queues.is_empty() {
            self.queues.remove(topic);
        }
    }
}
