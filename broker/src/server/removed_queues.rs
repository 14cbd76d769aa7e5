//! Queues that a reload has removed. Such a queue takes no new jobs, and ends when it is empty.
//!
//! Until then it keeps its name, and an entry in the [`CurrentConfig`] that comes before all others.
//!
//! A reload that removes one queue and adds another has probably *renamed* it, perhaps by a typing error. Its
//! publishers still use the old name. If a fanout pattern covers that, they would get receipts for jobs that no
//! topic keeps. So such a queue does not end by itself.

use std::sync::Arc;

use rumormill_transport_api::excerpt;

use super::{
    current_config::CurrentConfig, deferred::Deferred, inner::BrokerInner,
    shared_topic::SharedTopic,
};
use crate::{Routing, TopicConfig, TopicName, wire::EndReason};

impl BrokerInner {
    /// Ends removed queues that were found empty. The caller holds no lock.
    pub(crate) fn end_removed_queues(
        &self,
        queues: Vec<Arc<SharedTopic>>,
        deferred: &mut Deferred,
    ) {
        let _guard = self.reloading.lock();
        if self.is_stopping() {
            return;
        }
        for queue in queues {
            let mut topics = self.topics.write();
            // A reload may have brought it back meanwhile.
            if !queue.lock().is_finished(&queue) {
                continue;
            }
            topics.by_name.remove(&queue.name);
            self.config.write().removed.remove(&queue.name);
            drop(topics);
            let left = self.end_topic(&queue, EndReason::Removed, deferred);
            debug_assert!(left.is_empty(), "a removed queue takes no new jobs");
            let topic = excerpt(queue.name.as_str());
            if self.current_config().entry(&queue.name).is_some() {
                tracing::warn!(%topic, "a removed queue is now a fanout topic, which keeps no jobs for its consumers");
            } else {
                tracing::info!(%topic, "a removed queue is empty, and ends");
            }
        }
        // A fanout topic may have waited for one of the names.
        self.add_configured_topics();
        self.on_interest(None);
    }
}

/// Returns the entry with which a topic goes on, if it is a queue that `new` does not have.
pub(super) fn last_entry(
    name: &TopicName,
    old: &CurrentConfig,
    new: &CurrentConfig,
) -> Option<TopicConfig> {
    let queue = |config: &CurrentConfig| {
        let (_, entry) = config.entry(name).filter(|(_, it)| it.routing == Routing::Queue)?;
        Some(entry.into_owned())
    };
    let mut entry = queue(old).filter(|_| queue(new).is_none())?;
    // A changed dead-letter topic may refuse the jobs or show them to other clients, so they are parked instead.
    if let Some(target) = &entry.dead_letter
        && (!new.get().topics.contains_key(target) || old.entry(target) != new.entry(target))
    {
        entry.dead_letter = None;
        entry.max_deliveries = TopicConfig::default().max_deliveries;
    }
    Some(entry)
}

/// Returns whether a reload adds a queue, other than one that it brings back.
pub(super) fn adds_queue(old: &CurrentConfig, new: &CurrentConfig) -> bool {
    new.get().topics.iter().any(|(entry, config)| {
        config.routing == Routing::Queue
            && !old.get().topics.contains_key(entry)
            && !old.removed.keys().any(|name| entry.covers(name))
    })
}

/// Returns whether the name of a removed queue would go to an entry that was there before the reload. An
/// entry that the operator has just added is meant to have it.
pub(super) fn falls_to_old_entry(
    name: &TopicName,
    old: &CurrentConfig,
    new: &CurrentConfig,
) -> bool {
    new.configured_entry(name.as_str())
        .is_some_and(|(entry, _)| old.get().topics.contains_key(entry))
}

/// Logs the queues that a reload has removed, and that stay. A pattern may have very many, so they share a line.
pub(super) fn log_removal(queues: &[Arc<SharedTopic>]) {
    let renamed: Vec<_> = queues.iter().filter(|queue| queue.lock().keeps_name).collect();
    if let Some(first) = renamed.first() {
        tracing::warn!(
            topic = %excerpt(first.name.as_str()),
            queues = renamed.len(),
            "a renamed queue refuses jobs under its old name, which would otherwise become a fanout topic; \
             correct the name, or purge the old queue"
        );
    }
    let jobs = queues.iter().map(|queue| (&queue.name, queue.lock().topic.stats().queued.messages));
    let kept: Vec<_> = jobs.filter(|(_, jobs)| *jobs > 0).collect();
    let Some((first, _)) = kept.first() else { return };
    tracing::warn!(
        topic = %excerpt(first.as_str()),
        queues = kept.len(),
        jobs = kept.iter().map(|(_, jobs)| jobs).sum::<u64>(),
        "a removed queue keeps its jobs, and refuses new ones; put it back into the configuration, let consumers \
         finish it, or purge it"
    );
}
