//! The jobs of a queue that have used their deliveries, and when they are tried again.
//!
//! The queue cannot know whether such a job is bad or its workers were. It knows what a try costs, from the
//! job's last failure:
//!
//! - A nacked job is cheap to try. It is due again after the last delay, whatever happens to other jobs.
//! - A job that has crashed or hung its worker is *costly*. Its own delay doubles with each failed try. The queue
//!   tries one of those at first, and one more at a time with each success. A failure returns it to one, after a
//!   pause of the last delay, so that workers have time for other jobs.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use rumormill_primitives::backoff_delay;
use tokio::time::Instant;

use super::consumer::MessageRange;
use crate::{Traffic, backoff::with_jitter};

/// The parked jobs that no consumer has. The limits of the queue bound them.
#[derive(Debug, Default)]
pub(super) struct ParkedJobs {
    /// By their numbers. Each is also in one of the three sets.
    jobs: BTreeMap<u64, Job>,
    /// The jobs whose delay is not over, by its end.
    delayed: BTreeSet<(Instant, u64)>,
    due: BTreeSet<Key>,
    costly: BTreeSet<Key>,
    size: Traffic,
    /// The numbers of the costly jobs that consumers have.
    trying: BTreeSet<u64>,
    /// How many tries of costly jobs have succeeded since the last failure.
    successes: usize,
    /// Until when no costly job is tried.
    paused_until: Option<Instant>,
    /// The last delay of the queue.
    delay: Duration,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) message: MessageRange,
    /// When it has last come back from a consumer.
    pub(super) since: Instant,
}

/// The order of tries. Costly jobs that have failed fewer go first, so that old bad ones hide no backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    costly_tries: u8,
    since: Instant,
    seq: u64,
}

impl Job {
    fn key(&self) -> Key {
        let costly_tries = self.message.attempts.costly_tries;
        Key { costly_tries, since: self.since, seq: self.message.first }
    }

    /// Returns its entry in the set of delayed jobs, for this last delay of the queue.
    fn due(&self, delay: Duration) -> (Instant, u64) {
        let Key { costly_tries, since, seq } = self.key();
        if !self.message.attempts.is_costly {
            return (since + delay, seq);
        }
        // Without jitter, each crash could hit the same nacked jobs, or leave them to a broken worker.
        let first = with_jitter(delay, (seq, costly_tries));
        let own = backoff_delay(first, MAX_COSTLY_DELAY.max(first), costly_tries.into());
        (since + own, seq)
    }
}

impl ParkedJobs {
    pub(super) fn size(&self) -> Traffic {
        self.size
    }

    /// Sets the last delay, which also applies to the jobs that wait already.
    pub(super) fn set_delay(&mut self, delay: Duration, now: Instant) {
        let before = std::mem::replace(&mut self.delay, delay);
        if delay != before {
            self.delayed = self.delayed.iter().map(|(_, seq)| self.jobs[seq].due(delay)).collect();
        }
        if delay < before {
            self.paused_until = self.paused_until.map(|until| until.min(now + delay));
        }
    }

    /// Adds a job that has just failed.
    pub(super) fn park(&mut self, message: MessageRange, now: Instant) {
        let is_costly = message.attempts.is_costly;
        let key = self.insert(message, now);
        self.delayed.insert(self.jobs[&key.seq].due(self.delay));
        if is_costly {
            self.successes = 0;
            let pause = with_jitter(self.delay, (key.seq, key.costly_tries));
            self.paused_until.get_or_insert(now + pause);
        }
    }

    /// Takes back a job that has not failed.
    pub(super) fn put_back(&mut self, message: MessageRange, now: Instant) {
        let key = self.insert(message, now);
        self.make_due(key.seq);
    }

    fn make_due(&mut self, seq: u64) {
        let job = &self.jobs[&seq];
        let set = if job.message.attempts.is_costly { &mut self.costly } else { &mut self.due };
        set.insert(job.key());
    }

    fn insert(&mut self, message: MessageRange, now: Instant) -> Key {
        debug_assert!(message.block.count() == 1 && message.attempts.is_parked);
        self.end_try(message.first);
        self.size.add(1, message.block.payload());
        let job = Job { message, since: now };
        let key = job.key();
        self.jobs.insert(key.seq, job);
        key
    }

    /// Notes that no consumer has this job any more.
    pub(super) fn end_try(&mut self, seq: u64) {
        self.trying.remove(&seq);
    }

    /// Notes that a consumer has acked a job.
    pub(super) fn on_acked(&mut self, seq: u64) {
        self.successes += usize::from(self.trying.contains(&seq));
    }

    /// Returns when the next delay or the pause ends.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let due = self.delayed.first().map(|(due, _)| *due);
        due.into_iter().chain(self.paused_until).min()
    }

    /// Ends the delays that are over at `now`. The pause begins again while a try still holds its worker.
    pub(super) fn wake(&mut self, now: Instant, is_worker_held: impl FnOnce() -> bool) {
        while let Some(&(due, seq)) = self.delayed.first()
            && due <= now
        {
            self.delayed.pop_first();
            self.make_due(seq);
        }
        if self.paused_until.is_some_and(|until| until <= now) {
            self.paused_until = is_worker_held().then_some(now + self.delay);
        }
    }

    /// Returns the job that may be tried now.
    pub(super) fn next(&self) -> Option<&MessageRange> {
        let may_try_costly = self.trying.len() <= self.successes && self.paused_until.is_none();
        let key = self.costly.first().filter(|_| may_try_costly).or_else(|| self.due.first())?;
        Some(&self.jobs[&key.seq].message)
    }

    /// Removes that job for a consumer.
    pub(super) fn take_next(&mut self) -> Option<MessageRange> {
        let job = self.remove(self.next()?.first)?;
        if job.attempts.is_costly {
            self.trying.insert(job.first);
        }
        Some(job)
    }

    pub(super) fn remove(&mut self, seq: u64) -> Option<MessageRange> {
        let job = self.jobs.remove(&seq)?;
        let key = job.key();
        let was_listed = self.due.remove(&key)
            || self.delayed.remove(&job.due(self.delay))
            || self.costly.remove(&key);
        debug_assert!(was_listed, "a parked job would never have been tried");
        self.size.sub(1, job.message.block.payload());
        Some(job.message)
    }

    /// Returns the jobs with these numbers, in order.
    pub(super) fn list(&self, seqs: RangeInclusive<u64>) -> impl Iterator<Item = &Job> {
        self.jobs.range(seqs).map(|(_, job)| job)
    }
}

/// The longest delay of a costly job, unless the last delay of its queue is longer.
const MAX_COSTLY_DELAY: Duration = Duration::from_secs(3600);
