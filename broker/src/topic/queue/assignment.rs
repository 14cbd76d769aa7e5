//! Chooses the consumers for the messages of a queue.
//!
//! Most messages go to any free consumer. *Reserved* ones wait for those with the best [`Health`]:
//! messages before their last attempt, and those that a broken consumer has failed. While they wait,
//! the other consumers get one now and then as a *trial*, to show that they have recovered.

use std::time::Duration;

use tokio::time::Instant;

use super::Queue;
use crate::topic::{
    Output,
    consumer::{Consumer, MessageRange},
    health::Health,
};

/// Limits the time for which isolation keeps a consumer from other messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum IsolationShare {
    #[default]
    Available,
    UsedSince(Instant),
    /// Only idle consumers get suspects.
    PausedUntil(Instant),
}

impl Queue {
    /// Does what [`assign`](Self::assign) does, and keeps the times on which that depends.
    pub(super) fn assign_at(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.health.expire(now);
        self.isolation = match self.isolation {
            IsolationShare::UsedSince(since) if !self.is_isolating() => {
                IsolationShare::PausedUntil(now + (now - since) * ISOLATION_PAUSE_FACTOR)
            }
            IsolationShare::PausedUntil(until) if until <= now => IsolationShare::Available,
            unchanged => unchanged,
        };
        let has_suspects = self.unassigned.first_suspect().is_some();
        self.assign(out);
        if has_suspects && self.isolation == IsolationShare::Available && self.is_isolating() {
            self.isolation = IsolationShare::UsedSince(now);
        }
        let needs_review = self.unassigned.has_reserved() && self.consumers.len() > 0;
        self.review_at = needs_review.then(|| self.review_at.unwrap_or(now + REVIEW_INTERVAL));
    }

    /// Assigns the messages that are due to the free consumers.
    pub(super) fn assign(&mut self, out: &mut Vec<Output>) {
        if !self.unassigned.has_reserved() {
            return self.assign_ready(|_, _| true, out);
        }
        let best = self.best_health();
        let is_best = |queue: &Self, consumer: &Consumer| queue.is_among(best, consumer);
        // Isolation empties a consumer, so only one at a time is taken from the other messages.
        let mut is_blocked = false;
        while !is_blocked
            && self.isolation == IsolationShare::Available
            && self.unassigned.first_suspect().is_some()
            && !self.is_isolating()
        {
            is_blocked = !self.assign_suspect(is_best, out);
        }
        while !is_blocked && let Some(message) = self.unassigned.first_reserved() {
            match self.choose_consumer(message, 1, is_best) {
                Some((index, _)) => self.assign_reserved(index, message.first, false, out),
                None => is_blocked = true,
            }
        }
        // No program would ever wait for a blocked message if they could go on prefetching.
        self.assign_ready(|queue, consumer| !is_blocked || !is_best(queue, consumer), out);
        let is_idle =
            |queue: &Self, consumer: &Consumer| consumer.load() == 0 && is_best(queue, consumer);
        while self.assign_suspect(is_idle, out) {}
    }

    /// Notes which consumers have stopped reading, and gives trials to those that are passed over.
    pub(super) fn review(&mut self, out: &mut Vec<Output>) {
        self.consumers.iter_mut().for_each(Consumer::on_review);
        let has_given_up = std::mem::take(&mut self.has_given_up);
        let best = self.best_health();
        let free = Vec::from_iter(self.free.iter().map(|rank| rank.index));
        for index in free {
            let Some(message) = self.unassigned.first_for_trial() else { return };
            let Some(consumer) = self.consumers.get(index) else { continue };
            let health = self.health.of(consumer.results);
            // Without a back-off a failed trial counts, so a consumer that has failed gets none.
            if self.backoff.is_none() && health != Health::Unknown {
                continue;
            }
            // Among bad messages all consumers fail, and so each has its turn without a trial.
            let gets_turn = has_given_up && !health.is_broken();
            let is_idle = consumer.load() == 0 && consumer.accepts(message);
            if is_idle && !gets_turn && !self.is_among(best, consumer) {
                self.assign_reserved(index, message.first, true, out);
            }
        }
    }

    /// Returns the best health among the consumers that are worth waiting for.
    pub(super) fn best_health(&self) -> Option<Health> {
        let reading = self.consumers.iter().filter(|consumer| consumer.is_reading());
        reading
            .map(|consumer| self.health.of(consumer.results))
            .chain(self.health.restarting())
            .min()
    }

    fn is_among(&self, best: Option<Health>, consumer: &Consumer) -> bool {
        best.is_none_or(|best| self.health.of(consumer.results) <= best)
    }

    fn is_isolating(&self) -> bool {
        self.consumers.iter().any(Consumer::is_isolated)
    }

    /// Assigns one message that needs isolation. Returns false if there is none, or no consumer for it.
    fn assign_suspect(
        &mut self,
        is_eligible: impl Fn(&Self, &Consumer) -> bool,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(suspect) = self.unassigned.first_suspect() else { return false };
        let Some((index, _)) = self.choose_consumer(suspect, 1, is_eligible) else { return false };
        self.assign_reserved(index, suspect.first, false, out);
        true
    }

    fn assign_reserved(&mut self, index: u32, seq: u64, is_trial: bool, out: &mut Vec<Output>) {
        let mut message = self.unassigned.remove(seq).expect("invariant: the caller has found it");
        message.attempts.is_trial = is_trial;
        let consumer = self.consumers.get(index).map(|consumer| (consumer.conn, consumer.results));
        tracing::debug!(seq, ?consumer, attempts = ?message.attempts, "a reserved message is assigned");
        self.assign_to(index, message, out);
    }

    /// Assigns the other messages, each range in equal parts.
    fn assign_ready(
        &mut self,
        is_eligible: impl Fn(&Self, &Consumer) -> bool,
        out: &mut Vec<Output>,
    ) {
        while let Some(range) = self.unassigned.first_ready() {
            let last = range.last();
            let part = (range.block.count() / self.free.len().max(1) as u32).max(1);
            while let Some(rest) = self.unassigned.first_ready().filter(|rest| rest.last() == last)
            {
                let Some((index, count)) = self.choose_consumer(rest, part, &is_eligible) else {
                    return;
                };
                let Some(front) = self.unassigned.pop_ready(count) else { return };
                self.assign_to(index, front, out);
            }
        }
    }

    /// Returns the consumer that gets the front of this range, and how many messages it gets.
    fn choose_consumer(
        &self,
        range: &MessageRange,
        part: u32,
        is_eligible: impl Fn(&Self, &Consumer) -> bool,
    ) -> Option<(u32, u32)> {
        let free = self.free.iter().filter_map(|rank| self.consumers.get(rank.index));
        let mut candidates =
            free.filter(|consumer| consumer.accepts(range) && is_eligible(self, consumer));
        let first = candidates.next()?;
        // Prefer another consumer than the last one, unless the message would wait there for a busy program.
        let other = if range.last_consumer == Some(first.conn) { candidates.next() } else { None };
        let other = other.filter(|other| other.awaits_next() || !first.awaits_next());
        other.into_iter().chain([first]).find_map(|consumer| {
            let count = consumer.fitting(range, part);
            (count > 0).then_some((consumer.index, count))
        })
    }

    fn assign_to(&mut self, index: u32, range: MessageRange, out: &mut Vec<Output>) {
        self.turn += 1;
        let Some(consumer) = self.consumers.get_mut(index) else { return };
        consumer.turn = self.turn;
        consumer.assign(range);
        self.update(index, out);
    }
}

/// The time between two trials of a consumer.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// After an isolation, other messages go first for so many times as long.
const ISOLATION_PAUSE_FACTOR: u32 = 4;
