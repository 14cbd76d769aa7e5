//! Rate limits, by the generic cell rate algorithm.

use std::{
    ops::{Add, Sub},
    time::Duration,
};

use tokio::time::Instant;

/// A rate, and a burst that passes at once after a pause.
///
/// What is counted is up to the caller: messages, bytes, faults.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    count: u64,
    period: Duration,
    burst: Duration,
}

/// How much of a rate is used, as the time at which none of it will be.
///
/// `T` is the clock: `Instant`, or the time that callers pass to a state machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct RateUsage<T = Instant>(T);

/// Admits events at a rate, and counts the others.
#[derive(Clone, Copy, Debug)]
pub struct EventLimiter {
    rate: Rate,
    /// `None` before the first event.
    usage: Option<RateUsage>,
    dropped: u64,
}

impl Rate {
    /// Allows `count` in each `period`, and `burst` at once after a pause. Both are at least 1.
    pub const fn new(count: u64, period: Duration, burst: u64) -> Self {
        let count = if count == 0 { 1 } else { count };
        let rate = Self { count, period, burst: Duration::ZERO };
        Self { burst: rate.time_for(if burst == 0 { 1 } else { burst }), ..rate }
    }

    /// Allows `count` in each second, and `burst` at once after a pause. Both are at least 1.
    pub const fn per_second(count: u64, burst: u64) -> Self {
        Self::new(count, Duration::from_secs(1), burst)
    }

    /// Returns how long `units` take at the exact rate.
    const fn time_for(self, units: u64) -> Duration {
        let nanos = (units as u128).saturating_mul(self.period.as_nanos()) / self.count as u128;
        Duration::from_nanos(if nanos < MAX_NANOS { nanos as u64 } else { MAX_NANOS as u64 })
    }
}

impl<T> RateUsage<T>
where
    T: Copy + Ord + Add<Duration, Output = T> + Sub<Output = Duration>,
{
    /// Creates the usage of a rate of which nothing is used.
    pub fn new(now: T) -> Self {
        Self(now)
    }

    /// Returns how long it takes until `units` more pass; zero if they pass now. With 0 units it is
    /// the time until anything may pass that is allowed to exceed the burst.
    pub fn wait(self, units: u64, rate: Rate, now: T) -> Duration {
        let ahead = self.0.max(now) - now;
        ahead.saturating_add(rate.time_for(units)).saturating_sub(rate.burst)
    }

    /// Uses `units` of the rate, whether they pass or not.
    pub fn take(&mut self, units: u64, rate: Rate, now: T) {
        self.0 = self.0.max(now) + rate.time_for(units);
    }

    /// Uses `units` of the rate if they pass now. Returns whether they do.
    pub fn try_take(&mut self, units: u64, rate: Rate, now: T) -> bool {
        let passes = self.wait(units, rate, now).is_zero();
        if passes {
            self.take(units, rate, now);
        }
        passes
    }

    /// Whether none of the rate is used.
    pub fn is_idle(self, now: T) -> bool {
        self.0 <= now
    }
}

impl EventLimiter {
    /// Creates a limiter that admits events at this rate.
    pub const fn new(rate: Rate) -> Self {
        Self { rate, usage: None, dropped: 0 }
    }

    /// Notes an event. Returns how many were dropped since the last one that was admitted, or `None`
    /// if this one is dropped, too.
    pub fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.usage.get_or_insert(RateUsage(now)).try_take(1, self.rate, now) {
            Some(std::mem::take(&mut self.dropped))
        } else {
            self.dropped += 1;
            None
        }
    }

    /// Returns how many events were dropped since the last one that was admitted, if there are any
    /// and a summary of them is admitted.
    pub fn sum_up(&mut self, now: Instant) -> Option<u64> {
        // A summary that is not admitted is counted again.
        self.dropped = self.dropped.checked_sub(1)?;
        self.admit(now).map(|others| others + 1)
    }
}

const MAX_NANOS: u128 = u64::MAX as u128;

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_burst_passes_and_then_the_rate() {
        let (start, rate) = (Instant::now(), Rate::per_second(10, 20));
        let mut usage = RateUsage::new(start);
        let mut passed = |after: Duration| {
            (0..1000).take_while(|_| usage.try_take(1, rate, start + after)).count()
        };
        assert_eq!(passed(Duration::ZERO), 20);
        assert_eq!(passed(Duration::from_millis(99)), 0);
        assert_eq!(passed(Duration::from_millis(550)), 5);
        assert_eq!(passed(1000 * SECOND), 20, "and no more after a pause");
        assert_eq!(usage.wait(1, rate, start + 1000 * SECOND), Duration::from_millis(100));
        assert!(!usage.is_idle(start + 1001 * SECOND) && usage.is_idle(start + 1002 * SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn zero_and_huge_rates_do_not_panic() {
        let now = Instant::now();
        for count in [0, 1, u64::MAX] {
            let rate = Rate::new(count, SECOND, count);
            assert!(RateUsage::new(now).try_take(1, rate, now), "{count}");
            assert!(!RateUsage::new(now).wait(u64::MAX, Rate::per_second(1, 1), now).is_zero());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dropped_events_are_counted() {
        let (mut limiter, start) =
            (EventLimiter::new(Rate::new(1, 60 * SECOND, 1)), Instant::now());
        let mut admit = |seconds| limiter.admit(start + seconds * SECOND);
        let admitted = [0, 1, 59, 60, 61, 119, 121].map(&mut admit);
        assert_eq!(admitted, [Some(0), None, None, Some(2), None, None, Some(2)]);
        assert_eq!(admit(1000), Some(0));
        assert_eq!(limiter.sum_up(start + 2000 * SECOND), None, "none was dropped");
        assert_eq!([1001, 1002].map(|seconds| limiter.admit(start + seconds * SECOND)), [None; 2]);
        assert_eq!(limiter.sum_up(start + 1003 * SECOND), None);
        assert_eq!(limiter.sum_up(start + 1060 * SECOND), Some(2));
        assert_eq!(limiter.admit(start + 1120 * SECOND), Some(0));
    }
}
