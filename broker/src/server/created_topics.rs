//! Topics that begin when a client names them, because a pattern of the configuration covers them.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    conn::ClientConn, current_config::CurrentConfig, inner::BrokerInner, shared_topic::SharedTopic,
    topic_table::Topics,
};
use crate::{
    Routing, TopicName, TopicStats,
    memory::MemoryPermit,
    topic::{Topic, Trouble},
    wire::RefusedWhy,
};

impl BrokerInner {
    /// Returns the topic of this name. Creates it if a pattern of the configuration covers it, and
    /// the client may use it.
    pub(crate) fn open_topic(
        &self,
        name: &str,
        conn: &ClientConn,
    ) -> Result<Arc<SharedTopic>, RefusedWhy> {
        if let Some(topic) = self.topics.get(name) {
            return Ok(topic);
        }
        let name = TopicName::parse_long(name).filter(|name| !name.is_pattern());
        let name = name.ok_or(RefusedWhy::BadName)?;
        let mut topics = self.topics.write();
        let config = self.current_config();
        let (_, entry) = config.entry(&name).ok_or(RefusedWhy::UnknownTopic)?;
        let mut accesses = [&entry.publish, &entry.subscribe].into_iter();
        if !accesses.any(|access| conn.identity().is_in(access)) {
            return Err(RefusedWhy::NotAllowed);
        }
        if self.is_stopping() {
            return Err(RefusedWhy::Stopping);
        }
        if let Some(topic) = topics.by_name.get(&name) {
            return Ok(topic.clone());
        }
        let permit = self.topic_permit(&mut topics, &name, &config).ok_or(RefusedWhy::Memory)?;
        self.insert_topic(&mut topics, &name, &config, Some(permit)).ok_or(RefusedWhy::UnknownTopic)
    }

    /// Adds the topics that the configuration names and that are missing.
    pub(crate) fn add_configured_topics(&self) {
        let mut topics = self.topics.write();
        let config = self.current_config();
        for name in config.get().topics.keys().filter(|name| !name.is_pattern()) {
            if !topics.by_name.contains_key(name) {
                self.insert_topic(&mut topics, name, &config, None);
            }
        }
    }

    /// Returns the statistics of the topics by their entries in the configuration.
    pub(crate) fn topic_stats(&self) -> BTreeMap<TopicName, TopicStats> {
        let topics = self.topics.all();
        let stats = |topic: &SharedTopic| {
            let state = topic.lock();
            (state.stats(), state.topic.subscribed_conns())
        };
        let topics: Vec<_> = topics.iter().map(|topic| (&topic.name, stats(topic))).collect();
        let subscriptions = self.patterns.all();
        let config = self.current_config();
        let mut sums = self.counters.of_patterns();
        sums.retain(|name, _| config.get().topics.contains_key(name));
        for (name, config) in config.get().topics.iter().filter(|(name, _)| name.is_pattern()) {
            let sum = sums.entry(name.clone()).or_default();
            sum.routing = config.routing;
            sum.policy = config.effective_policy();
            sum.next = sum.next.max(1);
        }
        for (name, (mut stats, conns)) in topics {
            let entry = config.entry(name).map_or(name, |(entry, _)| entry);
            if entry != name {
                stats.subscribers = conns;
            }
            match sums.get_mut(entry) {
                Some(sum) => sum.add(&stats),
                None => drop(sums.insert(entry.clone(), stats)),
            }
        }
        // Each counts once for a pattern, however many of its topics there are.
        for subscription in subscriptions {
            for entry in config.pattern_entries(&subscription.pattern) {
                let sum = sums.get_mut(entry).filter(|sum| sum.routing == Routing::Fanout);
                sum.into_iter().for_each(|sum| sum.subscribers += 1);
            }
        }
        sums
    }

    /// Counts messages that waited in the sink of a conn that has ended. Their topic may be gone.
    pub(crate) fn count_dropped(&self, name: &TopicName, messages: u64) {
        if let Some(topic) = self.topics.get(name.as_str()) {
            let mut state = topic.lock();
            if topic.is_live() {
                return state.topic.count_dropped(messages);
            }
        }
        if let Some((entry, _)) = self.current_config().entry(name).filter(|it| it.0.is_pattern()) {
            self.counters.count_for_pattern(entry, |sum| sum.dropped.ended += messages);
        }
    }

    /// Acquires the memory for a topic. Removes unused topics if there may be many of them.
    fn topic_permit(
        &self,
        topics: &mut Topics,
        name: &TopicName,
        config: &CurrentConfig,
    ) -> Option<MemoryPermit> {
        let subscribers = topics.subscriptions.find(name.as_str()).len();
        let len = TOPIC_LEN + name.as_str().len() + SUBSCRIBER_LEN * subscribers;
        if topics.by_name.len() < (2 * topics.kept).max(Topics::MIN_CHECKED_LEN)
            && let Some(permit) = self.topic_memory.try_acquire(len)
        {
            return Some(permit);
        }
        self.remove_unused_if_due(topics, config);
        self.topic_memory.try_acquire(len)
    }

    /// Removes unused topics, unless that was done just now and few have begun since.
    fn remove_unused_if_due(&self, topics: &mut Topics, config: &CurrentConfig) {
        let now = Instant::now();
        if topics.kept + topics.kept / 4 < topics.by_name.len()
            || topics.checked.is_none_or(|checked| checked + MIN_CHECK_INTERVAL <= now)
        {
            self.remove_unused_topics(topics, config);
            topics.checked = Some(now);
        }
    }

    /// Returns how many topics a new subscription has to pay for. Many unused ones are removed first.
    pub(crate) fn count_covered(&self, pattern: &TopicName) -> usize {
        let count = self.topics.covered_by(pattern).len();
        if count <= MAX_COVERED_UNCHECKED {
            return count;
        }
        let mut topics = self.topics.write();
        self.remove_unused_if_due(&mut topics, &self.current_config());
        topics.covered_by(pattern).len()
    }

    fn insert_topic(
        &self,
        topics: &mut Topics,
        name: &TopicName,
        config: &CurrentConfig,
        permit: Option<MemoryPermit>,
    ) -> Option<Arc<SharedTopic>> {
        let epoch = rand::random::<u64>().max(1);
        let window = config.get().limits.initial_credit();
        let groups = config.groups(name.as_str());
        let (_, config) = config.entry(name)?;
        let now = Instant::now();
        let mut topic =
            Topic::new(now, name.clone(), (*config).clone(), epoch, self.memory.clone(), window);
        let covering = topics.subscriptions.find(name.as_str()).into_iter();
        let admitted = covering.filter(|it| it.is_admitted(it.access(&groups, &config.subscribe)));
        admitted.for_each(|subscription| topic.add_subscription(now, subscription.id));
        let topic = SharedTopic::new(self.next_id(), name.clone(), topic, &config, groups, permit);
        let topic = Arc::new(topic);
        topics.by_name.insert(name.clone(), topic.clone());
        Some(topic)
    }

    /// Removes the topics that clients have created and that are not used any more.
    fn remove_unused_topics(&self, topics: &mut Topics, config: &CurrentConfig) {
        let mut by_name = mem::take(&mut topics.by_name);
        by_name.retain(|name, topic| {
            config.get().topics.contains_key(name) || !self.remove_if_unused(topic, config)
        });
        if self.topic_memory.is_short() {
            self.evict_topics(&mut by_name, config);
        }
        topics.kept = by_name.len();
        topics.by_name = by_name;
    }

    /// Removes up to a quarter of the created topics: those that only keep messages, and have had none
    /// for the longest time.
    fn evict_topics(
        &self,
        topics: &mut BTreeMap<TopicName, Arc<SharedTopic>>,
        config: &CurrentConfig,
    ) {
        let created = topics.values().filter(|it| !config.get().topics.contains_key(&it.name));
        let last_used = |topic: &Arc<SharedTopic>| topic.lock().topic.only_kept_since();
        let mut idle: Vec<_> =
            created.filter_map(|it| Some((last_used(it)?, it.clone()))).collect();
        idle.sort_unstable_by_key(|(since, topic)| (*since, topic.id));
        for (_, topic) in idle.into_iter().take(topics.len().div_ceil(4)) {
            let mut state = topic.lock();
            while let evicted @ 1.. = state.topic.evict_kept() {
                self.counters.evicted.add(evicted);
            }
            self.kept.update(&topic, &mut state);
            drop(state);
            self.troubles.log(config, &topic.name, Trouble::Evicted);
            if self.remove_if_unused(&topic, config) {
                topics.remove(&topic.name);
            }
        }
    }

    /// Removes a topic without subscribers and messages. Its numbers begin again when it comes back.
    fn remove_if_unused(&self, topic: &Arc<SharedTopic>, config: &CurrentConfig) -> bool {
        let mut state = topic.lock();
        if !state.topic.is_unused() || config.removed.contains_key(&topic.name) {
            return false;
        }
        topic.mark_removed(&mut state);
        self.timer.cancel(topic, &mut state);
        let conns = self.conns.view();
        for (id, bytes) in state.topic.publishers() {
            if let Some(conn) = conns.get(id) {
                conn.forget_topic(topic, bytes);
            }
        }
        if let Some((entry, _)) = config.entry(&topic.name) {
            self.counters.count_for_pattern(entry, |sum| sum.add(&state.topic.stats()));
        }
        true
    }
}

/// What a topic and a subscriber of it cost in memory, in bytes.
const TOPIC_LEN: usize = 2_048;
pub(super) const SUBSCRIBER_LEN: usize = 256;
/// With more covered topics, a new subscription has unused ones removed.
const MAX_COVERED_UNCHECKED: usize = 64;
/// How often unused topics are removed at most, while few new ones begin.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
