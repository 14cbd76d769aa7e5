//! The deadlines of topics, and the task that wakes topics at them.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{
    BrokerInner,
    deferred::Deferred,
    shared_topic::{SharedTopic, TopicState},
};

/// The deadlines of topics. Each topic has one entry at most.
#[derive(Default)]
pub(crate) struct Timer {
    deadlines: Mutex<BTreeMap<(Instant, u64), Arc<SharedTopic>>>,
    earlier_deadline: Notify,
}

impl Timer {
    /// Schedules a topic for its deadline. The caller holds the topic's lock. An entry that is too
    /// early stays; the topic is rescheduled when it is woken.
    pub(crate) fn schedule(&self, topic: &Arc<SharedTopic>, state: &mut TopicState) {
        let Some(deadline) = state.topic.deadline() else { return };
        if state.scheduled.is_some_and(|scheduled| scheduled <= deadline) {
            return;
        }
        let mut deadlines = self.deadlines();
        if let Some(scheduled) = state.scheduled.replace(deadline) {
            deadlines.remove(&(scheduled, topic.id));
        }
        deadlines.insert((deadline, topic.id), topic.clone());
        if deadlines.first_key_value().is_some_and(|(first, _)| *first == (deadline, topic.id)) {
            self.earlier_deadline.notify_one();
        }
    }

    /// Removes the entry of a removed topic. The caller holds the topic's lock.
    pub(crate) fn cancel(&self, topic: &SharedTopic, state: &mut TopicState) {
        if let Some(scheduled) = state.scheduled.take() {
            self.deadlines().remove(&(scheduled, topic.id));
        }
    }

    /// Waits for the next deadline, and returns its topic.
    pub(crate) async fn next(&self) -> Arc<SharedTopic> {
        loop {
            let first = self.deadlines().first_key_value().map(|((deadline, _), _)| *deadline);
            match first {
                None => self.earlier_deadline.notified().await,
                Some(deadline) if deadline <= Instant::now() => {
                    if let Some((_, topic)) = self.deadlines().pop_first() {
                        return topic;
                    }
                }
                // Wait for the deadline, or for an earlier one.
                Some(deadline) => {
                    drop(timeout_at(deadline, self.earlier_deadline.notified()).await)
                }
            }
        }
    }

    fn deadlines(&self) -> MutexGuard<'_, BTreeMap<(Instant, u64), Arc<SharedTopic>>> {
        self.deadlines.lock()
    }
}

/// Wakes topics at their deadlines until it is aborted.
pub(crate) async fn timer_loop(inner: Arc<BrokerInner>) {
    let mut deferred = Deferred::new(&inner);
    loop {
        let topic = inner.timer.next().await;
        deferred.with(&topic, |state, now, out| {
            state.scheduled = None;
            state.topic.wake(now, out);
        });
        deferred.run();
    }
}
