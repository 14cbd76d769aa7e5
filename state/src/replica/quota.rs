//! A token bucket that is a single time (the generic cell rate algorithm).

use std::time::Duration;

/// Allows one event in each interval on average, and a burst of them at once.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Quota {
    /// When the bucket is full again.
    full_at: Duration,
}

impl Quota {
    /// When the next event is allowed.
    pub(super) fn next(self, interval: Duration, burst: u32) -> Duration {
        self.full_at.saturating_sub(interval * (burst - 1))
    }

    /// Counts an event, if it is allowed.
    pub(super) fn take(&mut self, now: Duration, interval: Duration, burst: u32) -> bool {
        let is_allowed = self.next(interval, burst) <= now;
        if is_allowed {
            self.full_at = self.full_at.max(now) + interval;
        }
        is_allowed
    }
}
