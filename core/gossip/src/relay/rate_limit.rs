//! Limits the bytes per second of a flow.

use std::time::Duration;

use rumormill_primitives::{Rate, RateUsage};
use tokio::time::Instant;

/// A limit of bytes per second. A message passes whenever the burst is not used up, however long the
/// message is.
#[derive(Clone, Copy, Debug)]
pub(super) struct RateLimit {
    rate: Rate,
    burst: u64,
    usage: RateUsage,
}

impl RateLimit {
    /// Allows `per_second` bytes per second, and after a pause as many at once as in `burst`.
    pub(super) fn new(per_second: usize, burst: Duration, now: Instant) -> Self {
        let burst = burst.mul_f64(per_second as f64).as_secs();
        Self { rate: Rate::per_second(per_second as u64, burst), burst, usage: RateUsage::new(now) }
    }

    /// Counts a message of this length if it is within the limit, and returns whether it is.
    pub(super) fn try_take(&mut self, len: usize, now: Instant) -> bool {
        let is_allowed = self.is_ready(now);
        if is_allowed {
            self.usage.take((len + MESSAGE_COST) as u64, self.rate, now);
        }
        is_allowed
    }

    /// Whether the next message is within the limit.
    pub(super) fn is_ready(&self, now: Instant) -> bool {
        self.usage.wait(0, self.rate, now).is_zero()
    }

    /// Whether half of the burst is left.
    pub(super) fn has_headroom(&self, now: Instant) -> bool {
        self.usage.wait(self.burst / 2, self.rate, now).is_zero()
    }

    /// Returns when the next message is within the limit.
    pub(super) fn ready_at(&self, now: Instant) -> Instant {
        now + self.usage.wait(0, self.rate, now)
    }
}

/// The cost of a message beyond its length, so that many short ones are bounded, too.
const MESSAGE_COST: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flow_gets_its_rate_and_a_burst() {
        let start = Instant::now();
        let mut limit = RateLimit::new(1 << 20, Duration::from_millis(250), start);
        let len = (16 << 10) - MESSAGE_COST;
        let mut taken = |now: Instant| (0..1000).filter(|_| limit.try_take(len, now)).count();
        assert_eq!(taken(start), 17, "a quarter of a second, and one more");
        assert_eq!(taken(start), 0);
        assert_eq!(taken(start + Duration::from_secs(1)), 17 + 47 - 47);
        let later = limit.ready_at(start + Duration::from_secs(1));
        assert!(!limit.is_ready(later - Duration::from_millis(1)) && limit.is_ready(later));
    }
}
