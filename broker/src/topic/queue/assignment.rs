//! Chooses the consumers for the messages of a queue.
//!
//! A *broken* consumer fails all messages, and quickly. While another one works, it therefore gets no
//! parked jobs, and none that a broken consumer has failed: these are *reserved*. It gets one of them now
//! and then as a *trial*, to show that it has recovered.

use std::time::Duration;

use tokio::time::Instant;

use super::Queue;
use crate::topic::{
    Output,
    consumer::{Consumer, MessageRange},
};

impl Queue {
    /// Does what [`assign`](Self::assign) does, and schedules the trials.
    pub(super) fn assign_at(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.assign(out);
        let needs_review = self.has_reserved() && self.consumers.len() > 0;
        self.review_at = needs_review.then(|| self.review_at.unwrap_or(now + REVIEW_INTERVAL));
    }

    /// Assigns the messages that are due to the free consumers.
    pub(super) fn assign(&mut self, out: &mut Vec<Output>) {
        if !self.has_reserved() {
            return self.assign_ready(|_| true, out);
        }
        let has_working = self.has_working_consumer();
        // If all are broken they take turns, so that an outage uses up few deliveries.
        let reading = self.consumers.iter().filter(|consumer| consumer.is_reading());
        let next_in_turn = reading.map(|consumer| consumer.failed_in_turn).min();
        let is_trusted = |consumer: &Consumer| {
            !consumer.is_broken()
                || (!has_working && next_in_turn.is_none_or(|turn| consumer.failed_in_turn <= turn))
        };
        let reserved: Source = |queue| queue.unassigned.first_reserved();
        while self.assign_first(reserved, u32::MAX, is_trusted, out) {}
        // No program would ever wait for a blocked message if they could go on prefetching.
        let is_blocked = reserved(self).is_some();
        let is_eligible = |consumer: &Consumer| !is_blocked || consumer.is_broken();
        self.assign_ready(is_eligible, out);
        // New jobs go first.
        if self.unassigned.first_ready().is_none() {
            let may_try = |consumer: &Consumer| !consumer.is_broken() || !has_working;
            while self.assign_first(|queue| queue.parked.next(), 1, may_try, out) {}
        }
    }

    /// Notes which consumers have stopped reading, and gives trials to the broken ones.
    pub(super) fn review(&mut self, out: &mut Vec<Output>) {
        self.consumers.iter_mut().for_each(Consumer::on_review);
        for index in Vec::from_iter(self.free.iter().map(|rank| rank.index)) {
            let Some(message) = self.unassigned.first_for_trial().or_else(|| self.parked.next())
            else {
                return;
            };
            let consumer = &self.consumers[index];
            if consumer.is_broken() && consumer.load() == 0 && consumer.wanted(message) > 0 {
                self.assign_to(index, message.first, 1, out);
            }
        }
    }

    fn has_reserved(&self) -> bool {
        self.unassigned.first_reserved().is_some() || self.parked.next().is_some()
    }

    /// Returns whether a consumer is worth waiting for.
    pub(super) fn has_working_consumer(&self) -> bool {
        self.consumers.iter().any(|consumer| consumer.is_reading() && !consumer.is_broken())
    }

    /// Assigns the other messages, each range in equal parts.
    fn assign_ready(&mut self, is_eligible: impl Fn(&Consumer) -> bool, out: &mut Vec<Output>) {
        let ready: Source = |queue| queue.unassigned.first_ready();
        while let Some(range) = ready(self) {
            let last = range.last();
            let part = (range.block.count() / self.free.len().max(1) as u32).max(1);
            while ready(self).is_some_and(|rest| rest.last() == last) {
                if !self.assign_first(ready, part, &is_eligible, out) {
                    return;
                }
            }
        }
    }

    /// Assigns up to `max` messages of a range. Returns false if there is none, or no consumer for it.
    fn assign_first(
        &mut self,
        source: Source,
        max: u32,
        is_eligible: impl Fn(&Consumer) -> bool,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(range) = source(self) else { return false };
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
        let range = self.unassigned.remove(seq, count).or_else(|| self.parked.take_next());
        let range = range.expect("invariant: the caller has found it");
        debug_assert_eq!(range.first, seq);
        self.turn += 1;
        let consumer = &mut self.consumers[index];
        consumer.turn = self.turn;
        consumer.assign(range);
        self.update(index, out);
    }
}

/// Returns the next messages of one kind.
type Source = fn(&Queue) -> Option<&MessageRange>;

/// The time between two trials of a consumer.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
