//! The jobs of a queue that have used their deliveries, and when they are tried again.
//!
//! The queue cannot know whether they are bad or their workers were. So it tries one after each interval:
//! alternately from the newest downwards and from the oldest upwards.
//!
//! Each success allows two more tries, which clears the backlog of an outage quickly. Such a *round* spreads
//! outwards from its first job, since the neighbors of a job were parked for the same reason.
//!
//! A try that crashes or holds its worker does [`Harm`], so such tries become ever rarer.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use tokio::time::Instant;

use super::{
    attempts::{Cause, Doubt},
    consumer::MessageRange,
};
use crate::{Traffic, backoff::with_jitter};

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
    /// When this round has begun, until its first success.
    round_began: Option<Instant>,
    /// How often the interval has doubled since a try has last succeeded.
    doublings: u8,
    last_outcome: Outcome,
    /// The rounds in a row that were due while a worker was still held by a try.
    busy_rounds: u32,
    /// How many jobs were parked since the last ack, and when the last of them was.
    streak: Option<(usize, Instant)>,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) message: MessageRange,
    /// When it has last come back from a consumer.
    pub(super) since: Instant,
    /// No round tries it before this time.
    rests_until: Instant,
}

/// What a failed try has cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    /// Little, or nothing that an outage does not explain. The end of an outage has to be noticed soon.
    None,
    /// It has ended its worker, while other jobs succeed. The job rests, so that rounds get past it.
    Worker,
    /// It has ended other jobs, or has kept its worker from them. The interval doubles, too.
    OtherJobs,
}

/// How a delivery of the queue has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Outcome {
    Ack,
    AckedTry,
    FailedTry,
    #[default]
    OtherFailure,
}

impl ParkedJobs {
    pub(super) fn size(&self) -> Traffic {
        self.size
    }

    /// Adds a job that was not parked before.
    pub(super) fn park(&mut self, job: MessageRange, now: Instant, interval: Duration) {
        debug_assert!(job.block.count() == 1 && job.attempts.is_parked);
        self.from_newest = None;
        self.streak = Some((self.streak.map_or(1, |(count, _)| count + 1), now));
        self.advance_deadline(now + interval);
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
        self.untried.insert(job.first, Job { message: job, since: now, rests_until: now });
    }

    /// Returns the harm of the tries among messages that fail together. `has_new` says whether there are others.
    pub(super) fn harm(
        &self,
        cause: Cause,
        doubt: Doubt,
        has_new: bool,
        now: Instant,
        interval: Duration,
    ) -> Harm {
        let others_succeed = self.last_outcome == Outcome::Ack || self.round_began.is_none();
        let is_slow = self.round_began.is_some_and(|at| now > at + interval / SLOW_TRY_DIVISOR);
        let has_held_worker = others_succeed && (is_slow || cause == Cause::Timeout);
        // Jobs that take longer than the interval are never acked while each try ends them.
        let has_ended_others = has_new
            && matches!(doubt, Doubt::OtherMessage | Doubt::OtherLastDelivery)
            && self.last_outcome != Outcome::OtherFailure;
        if has_held_worker || has_ended_others {
            Harm::OtherJobs
        } else if others_succeed && cause != Cause::Nack && doubt != Doubt::OtherLastDelivery {
            Harm::Worker
        } else {
            Harm::None
        }
    }

    pub(super) fn on_other_failure(&mut self) {
        self.last_outcome = Outcome::OtherFailure;
    }

    /// Takes back a job whose try has failed.
    pub(super) fn put_failed(&mut self, job: MessageRange, now: Instant, interval: Duration) {
        self.goes_down = job.first > self.origin;
        self.next_round.get_or_insert(now + interval);
        self.size.add(1, job.block.payload());
        let rest = interval * ((1 << job.attempts.rests.min(MAX_REST_DOUBLINGS)) - 1);
        let rests_until = now + with_jitter(rest, job.first);
        self.failed.insert(job.first, Job { message: job, since: now, rests_until });
    }

    /// Follows tries that have failed together. Their round may have reached bad jobs, so it ends soon unless it
    /// has further successes.
    pub(super) fn on_failure(
        &mut self,
        cause: Cause,
        harm: Harm,
        now: Instant,
        interval: Duration,
    ) {
        let max = if cause == Cause::Nack { MAX_CREDIT_AFTER_NACK } else { CREDIT_PER_ACK };
        self.credit = self.credit.min(max);
        if self.last_outcome == Outcome::AckedTry {
            // A crash may have ended all tries that the successes before it had allowed.
            self.credit = self.credit.max(CREDIT_PER_ACK.min(self.untried.len()));
        }
        if self.last_outcome == Outcome::OtherFailure {
            // This may be an outage, whose backlog must not wait for the sake of older bad jobs.
            self.doublings = 0;
        }
        self.last_outcome = Outcome::FailedTry;
        self.doublings = (self.doublings + u8::from(harm == Harm::OtherJobs)).min(MAX_DOUBLINGS);
        self.next_round = Some(now + interval * (1 << self.doublings));
    }

    /// Notes the ack of any message of the queue. Returns whether a round begins.
    pub(super) fn on_ack(
        &mut self,
        acked: &MessageRange,
        now: Instant,
        interval: Duration,
    ) -> bool {
        self.last_outcome = if acked.attempts.is_parked { Outcome::AckedTry } else { Outcome::Ack };
        // An outage has just ended. Later, bad jobs may hide its backlog from both ends.
        let is_recovery = |(count, at)| count >= MIN_OUTAGE_JOBS && now < at + interval;
        let begins = self.streak.take().is_some_and(is_recovery) && !acked.attempts.is_parked;
        if begins {
            self.from_newest = None;
            self.was_from_newest = false;
            self.begin_round(now, interval);
        }
        if begins || acked.attempts.is_parked {
            self.round_began = None;
            self.doublings = 0;
            self.advance_deadline(now + interval);
            // While jobs succeed, those that have failed by chance need not wait for another round.
            if self.untried.is_empty() {
                self.end_rests(now);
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

    /// Allows one try, unless one is waiting for a consumer or still holds a worker. Returns whether a round begins.
    pub(super) fn try_one(&mut self, is_busy: bool, now: Instant, interval: Duration) -> bool {
        self.busy_rounds = if is_busy { self.busy_rounds.saturating_add(1) } else { 0 };
        // A worker may hang for good, and the other jobs still need their tries.
        let is_overdue =
            self.busy_rounds >= 1 << MAX_DOUBLINGS && self.busy_rounds.is_power_of_two();
        let begins = self.next().is_none() && (!is_busy || is_overdue);
        self.next_round = Some(now + interval);
        if begins {
            self.begin_round(now, interval);
            self.credit = self.untried.len().min(1);
        }
        begins
    }

    /// Lets the failed jobs be tried again, except for those that still rest.
    fn end_rests(&mut self, now: Instant) {
        let all = std::mem::take(&mut self.failed).into_iter();
        let (mut due, resting) = all.partition(|(_, job)| job.rests_until <= now);
        self.untried.append(&mut due);
        self.failed = resting;
    }

    fn begin_round(&mut self, now: Instant, interval: Duration) {
        self.end_rests(now);
        self.next_round = (self.size.messages > 0).then(|| now + interval);
        self.round_began = Some(now);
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
        next.map(|(_, job)| &job.message)
    }

    /// Removes that job for a consumer.
    pub(super) fn take_next(&mut self) -> Option<MessageRange> {
        let seq = self.next()?.first;
        self.credit -= 1;
        self.remove(seq)
    }

    pub(super) fn remove(&mut self, seq: u64) -> Option<MessageRange> {
        let job = self.untried.remove(&seq).or_else(|| self.failed.remove(&seq))?.message;
        self.credit = self.credit.min(self.untried.len());
        self.size.sub(1, job.block.payload());
        Some(job)
    }

    /// Returns the first `limit` jobs with these numbers, in order.
    pub(super) fn list(&self, seqs: RangeInclusive<u64>, limit: usize) -> Vec<&Job> {
        let each = [&self.untried, &self.failed].map(|jobs| jobs.range(seqs.clone()).take(limit));
        let mut jobs = Vec::from_iter(each.into_iter().flatten().map(|(_, job)| job));
        jobs.sort_by_key(|job| job.message.first);
        jobs.truncate(limit);
        jobs
    }
}

/// The interval grows to 53 minutes by default, and the rest of a job to 38 days.
const MAX_DOUBLINGS: u8 = 6;
const MAX_REST_DOUBLINGS: u8 = 16;
/// A try is slow if it takes this part of the interval.
const SLOW_TRY_DIVISOR: u32 = 5;
const CREDIT_PER_ACK: usize = 2;
/// A nack costs little. With less, a round would often end in a backlog that has some bad jobs.
const MAX_CREDIT_AFTER_NACK: usize = 8;
/// So many jobs that are parked without an ack in between are taken for an outage.
const MIN_OUTAGE_JOBS: usize = 8;
