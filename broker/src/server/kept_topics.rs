//! Messages that are only kept for later subscribers give way to new ones.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_transport_api::sync::Mutex;

use super::shared_topic::{SharedTopic, TopicState};

/// The topics that keep messages, by how much they keep.
#[derive(Default)]
pub(crate) struct KeptTopics(Mutex<BTreeMap<(u32, u64), Arc<SharedTopic>>>);

impl KeptTopics {
    /// Notes what a topic keeps now. The caller holds its lock.
    pub(crate) fn update(&self, topic: &Arc<SharedTopic>, state: &mut TopicState) {
        // Only the order of magnitude counts, so that few messages take the lock of all topics.
        let rank = state.topic.kept_len().checked_ilog2().filter(|_| topic.is_live());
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

    /// Returns a topic that keeps at least half as much as any other.
    pub(crate) fn largest(&self) -> Option<Arc<SharedTopic>> {
        self.0.lock().last_key_value().map(|(_, topic)| topic.clone())
    }
}
