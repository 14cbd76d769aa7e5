//! The topics of a broker by name, and the subscriptions that get the messages of new ones.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use rumormill_primitives::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

use super::{
    pattern_index::PatternIndex, pattern_subscription::PatternSubscription,
    shared_topic::SharedTopic,
};
use crate::TopicName;

/// The topics of a broker, behind a lock that is taken before those of topics.
#[derive(Default)]
pub(crate) struct TopicTable(RwLock<Topics>);

#[derive(Default)]
pub(crate) struct Topics {
    pub(crate) by_name: BTreeMap<TopicName, Arc<SharedTopic>>,
    pub(crate) subscriptions: PatternIndex<Arc<PatternSubscription>>,
    /// How many topics were left when unused ones were removed last. At twice as many, that is done again.
    pub(crate) kept: usize,
    /// When that was.
    pub(crate) checked: Option<Instant>,
}

impl TopicTable {
    pub(crate) fn get(&self, name: &str) -> Option<Arc<SharedTopic>> {
        self.read().by_name.get(name).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<SharedTopic>> {
        let topics = self.read();
        topics.by_name.values().cloned().collect()
    }

    pub(crate) fn covered_by(&self, pattern: &TopicName) -> Vec<Arc<SharedTopic>> {
        self.read().covered_by(pattern)
    }

    /// Removes a topic, so that it is not found by name any more.
    pub(crate) fn remove(&self, name: &TopicName) -> Option<Arc<SharedTopic>> {
        self.write().by_name.remove(name)
    }

    /// Adds a subscription, which gets the messages of new topics from now on. Returns the current
    /// ones that it covers.
    pub(crate) fn subscribe(
        &self,
        subscription: &Arc<PatternSubscription>,
    ) -> Vec<Arc<SharedTopic>> {
        let mut topics = self.write();
        let PatternSubscription { id, pattern, .. } = &**subscription;
        topics.subscriptions.insert(pattern, *id, subscription.clone());
        topics.covered_by(pattern)
    }

    /// Removes a subscription. Returns the topics that it covers.
    pub(crate) fn unsubscribe(&self, subscription: &PatternSubscription) -> Vec<Arc<SharedTopic>> {
        let mut topics = self.write();
        topics.subscriptions.remove(&subscription.pattern, subscription.id);
        topics.covered_by(&subscription.pattern)
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Topics> {
        self.0.read()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Topics> {
        self.0.write()
    }
}

impl Topics {
    /// The number of topics at which unused ones are removed for the first time.
    pub(crate) const MIN_CHECKED_LEN: usize = 1_024;

    pub(crate) fn covered_by(&self, pattern: &TopicName) -> Vec<Arc<SharedTopic>> {
        if !pattern.is_pattern() {
            return self.by_name.get(pattern).into_iter().cloned().collect();
        }
        let prefix = pattern.literal_prefix();
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let near = self.by_name.range::<str, _>(from);
        let near = near.take_while(|(name, _)| name.as_str().starts_with(prefix));
        near.filter(|(name, _)| pattern.covers(name)).map(|(_, topic)| topic.clone()).collect()
    }
}
