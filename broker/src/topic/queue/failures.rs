//! Redelivers, parks or gives up the messages that a consumer has not acked.

use std::time::Duration;

use tokio::time::Instant;

use super::Queue;
use crate::{
    backoff::with_jitter,
    topic::{
        Output, TopicContext,
        attempts::{Cause, Doubt, Failure, Next, Taken},
        consumer::MessageRange,
    },
    wire::Block,
};

/// A job on its way to the dead-letter topic. Its queue counts it until that topic has taken it.
#[derive(Clone, Debug)]
pub(crate) struct DeadLetter(MessageRange);

impl DeadLetter {
    pub(crate) fn block(&self) -> &Block {
        &self.0.block
    }
}

impl Queue {
    /// Handles messages that have failed together, for one cause.
    pub(super) fn on_failures(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        index: u32,
        mut failed: Vec<(MessageRange, Failure)>,
        out: &mut Vec<Output>,
    ) {
        let Some(&(_, Failure { cause, .. })) = failed.first() else { return };
        let doubt = self.doubt(context, index, cause, &failed);
        self.turn += 1;
        let consumer = &mut self.consumers[index];
        // A parked job is expected to fail, so it says nothing about its consumer.
        if failed.iter().any(|(range, _)| !range.attempts.is_parked) {
            consumer.failed_in_turn = self.turn;
            consumer.failures = consumer.failures.saturating_add(1);
        }
        if cause == Cause::Timeout && failed.iter().any(|(range, _)| range.attempts.is_parked) {
            consumer.held_since = Some(now);
        }
        let conn = consumer.conn;
        let is_reserved = consumer.is_broken();
        let failed_bytes: usize = failed.iter().map(|(range, _)| range.block.cost()).sum();
        let room = consumer.window.saturating_sub(consumer.load() + failed_bytes as u64);
        failed.sort_by_key(|(range, _)| range.first);
        for (mut range, failure) in failed {
            range.last_consumer = Some(conn);
            range.attempts.is_reserved |= is_reserved;
            let next = range.attempts.on_failure(failure, doubt, &context.config);
            tracing::debug!(
                topic = %context.name,
                first = range.first,
                last = range.last(),
                ?failure,
                ?doubt,
                attempts = ?range.attempts,
                ?next,
                "messages of a queue were not acked"
            );
            if cause == Cause::Timeout {
                self.timed_out.extend(range.first..=range.last());
            }
            match next {
                Next::Return => self.put_back(now, range),
                // At the very front, it would fail again in a moment.
                Next::Redeliver(Duration::ZERO)
                    if cause == Cause::Nack && range.attempts.is_open(&context.config) =>
                {
                    self.unassigned.push_nacked(range, room);
                }
                Next::Redeliver(delay) => self.redeliver(context, now, range, delay),
                Next::Park => range.into_singles().for_each(|job| self.park(context, now, job)),
                Next::GiveUp => self.give_up(context, now, range, out),
            }
        }
    }

    fn doubt(
        &self,
        context: &TopicContext,
        index: u32,
        cause: Cause,
        failed: &[(MessageRange, Failure)],
    ) -> Doubt {
        let taken = failed.iter().filter(|(_, failure)| failure.taken >= Taken::Probably);
        let last = taken.clone().filter(|(range, _)| range.attempts.is_last(&context.config));
        if context.config.max_deliveries == 1 {
            // The user wants no second run, whatever has ended the first.
            Doubt::None
        } else if self.consumers[index].is_broken() && self.has_working_consumer() {
            Doubt::Consumer
        } else if matches!(cause, Cause::Nack | Cause::Timeout) || context.config.backoff.is_off() {
            Doubt::None
        } else if last.count() > 1 {
            Doubt::OtherLastDelivery
        } else if taken.count() > 1 {
            Doubt::OtherMessage
        } else {
            Doubt::None
        }
    }

    /// Takes back messages that have not failed.
    pub(super) fn put_back(&mut self, now: Instant, range: MessageRange) {
        if range.attempts.is_parked {
            self.parked.put_back(range, now);
        } else {
            self.unassigned.push(range);
        }
    }

    fn redeliver(
        &mut self,
        context: &TopicContext,
        now: Instant,
        mut range: MessageRange,
        delay: Duration,
    ) {
        // A reload may have given a parked job further deliveries.
        self.unpark(&mut range);
        let part_len = range.attempts.part_len(range.block.count(), delay, &context.config);
        for seq in (range.first..=range.last()).step_by(part_len as usize) {
            let part = range.split_front(part_len);
            if delay.is_zero() {
                self.unassigned.push(part);
            } else {
                let delay =
                    with_jitter(delay, (context.name.as_str(), seq, part.attempts.possible));
                self.unassigned.delay(part, now + self.limit_delay(delay));
            }
        }
    }

    fn park(&mut self, context: &TopicContext, now: Instant, mut job: MessageRange) {
        if !std::mem::replace(&mut job.attempts.is_parked, true) {
            // Otherwise it would hold the memory of all that were published with it, perhaps for days.
            job.block = context.copy_block(&job.block).unwrap_or(job.block);
            self.parked_size.add(1, job.block.payload());
        }
        self.parked.set_delay(self.last_delay(context), now);
        self.parked.park(job, now);
    }

    pub(super) fn unpark(&mut self, job: &mut MessageRange) {
        if std::mem::take(&mut job.attempts.is_parked) {
            self.parked_size.sub(1, job.block.payload());
            self.parked.end_try(job.first);
        }
    }

    /// Sends messages to the dead-letter topic. Without one, drops and counts them.
    fn give_up(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        range: MessageRange,
        out: &mut Vec<Output>,
    ) {
        for job in range.into_singles() {
            if let Some(topic) = context.config.dead_letter.clone() {
                // A late ack could not find it there.
                self.timed_out.remove(&job.first);
                out.push(Output::DeadLetter { topic, job: DeadLetter(job) });
            } else if self.max_delay.is_some() {
                // With the short delays of a stop, good jobs get here, too. Its report has to list them.
                self.park(context, now, job);
            } else {
                self.forget(&job);
                context.stats.given_up += 1;
            }
        }
    }

    /// Ends a job that the dead-letter topic has taken, and parks one that it has not.
    pub(in crate::topic) fn on_dead_letter(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        DeadLetter(job): DeadLetter,
        is_taken: bool,
        out: &mut Vec<Output>,
    ) {
        if is_taken {
            self.forget(&job);
            context.stats.dead_lettered += 1;
        } else {
            tracing::debug!(topic = %context.name, seq = job.first, "a dead letter is parked");
            self.park(context, now, job);
        }
        self.assign_at(now, out);
    }

    /// Returns the delay of parked jobs.
    pub(super) fn last_delay(&self, context: &TopicContext) -> Duration {
        let last = context.config.backoff.delay(u16::MAX);
        self.limit_delay(if last.is_zero() { DEFAULT_LAST_DELAY } else { last })
    }

    fn limit_delay(&self, delay: Duration) -> Duration {
        self.max_delay.map_or(delay, |max| delay.min(max))
    }
}

/// For a queue without a back-off.
const DEFAULT_LAST_DELAY: Duration = Duration::from_secs(1);
