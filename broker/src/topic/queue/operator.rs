//! What an operator does with the jobs of a queue.

use std::ops::RangeInclusive;

use tokio::time::Instant;

use super::Queue;
use crate::{
    ParkedJob,
    topic::{Output, Topic, consumer::MessageRange, parked_jobs::Job, routing::Router},
};

/// Each of these returns `None` if the topic is no queue. `seqs` is not empty.
impl Topic {
    pub(crate) fn parked_jobs(
        &self,
        now: Instant,
        seqs: RangeInclusive<u64>,
        limit: usize,
    ) -> Option<Vec<ParkedJob>> {
        let Router::Queue(queue) = &self.router else { return None };
        let jobs =
            queue.parked.list(seqs).take(limit).map(|Job { message: job, since, .. }| ParkedJob {
                seq: job.first,
                deliveries: job.attempts.possible.into(),
                parked_for: now - *since,
                payload: job.block.iter().next().expect("invariant: a job is one message"),
            });
        Some(jobs.collect())
    }

    /// Delivers parked jobs like new ones. One more failure parks them again.
    pub(crate) fn retry_parked(
        &mut self,
        now: Instant,
        seqs: RangeInclusive<u64>,
        out: &mut Vec<Output>,
    ) -> Option<u64> {
        let Router::Queue(queue) = &mut self.router else { return None };
        let jobs = queue.take_parked(seqs);
        let count = jobs.len() as u64;
        for mut job in jobs {
            queue.unpark(&mut job);
            job.attempts.is_reserved = false;
            queue.unassigned.push(job);
        }
        queue.assign_at(now, out);
        Some(count)
    }

    pub(crate) fn remove_parked(
        &mut self,
        now: Instant,
        seqs: RangeInclusive<u64>,
        out: &mut Vec<Output>,
    ) -> Option<u64> {
        let Router::Queue(queue) = &mut self.router else { return None };
        let jobs = queue.take_parked(seqs);
        jobs.iter().for_each(|job| queue.forget(job));
        self.context.stats.purged += jobs.len() as u64;
        self.admit_parked_if_room(now, out);
        Some(jobs.len() as u64)
    }

    /// Removes all jobs, including those that consumers have.
    pub(crate) fn purge(&mut self, now: Instant, out: &mut Vec<Output>) -> Option<u64> {
        let Router::Queue(queue) = &mut self.router else { return None };
        let before = queue.total.messages;
        let mut jobs = queue.take_parked(0..=u64::MAX);
        jobs.extend(std::iter::from_fn(|| queue.unassigned.pop_oldest(u32::MAX)));
        for index in Vec::from_iter(queue.consumers.iter().map(|consumer| consumer.index)) {
            jobs.extend(queue.consumers[index].take_all());
            queue.update(index, out);
        }
        jobs.iter().for_each(|range| queue.forget(range));
        let count = before - queue.total.messages;
        self.context.stats.purged += count;
        self.admit_parked_if_room(now, out);
        Some(count)
    }
}

impl Queue {
    fn take_parked(&mut self, seqs: RangeInclusive<u64>) -> Vec<MessageRange> {
        let seqs = Vec::from_iter(self.parked.list(seqs).map(|job| job.message.first));
        seqs.into_iter().filter_map(|seq| self.parked.remove(seq)).collect()
    }
}
