//! The jobs of a queue that have used their deliveries, and when they are tried again.
//!
//! The queue cannot know whether they are bad or their workers were. So it tries one after each interval:
//! alternately from the newest downwards and from the oldest upwards. However many there are, bad jobs then
//! take little of the workers' time.
//!
//! Each success allows two more tries, which clears the backlog of an outage quickly. Such a *round* spreads
//! outwards from its first job, since the neighbors of a job were parked for the same reason.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use tokio::time::Instant;

use super::{attempts::Cause, consumer::MessageRange};
use crate::Traffic;

/// The parked jobs that no consumer has. The limits of the queue bound them.
#[derive(Debug, Default)]
pub(super) struct ParkedJobs {
    /// The jobs that this round may still try, and those that have failed in it, by their numbers.
    untried: BTreeMap<u64, Job>,
    failed: BTreeMap<u64, Job>,
    size: Traffic,
    /// How many more jobs this round may try.
    credit: usize,
    /// The first job of this round, and the side on which it goes on.
    origin: u64,
    goes_down: bool,
    /// The last first job of a round from each end, and whether the last round began at the newest.
    from_newest: Option<u64>,
    from_oldest: u64,
    was_from_newest: bool,
    next_round: Option<Instant>,
    /// How many jobs were parked since the last ack, and when the last of them was.
    streak: Option<(usize, Instant)>,
}

/// A single message, and when it has last come back from a consumer.
pub(super) type Job = (MessageRange, Instant);

impl ParkedJobs {
    pub(super) fn size(&self) -> Traffic {
        self.size
    }

    /// Adds a job that was not parked before.
    pub(super) fn park(&mut self, job: MessageRange, now: Instant, interval: Duration) {
        debug_assert!(job.block.count() == 1 && job.attempts.is_parked);
        self.from_newest = None;
        self.streak = Some((self.streak.map_or(1, |(count, _)| count + 1), now));
        self.insert(job, now, interval);
    }

    /// Takes back a job whose try has shown nothing.
    pub(super) fn put_back(&mut self, job: MessageRange, now: Instant, interval: Duration) {
        self.credit += 1;
        self.insert(job, now, interval);
    }

    fn insert(&mut self, job: MessageRange, now: Instant, interval: Duration) {
        self.next_round.get_or_insert(now + interval);
        self.size.add(1, job.block.payload());
        self.untried.insert(job.first, (job, now));
    }

    /// Takes back a job whose try has failed.
    pub(super) fn on_failure(&mut self, job: MessageRange, now: Instant, interval: Duration) {
        self.goes_down = job.first > self.origin;
        // The interval begins again, so that jobs that hang leave a worker time for others.
        self.next_round = Some(now + interval);
        self.size.add(1, job.block.payload());
        self.failed.insert(job.first, (job, now));
    }

    /// Ends the round soon unless it has further successes, since it may have reached bad jobs.
    pub(super) fn limit_credit(&mut self, cause: Cause) {
        let max = if cause == Cause::Nack { MAX_CREDIT_AFTER_NACK } else { CREDIT_PER_ACK };
        self.credit = self.credit.min(max);
    }

    /// Notes the ack of any message of the queue. Returns whether a round begins.
    pub(super) fn on_ack(
        &mut self,
        acked: &MessageRange,
        now: Instant,
        interval: Duration,
    ) -> bool {
        // An outage has just ended. Later, bad jobs may hide its backlog from both ends.
        let is_recovery = |(count, at)| count >= MIN_OUTAGE_JOBS && now < at + interval;
        let begins = self.streak.take().is_some_and(is_recovery) && !acked.attempts.is_parked;
        if begins {
            self.from_newest = None;
            self.was_from_newest = false;
            self.begin_round(now, interval);
        }
        if begins || acked.attempts.is_parked {
            // While jobs succeed, those that have failed by chance need not wait for another round.
            if self.untried.is_empty() {
                self.untried.append(&mut self.failed);
            }
            self.credit = (self.credit + CREDIT_PER_ACK).min(self.untried.len());
        }
        begins
    }

    /// Returns when the next round is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.next_round
    }

    /// Lets the next round begin by this time.
    pub(super) fn advance_deadline(&mut self, latest: Instant) {
        self.next_round = self.next_round.map(|due| due.min(latest));
    }

    /// Allows one try, unless one is waiting for a consumer. Returns whether a round begins.
    pub(super) fn try_one(&mut self, now: Instant, interval: Duration) -> bool {
        let begins = self.next().is_none();
        self.next_round = Some(now + interval);
        if begins {
            self.begin_round(now, interval);
            self.credit = self.untried.len().min(1);
        }
        begins
    }

    fn begin_round(&mut self, now: Instant, interval: Duration) {
        self.untried.append(&mut self.failed);
        self.next_round = (!self.untried.is_empty()).then(|| now + interval);
        self.was_from_newest = !self.was_from_newest;
        self.goes_down = self.was_from_newest;
        let jobs = &self.untried;
        let first = if self.was_from_newest {
            let below = self.from_newest.and_then(|seq| jobs.range(..seq).next_back());
            below.or_else(|| jobs.last_key_value())
        } else {
            jobs.range(self.from_oldest + 1..).next().or_else(|| jobs.first_key_value())
        };
        let Some((&origin, _)) = first else { return };
        self.origin = origin;
        if self.was_from_newest {
            self.from_newest = Some(origin);
        } else {
            self.from_oldest = origin;
        }
    }

    /// Returns the job that may be tried now.
    pub(super) fn next(&self) -> Option<&MessageRange> {
        if self.credit == 0 {
            return None;
        }
        let below = self.untried.range(..=self.origin).next_back();
        let above = self.untried.range(self.origin..).next();
        let next = if self.goes_down { below.or(above) } else { above.or(below) };
        next.map(|(_, (job, _))| job)
    }

    /// Removes that job for a consumer.
    pub(super) fn take_next(&mut self) -> Option<MessageRange> {
        let seq = self.next()?.first;
        self.credit -= 1;
        self.remove(seq)
    }

    pub(super) fn remove(&mut self, seq: u64) -> Option<MessageRange> {
        let (job, _) = self.untried.remove(&seq).or_else(|| self.failed.remove(&seq))?;
        self.credit = self.credit.min(self.untried.len());
        self.size.sub(1, job.block.payload());
        Some(job)
    }

    /// Returns the first `limit` jobs with these numbers, in order.
    pub(super) fn list(&self, seqs: RangeInclusive<u64>, limit: usize) -> Vec<&Job> {
        let each = [&self.untried, &self.failed].map(|jobs| jobs.range(seqs.clone()).take(limit));
        let mut jobs = Vec::from_iter(each.into_iter().flatten().map(|(_, job)| job));
        jobs.sort_by_key(|(job, _)| job.first);
        jobs.truncate(limit);
        jobs
    }
}

const CREDIT_PER_ACK: usize = 2;
/// A nack costs little. With less, a round would often end in a backlog that has some bad jobs.
const MAX_CREDIT_AFTER_NACK: usize = 8;
/// So many jobs that are parked without an ack in between are taken for an outage.
const MIN_OUTAGE_JOBS: usize = 8;
