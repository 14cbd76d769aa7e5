//! How long acks are held up on their way back. Pure.

use tokio::time::{Duration, Instant};

use super::GRANULARITY;

/// Measures the way back by the times in acks, as LEDBAT (RFC 6817) measures the way there.
///
/// If both directions are full, acks wait behind the peer's frames. Going by the round trip alone, each side
/// would take the other's queue for its own, and one of them would starve.
#[derive(Debug, Default)]
pub(super) struct AckDelay {
    /// The peer's time in the ack that was quickest, and when it arrived here.
    quickest: Option<(u32, Instant)>,
    smoothed: Duration,
    added_at: Option<Instant>,
}

impl AckDelay {
    /// Returns by how much an ack was slower than the quickest one. It cannot be more than `max`.
    pub(super) fn measure(&mut self, arrival: u32, max: Duration, now: Instant) -> Duration {
        let delay = self.quickest.and_then(|(theirs, ours)| {
            let passed = now - ours;
            // The acks of two lanes may name their times out of order.
            let theirs = u64::try_from(arrival.wrapping_sub(theirs).cast_signed()).unwrap_or(0);
            (passed - passed / MAX_DRIFT_SHARE).checked_sub(Duration::from_millis(theirs))
        });
        if delay.is_none_or(|delay| delay > max + GRANULARITY) {
            self.quickest = Some((arrival, now - delay.unwrap_or_default().min(max)));
        }
        delay.unwrap_or_default().min(max)
    }

    /// Adds the delay of an ack that the peer has sent at once.
    pub(super) fn add(&mut self, delay: Duration, now: Instant) {
        // A conn that the delay has cut down to one frame gets few acks, so each has to count for more.
        let pause = self.added_at.replace(now).map_or(Duration::ZERO, |last| now - last);
        let weight = pause.div_duration_f64(SMOOTHING_TIME).clamp(1.0 / 16.0, 0.5);
        self.smoothed = self.smoothed.mul_f64(1.0 - weight) + delay.mul_f64(weight);
    }

    pub(super) fn smoothed(&self) -> Duration {
        self.smoothed
    }
}

/// Clocks part by less than one part in so many. What that explains is no delay.
const MAX_DRIFT_SHARE: u32 = 5000;

const SMOOTHING_TIME: Duration = Duration::from_secs(2);
