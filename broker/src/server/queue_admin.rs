//! Lets an operator see, retry and remove the jobs of a queue.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds, RangeInclusive},
    time::Duration,
};

use bytes::Bytes;
use tokio::time::Instant;

use super::deferred::Deferred;
use crate::{
    Broker, TopicName, TopicStats,
    topic::{Output, Topic},
};

/// A job that has used its deliveries, and that its queue now tries only while no new job waits.
///
/// A nacked job is due again after the last delay of the [`Backoff`](crate::Backoff). Of the jobs that have
/// crashed or hung their workers, the queue tries one at a time, and pauses for that delay after a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParkedJob {
    /// Its sequence number.
    pub seq: u64,
    /// How often consumers had it, up to 255.
    pub deliveries: u32,
    /// The time since a consumer last had it.
    pub parked_for: Duration,
    /// The message, without its headers.
    pub payload: Bytes,
}

/// Why the jobs of a queue cannot be listed or changed. Nothing has changed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueueError {
    /// The topic has another routing.
    #[error("the topic '{topic}' is no queue")]
    NotAQueue {
        /// The name of the topic.
        topic: TopicName,
    },
    /// The broker has no topic of this name. A pattern names none.
    #[error("the broker has no queue '{topic}'")]
    Unknown {
        /// The name.
        topic: TopicName,
    },
}

rumormill_primitives::readable_debug!(QueueError);

impl Broker {
    /// Returns the statistics of each queue that has jobs, by its own name. [`stats`](Self::stats) has only the
    /// sum of the queues that a pattern has created.
    pub fn queues(&self) -> BTreeMap<TopicName, TopicStats> {
        let with_jobs = self.inner().topics.all().into_iter().filter_map(|topic| {
            let state = topic.lock();
            let has_jobs = state.topic.is_queue() && !state.topic.is_drained();
            has_jobs.then(|| (topic.name.clone(), state.stats()))
        });
        with_jobs.collect()
    }

    /// Returns the first `limit` parked jobs with these sequence numbers, in order. A job that a consumer
    /// is trying at the moment is left out, here and in the calls that change parked jobs.
    ///
    /// ```
    /// # fn review(broker: rumormill_broker::Broker) -> Result<(), Box<dyn std::error::Error>> {
    /// let mails = "mails".parse()?;
    /// for job in broker.parked_jobs(&mails, .., 100)? {
    ///     if job.payload.is_empty() {
    ///         broker.remove_parked(&mails, job.seq..=job.seq)?;
    ///     }
    /// }
    /// broker.retry_parked(&mails, ..)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`QueueError`].
    pub fn parked_jobs(
        &self,
        queue: &TopicName,
        seqs: impl RangeBounds<u64>,
        limit: usize,
    ) -> Result<Vec<ParkedJob>, QueueError> {
        self.with_queue(queue, |topic, now, _| topic.parked_jobs(now, inclusive(&seqs), limit))
    }

    /// Delivers the parked jobs with these sequence numbers now. Those that fail are parked again. Returns
    /// how many there were.
    ///
    /// # Errors
    /// [`QueueError`].
    pub fn retry_parked(
        &self,
        queue: &TopicName,
        seqs: impl RangeBounds<u64>,
    ) -> Result<u64, QueueError> {
        self.with_queue(queue, |topic, now, out| topic.retry_parked(now, inclusive(&seqs), out))
    }

    /// Drops the parked jobs with these sequence numbers for good. Returns how many there were.
    ///
    /// # Errors
    /// [`QueueError`].
    pub fn remove_parked(
        &self,
        queue: &TopicName,
        seqs: impl RangeBounds<u64>,
    ) -> Result<u64, QueueError> {
        self.with_queue(queue, |topic, now, out| topic.remove_parked(now, inclusive(&seqs), out))
    }

    /// Drops all jobs of a queue for good. Returns how many there were. Consumers may still run those that
    /// they were sent. A queue that a reload has removed ends.
    ///
    /// # Errors
    /// [`QueueError`].
    pub fn purge(&self, queue: &TopicName) -> Result<u64, QueueError> {
        if let Some(topic) = self.inner().topics.get(queue.as_str()) {
            topic.lock().keeps_name = false;
        }
        self.with_queue(queue, Topic::purge)
    }

    fn with_queue<T>(
        &self,
        name: &TopicName,
        work: impl FnOnce(&mut Topic, Instant, &mut Vec<Output>) -> Option<T>,
    ) -> Result<T, QueueError> {
        let unknown = || QueueError::Unknown { topic: name.clone() };
        let topic = self.inner().topics.get(name.as_str()).ok_or_else(unknown)?;
        let result = Deferred::new(self.inner())
            .with(&topic, |state, now, out| work(&mut state.topic, now, out));
        result.ok_or_else(unknown)?.ok_or_else(|| QueueError::NotAQueue { topic: name.clone() })
    }
}

/// Converts a range of sequence numbers. These begin at 1, so `0..=0` stands for an empty one.
fn inclusive(seqs: &impl RangeBounds<u64>) -> RangeInclusive<u64> {
    let first = match seqs.start_bound() {
        Bound::Included(first) => *first,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let last = match seqs.end_bound() {
        Bound::Included(last) => *last,
        Bound::Excluded(after) => after.saturating_sub(1),
        Bound::Unbounded => u64::MAX,
    };
    if first <= last { first..=last } else { 0..=0 }
}
