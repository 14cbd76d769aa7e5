//! When the next round of repair is due, for states and for each shared value. Pure.
//!
//! Rounds follow a change after a second, and then become rare.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};

/// Its times count from any fixed moment.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    due: Duration,
    /// The time from the end of the next round to the one after it.
    interval: Duration,
}

impl Schedule {
    pub(crate) fn due(&self) -> Duration {
        self.due
    }

    /// Notes a change, which other nodes may have missed, or which may have been followed by one that this
    /// node has missed.
    pub(crate) fn on_change(&mut self, now: Duration) {
        self.interval = MIN_INTERVAL;
        self.due = self.due.min(now + MIN_INTERVAL);
    }

    /// Notes that a member is gone, which may not have passed a change on. That change has caused rounds of
    /// its own, and one further round serves all members of a lost zone.
    pub(crate) fn on_departure(&mut self, now: Duration) {
        self.due = self.due.min(now + INTERVAL_AFTER_FAILURE);
    }

    /// Notes that repair has brought something, which other nodes probably lack, too.
    pub(crate) fn on_news(&mut self, now: Duration) {
        self.due = self.due.min(now + INTERVAL_AFTER_NEWS);
    }

    /// Notes that the present round has failed, or has left out what is still on its way.
    pub(crate) fn on_incomplete(&mut self) {
        self.interval = self.interval.min(INTERVAL_AFTER_FAILURE);
    }

    pub(crate) fn end_round(&mut self, now: Duration, members: usize, rng: &mut StdRng) {
        let max = MAX_INTERVAL + MAX_INTERVAL_PER_MEMBER * members.min(2000) as u32;
        self.due = now + self.interval.mul_f64(rng.random_range(0.75..1.25));
        self.interval = (self.interval * 4).clamp(MIN_INTERVAL, max);
    }
}

/// The time between rounds after a change. It then grows fourfold with each round.
pub(crate) const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The time between rounds at rest: 30 s in a small cluster, and 130 s among 1,000 members.
pub(crate) const MAX_INTERVAL: Duration = Duration::from_secs(30);
const MAX_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(100);
const INTERVAL_AFTER_NEWS: Duration = Duration::from_millis(200);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(4);
