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
    health::{Health, RESTARTING},
    unassigned::Unassigned,
};

impl Queue {
    /// Does what [`assign`](Self::assign) does, and keeps the times on which that depends.
    pub(super) fn assign_at(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.restart_deadline.take_if(|deadline| *deadline <= now);
        self.assign(out);
        let needs_review = self.unassigned.has_reserved() && self.consumers.len() > 0;
        self.review_at = needs_review.then(|| self.review_at.unwrap_or(now + REVIEW_INTERVAL));
    }

    /// Assigns the messages that are due to the free consumers.
    pub(super) fn assign(&mut self, out: &mut Vec<Output>) {
        if !self.unassigned.has_reserved() {
            return self.assign_ready(|_| true, out);
        }
        let best = self.best_health();
        let is_best = |consumer: &Consumer| is_among(best, consumer);
        // Isolation empties a consumer, so only one at a time is taken from the other messages.
        let mut is_blocked = self.unassigned.first_suspect().is_some()
            && !self.consumers.iter().any(Consumer::is_isolated)
            && !self.assign_first(Unassigned::first_suspect, 1, is_best, out);
        while !is_blocked && self.unassigned.first_reserved().is_some() {
            is_blocked = !self.assign_first(Unassigned::first_reserved, u32::MAX, is_best, out);
        }
        // No program would ever wait for a blocked message if they could go on prefetching.
        let is_awaited = |consumer: &Consumer| is_best(consumer) && !consumer.results.is_broken();
        self.assign_ready(|consumer| !is_blocked || !is_awaited(consumer), out);
        let is_idle = |consumer: &Consumer| consumer.load() == 0 && is_best(consumer);
        while self.assign_first(Unassigned::first_suspect, 1, is_idle, out) {}
    }

    /// Notes which consumers have stopped reading, and gives trials to those that are passed over.
    pub(super) fn review(&mut self, out: &mut Vec<Output>) {
        self.consumers.iter_mut().for_each(Consumer::on_review);
        let best = self.best_health();
        let free = Vec::from_iter(self.free.iter().map(|rank| rank.index));
        for index in free {
            let Some(message) = self.unassigned.first_for_trial() else { return };
            let consumer = &mut self.consumers[index];
            let health = consumer.results.health();
            // Without a back-off a failed trial counts, so a consumer that has failed gets none.
            if self.backoff.is_none() && health != Health::Unknown {
                continue;
            }
            let is_idle = consumer.load() == 0 && consumer.wanted(message) > 0;
            if is_idle && !is_among(best, consumer) {
                consumer.trial = Some((message.first, message.attempts.possible));
                self.assign_to(index, message.first, 1, out);
            }
        }
    }

    /// Returns the best health among the consumers that are worth waiting for.
    pub(super) fn best_health(&self) -> Option<Health> {
        let reading = self.consumers.iter().filter(|consumer| consumer.is_reading());
        let restarting = self.restart_deadline.map(|_| RESTARTING);
        reading.map(|consumer| consumer.results.health()).chain(restarting).min()
    }

    /// Assigns the other messages, each range in equal parts.
    fn assign_ready(&mut self, is_eligible: impl Fn(&Consumer) -> bool, out: &mut Vec<Output>) {
        while let Some(range) = self.unassigned.first_ready() {
            let last = range.last();
            let part = (range.block.count() / self.free.len().max(1) as u32).max(1);
            while self.unassigned.first_ready().is_some_and(|rest| rest.last() == last) {
                if !self.assign_first(Unassigned::first_ready, part, &is_eligible, out) {
                    return;
                }
            }
        }
    }

    /// Assigns up to `max` messages of a range. Returns false if there is none, or no consumer for it.
    fn assign_first(
        &mut self,
        range: fn(&Unassigned) -> Option<&MessageRange>,
        max: u32,
        is_eligible: impl Fn(&Consumer) -> bool,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(range) = range(&self.unassigned) else { return false };
        let free = self.free.iter().filter_map(|rank| self.consumers.get(rank.index));
        let mut candidates =
            free.filter(|consumer| consumer.wanted(range) > 0 && is_eligible(consumer));
        let Some(first) = candidates.next() else { return false };
        // Prefer another consumer than the last one, unless the message would wait there for a busy program.
        let other = if range.last_consumer == Some(first.conn) { candidates.next() } else { None };
        let other = other.filter(|other| other.awaits_next() || !first.awaits_next());
        let has_room = |consumer: &&Consumer| consumer.fitting(range, 1) > 0;
        let Some(chosen) = other.into_iter().chain([first]).find(has_room) else { return false };
        self.assign_to(chosen.index, range.first, chosen.fitting(range, max), out);
        true
    }

    fn assign_to(&mut self, index: u32, seq: u64, count: u32, out: &mut Vec<Output>) {
        let range = self.unassigned.remove(seq, count).expect("invariant: the caller has found it");
        self.turn += 1;
        let consumer = &mut self.consumers[index];
        consumer.turn = self.turn;
        consumer.assign(range);
        self.update(index, out);
    }
}

fn is_among(best: Option<Health>, consumer: &Consumer) -> bool {
    best.is_none_or(|best| consumer.results.health() <= best)
}

/// The time between two trials of a consumer.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
