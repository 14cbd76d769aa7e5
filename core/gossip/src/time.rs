//! The time, as callers pass it to the state machine.

use std::{
    ops::{Add, Sub},
    time::Duration,
};

/// The time since 1970, by a monotonic clock that was set once by the system's clock.
///
/// The state machine never reads a clock. It computes differences, which need a monotonic clock,
/// and compares the time with the dates of other nodes' records, which needs a common clock.
// Complete: it is a duration since a fixed moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub Duration);

impl Time {
    /// The time since `earlier`; zero if that is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Whole seconds since 1970.
    #[must_use]
    pub fn seconds(self) -> u64 {
        self.0.as_secs()
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, later: Duration) -> Self {
        Self(self.0.saturating_add(later))
    }
}

impl Sub for Time {
    type Output = Duration;

    /// The same as [`since`](Self::since).
    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

/// The first tick after `now`, counted from `last`; missed ticks are skipped.
pub(crate) fn next_tick(last: Time, interval: Duration, now: Time) -> Time {
    let interval = interval.max(MIN_INTERVAL);
    let missed = now.since(last).as_nanos() / interval.as_nanos();
    let missed = u32::try_from(missed).unwrap_or(u32::MAX);
    last + interval.saturating_mul(missed.saturating_add(1))
}

/// How often expired members, tombstones and rumors are removed.
pub(crate) const EXPIRE_EVERY: Duration = Duration::from_secs(60);
/// The shortest interval, whatever is configured.
pub(crate) const MIN_INTERVAL: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_stays_within_its_range() {
        let second = Time(Duration::from_secs(1));
        assert_eq!(second.since(Time::default()), Duration::from_secs(1));
        assert_eq!(Time::default().since(second), Duration::ZERO);
        assert_eq!((second + Duration::MAX).0, Duration::MAX);
        assert_eq!((second + Duration::from_millis(1999)).seconds(), 2);
    }
}
