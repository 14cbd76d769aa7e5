//! Decides how many messages of a queue have to be ready for a program that polls.
//!
//! Such a program does not wait for a message, so its average speed says little. What counts is how many
//! it takes in a *round*: within one horizon, between its sleeps or slow jobs.

use std::time::Duration;

use tokio::time::Instant;

/// The recent polls of a program.
#[derive(Debug)]
pub(super) struct Rounds {
    horizon: Duration,
    started_at: Instant,
    /// The messages that were taken in this round.
    taken: u64,
    /// How many this round and the one before would have needed.
    needed: u64,
    needed_before: u64,
    polled_at: Instant,
    /// The last time between two polls that was longer than the horizon.
    pause: Duration,
}

impl Rounds {
    pub(super) fn new(horizon: Duration, now: Instant) -> Self {
        Self {
            horizon,
            started_at: now,
            taken: 0,
            needed: 0,
            needed_before: 0,
            polled_at: now,
            pause: Duration::ZERO,
        }
    }

    /// Notes a poll that has found `count` messages.
    pub(super) fn on_poll(&mut self, count: u32, now: Instant) {
        let pause = now - std::mem::replace(&mut self.polled_at, now);
        if pause > self.horizon {
            self.pause = pause;
        }
        if count == 0 {
            self.needed = self.taken * Self::GROWTH;
            return;
        }
        if now - self.started_at > self.horizon {
            self.started_at = now;
            self.taken = 0;
            self.needed_before = std::mem::take(&mut self.needed);
        }
        self.taken += u64::from(count);
        self.needed = self.needed.max(self.taken);
    }

    /// Returns how many messages should be ready.
    pub(super) fn target(&self, now: Instant) -> u64 {
        // The program may hang. It would get the same messages back each time that it returns them.
        let has_stopped = now - self.polled_at > self.pause * 2;
        if has_stopped { 1 } else { self.needed.max(self.needed_before).max(1) }
    }

    /// A round that ran out of messages would have needed so many times more.
    pub(super) const GROWTH: u64 = 4;
}
