//! The deadlines of topics.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::shared_topic::{SharedTopic, TopicState};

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
        let mut deadlines = self.deadlines.lock();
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
            self.deadlines.lock().remove(&(scheduled, topic.id));
        }
    }

    /// Waits for the next deadline, and returns its topic.
    pub(crate) async fn next(&self) -> Arc<SharedTopic> {
        loop {
            let first = self.deadlines.lock().first_key_value().map(|((deadline, _), _)| *deadline);
            match first {
                None => self.earlier_deadline.notified().await,
                Some(deadline) if deadline <= Instant::now() => {
                    if let Some((_, topic)) = self.deadlines.lock().pop_first() {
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
}
