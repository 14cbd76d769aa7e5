//! A topic behind its lock.

use std::{
    collections::BTreeMap,
    fmt,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::{sync::Notify, time::Instant};

use super::{exclusions::Exclusions, group_access::GroupAccess};
use crate::{
    Access, ConnId, TopicConfig, TopicName, TopicStats,
    memory::MemoryPermit,
    topic::{NextBlock, Output, Topic, Trouble},
};

/// A topic behind its lock.
pub(crate) struct SharedTopic {
    pub(crate) name: TopicName,
    /// Unique within the broker.
    pub(crate) id: u64,
    is_live: AtomicBool,
    /// The number of tasks in [`wait_until`](Self::wait_until).
    waiters: AtomicUsize,
    changed: Notify,
    state: Mutex<TopicState>,
    /// The memory of a topic that a client has created.
    _permit: Option<MemoryPermit>,
}

/// What the lock of a topic guards.
pub(crate) struct TopicState {
    pub(crate) topic: Topic,
    pub(crate) publish: Access,
    pub(crate) subscribe: Access,
    pub(crate) groups: GroupAccess,
    pub(crate) allow_unacked: bool,
    /// Whether this is one of the [removed queues](super::removed_queues).
    pub(crate) is_draining: bool,
    /// Whether that queue stays even when it is empty, since a fanout topic would take its jobs.
    pub(crate) keeps_name: bool,
    /// Changes when the access rules may have changed.
    pub(crate) version: u32,
    pub(crate) max_message: usize,
    /// When the timer will wake the topic.
    pub(crate) scheduled: Option<Instant>,
    /// Its place among the topics that keep messages.
    pub(crate) kept_rank: Option<KeptRank>,
    /// The number of subscribers after the last change.
    pub(crate) known_subscribers: usize,
    pub(crate) exclusions: Exclusions,
    /// A bit for each [`Trouble`] that was reported.
    troubles: u16,
}

impl SharedTopic {
    pub(crate) fn new(
        id: u64,
        name: TopicName,
        topic: Topic,
        config: &TopicConfig,
        groups: GroupAccess,
        permit: Option<MemoryPermit>,
    ) -> Self {
        let state = TopicState {
            known_subscribers: topic.subscribers(),
            exclusions: Exclusions::default(),
            topic,
            publish: config.publish.clone(),
            subscribe: config.subscribe.clone(),
            groups,
            allow_unacked: config.allow_unacked,
            is_draining: false,
            keeps_name: false,
            version: 0,
            max_message: config.max_message_size,
            scheduled: None,
            kept_rank: None,
            troubles: 0,
        };
        Self {
            name,
            id,
            is_live: AtomicBool::new(true),
            waiters: AtomicUsize::new(0),
            changed: Notify::new(),
            state: Mutex::new(state),
            _permit: permit,
        }
    }

    /// Returns whether the topic is still in use. The result is only reliable while its lock is
    /// held.
    pub(crate) fn is_live(&self) -> bool {
        self.is_live.load(Relaxed)
    }

    /// Marks the topic as removed. The caller holds its lock.
    pub(crate) fn mark_removed(&self, _state: &mut TopicState) {
        self.is_live.store(false, Relaxed);
    }

    /// Notifies waiting tasks of a change. The caller holds the topic's lock.
    pub(crate) fn notify_waiters(&self) {
        if self.waiters.load(Relaxed) != 0 {
            self.changed.notify_waiters();
        }
    }

    /// Waits until `condition` holds. Cancel-safe.
    pub(crate) async fn wait_until(&self, condition: impl Fn(&TopicState) -> bool) {
        let _waiter = Waiter::new(&self.waiters);
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if condition(&self.lock()) {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, TopicState> {
        self.state.lock()
    }
}

impl TopicState {
    /// Returns whether this is a removed queue that has to end now.
    pub(crate) fn is_finished(&self, topic: &SharedTopic) -> bool {
        self.is_draining && !self.keeps_name && topic.is_live() && self.topic.is_drained()
    }

    pub(crate) fn stats(&self) -> TopicStats {
        TopicStats { removed: self.is_draining, ..self.topic.stats() }
    }

    /// Returns the next messages that a subscription is to get.
    pub(crate) fn peek(
        &mut self,
        now: Instant,
        id: ConnId,
        out: &mut Vec<Output>,
    ) -> Option<NextBlock> {
        let max = self.exclusions.skip(&mut self.topic, now, id, out);
        self.topic.peek(id, out).map(|next| NextBlock { count: next.count.min(max), ..next })
    }

    /// Returns the troubles that are new since the last call.
    pub(crate) fn new_troubles(&mut self) -> impl Iterator<Item = Trouble> {
        self.topic.troubles().filter(|trouble| {
            let known = self.troubles;
            self.troubles |= 1 << *trouble as u16;
            self.troubles != known
        })
    }
}

/// The topics that keep messages, by how much they keep. Messages that are only kept for later
/// subscribers give way to new ones.
///
/// While any topic keeps a message, a topic at which publishers wait with more than their first window ranks above
/// all others. They learn of a refusal and can publish again, while an evicted message is gone.
#[derive(Default)]
pub(crate) struct KeptTopics(Mutex<BTreeMap<(KeptRank, u64), Arc<SharedTopic>>>);

/// The topic with the highest rank frees memory first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeptRank {
    has_extra_blocks: bool,
    /// The logarithm of the kept bytes; `None` if the topic keeps nothing.
    magnitude: Option<u32>,
}

impl KeptTopics {
    /// Notes what a topic keeps now. The caller holds its lock.
    pub(crate) fn update(&self, topic: &Arc<SharedTopic>, state: &mut TopicState) {
        // Only the order of magnitude counts, so that few messages take the lock of all topics.
        let magnitude = state.topic.kept_len().checked_ilog2();
        let has_extra_blocks = state.topic.has_extra_blocks();
        let is_ranked = topic.is_live() && (has_extra_blocks || magnitude.is_some());
        let rank = is_ranked.then_some(KeptRank { has_extra_blocks, magnitude });
        if rank == state.kept_rank {
            return;
        }
        // Among equals, the oldest topic is the last.
        let key = |rank| (rank, u64::MAX - topic.id);
        let mut topics = self.0.lock();
        if let Some(rank) = state.kept_rank {
            topics.remove(&key(rank));
        }
        topics.extend(rank.map(|rank| (key(rank), topic.clone())));
        state.kept_rank = rank;
    }

    /// Returns the topic that has to free memory first; `None` if no topic keeps a message.
    pub(crate) fn largest(&self) -> Option<Arc<SharedTopic>> {
        let topics = self.0.lock();
        let ((highest, _), topic) = topics.last_key_value()?;
        let ((lowest, _), _) = topics.first_key_value()?;
        // Topics that keep nothing rank between the others.
        (lowest.magnitude.is_some() || highest.magnitude.is_some()).then(|| topic.clone())
    }
}

/// Counts a waiting task until this is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl<'a> Waiter<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl PartialEq for SharedTopic {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl fmt::Debug for SharedTopic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Slot").field(&self.name).finish()
    }
}
