//! The delays between repeated attempts.

use std::time::Duration;

/// Returns the delay after a failed attempt: `min`, doubled for each attempt that has failed before it
/// in a row, and at most `max`.
pub fn backoff_delay(min: Duration, max: Duration, earlier_failures: u32) -> Duration {
    min.saturating_mul(1 << earlier_failures.min(MAX_DOUBLINGS)).min(max)
}

/// More than any two delays in use are apart.
const MAX_DOUBLINGS: u32 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_and_never_overflow() {
        let millis = Duration::from_millis;
        let delay = |failures| backoff_delay(millis(100), millis(30_000), failures);
        let delays = [0, 1, 2, 8, 9, 1000, u32::MAX].map(delay);
        assert_eq!(delays, [100, 200, 400, 25_600, 30_000, 30_000, 30_000].map(millis));
        assert_eq!(backoff_delay(Duration::MAX, Duration::MAX, u32::MAX), Duration::MAX);
    }
}
