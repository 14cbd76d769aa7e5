//! The round trip of a conn, and the part of it that its own queue does not cause. Pure.

use tokio::time::{Duration, Instant};

use super::{GRANULARITY, ack_delay::AckDelay};
use crate::ack::MAX_ACK_DELAY;

/// Estimates the round trip of a conn from its handshake and its acks.
#[derive(Debug)]
pub(crate) struct RttEstimator {
    /// The latest round trip, with all queues.
    latest: Duration,
    min: Duration,
    /// The shortest round trip of the last minute, and when it was measured.
    recent_min: Option<(Duration, Instant)>,
    /// A longer round trip that [counts as the base](Self::raise_base), and since when it does.
    raised: Option<(Duration, Instant)>,
    ack_delay: AckDelay,
    latest_ack_delay: Duration,
}

/// When the peer acks a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckTiming {
    Prompt,
    /// With its next frame, or after [`MAX_ACK_DELAY`].
    Delayed,
    /// With its next frame, however long that takes.
    Unbounded,
}

/// The time from a frame to its ack.
#[derive(Clone, Copy, Debug)]
pub(super) struct RttSample {
    pub(super) total: Duration,
    /// The same without the time for which the ack was held up, at the peer or on its way.
    pub(super) adjusted: Duration,
    /// If false, the peer may have delayed the ack, and the sample is only an upper bound.
    pub(super) is_exact: bool,
}

impl RttEstimator {
    /// Begins with the time of the handshake, since the first acks may come through a long queue already.
    pub(super) fn new(handshake_time: Duration) -> Self {
        Self {
            latest: Duration::ZERO,
            min: handshake_time,
            recent_min: None,
            raised: None,
            ack_delay: AckDelay::default(),
            latest_ack_delay: Duration::ZERO,
        }
    }

    /// Measures an ack, in which the peer may name the `arrival` of the frame. Returns `None` if the time says
    /// nothing of queues.
    pub(super) fn update(
        &mut self,
        total: Duration,
        timing: AckTiming,
        arrival: Option<u32>,
        now: Instant,
    ) -> Option<RttSample> {
        if self.recent_min.is_none_or(|(known, at)| total <= known || now - at >= MAX_MIN_AGE) {
            self.recent_min = Some((total, now));
        }
        if timing == AckTiming::Unbounded {
            return None;
        }
        let queued = total.saturating_sub(self.min);
        let ack_delay =
            arrival.map_or(Duration::ZERO, |arrival| self.ack_delay.measure(arrival, queued, now));
        if timing == AckTiming::Prompt {
            self.ack_delay.add(ack_delay, now);
        }
        self.latest_ack_delay = ack_delay.saturating_sub(GRANULARITY);
        let adjusted = total - ack_delay;
        self.min = self.min.min(adjusted);
        self.raised = self
            .raised
            .filter(|(raised, since)| now - *since <= raised.saturating_mul(RAISED_ROUND_TRIPS))
            .map(|(raised, since)| (raised.min(adjusted), since));
        // The delay at the peer cannot explain a very late ack.
        let is_exact = timing == AckTiming::Prompt || total > self.base() + 2 * MAX_ACK_DELAY;
        self.latest = if is_exact { total } else { self.latest.min(total) };
        Some(RttSample { total, adjusted, is_exact })
    }

    /// Accepts a longer round trip as the base for a while: the path has changed, or other traffic keeps a queue
    /// on it. A window that went by the shortest one would shrink to nothing.
    pub(super) fn raise_base(&mut self, base: Duration, now: Instant) {
        // An earlier time stays, or two conns that delay each other would raise their bases without end.
        self.raised = Some((base, self.raised.map_or(now, |(_, since)| since)));
    }

    /// Returns the round trip without a queue of this conn.
    pub(crate) fn base(&self) -> Duration {
        self.raised.map_or(self.min, |(raised, _)| raised)
    }

    /// Returns how long an ack takes at present, if the peer does not delay it.
    pub(crate) fn latest(&self) -> Duration {
        self.latest.max(self.base())
    }

    /// Returns how long a slow ack may take.
    pub(super) fn conservative(&self) -> Duration {
        (2 * self.latest).max(self.min)
    }

    /// Returns the round trip that is reported for the conn; `None` before the first ack.
    pub(crate) fn recent_min(&self) -> Option<Duration> {
        self.recent_min.map(|(round_trip, _)| round_trip)
    }

    pub(super) fn min(&self) -> Duration {
        self.min
    }

    /// Returns how long acks usually queue on their way back.
    pub(super) fn ack_delay(&self) -> Duration {
        self.ack_delay.smoothed()
    }

    /// Returns how long the last ack was held up, beyond what the milliseconds in acks explain.
    pub(crate) fn latest_ack_delay(&self) -> Duration {
        self.latest_ack_delay
    }
}

/// For how many round trips a raised base holds. A full window would hide that the other traffic has ended.
const RAISED_ROUND_TRIPS: u32 = 64;
/// How long a round trip is reported if later acks take longer.
const MAX_MIN_AGE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn an_ack_that_the_peer_may_have_delayed_only_shortens_the_estimate() {
        let mut rtt = RttEstimator::new(30 * MS);
        let mut latest_after = |millis, timing| {
            rtt.update(millis * MS, timing, None, Instant::now());
            rtt.latest().as_millis()
        };
        assert_eq!(latest_after(80_u32, AckTiming::Prompt), 80);
        assert_eq!(latest_after(280, AckTiming::Delayed), 80);
        assert_eq!(latest_after(9000, AckTiming::Unbounded), 80);
        assert_eq!(latest_after(10, AckTiming::Delayed), 10);
        assert_eq!(latest_after(900, AckTiming::Delayed), 900);
        assert_eq!(rtt.base(), 10 * MS);
    }

    #[test]
    fn a_queue_on_the_way_back_is_left_out() {
        let start = Instant::now();
        let mut rtt = RttEstimator::new(20 * MS);
        rtt.update(20 * MS, AckTiming::Prompt, Some(10), start + 20 * MS);
        let sample = rtt.update(320 * MS, AckTiming::Prompt, Some(110), start + 420 * MS);
        assert_eq!(sample.unwrap().adjusted.as_millis(), 20);
    }

    #[test]
    fn a_raised_base_falls_with_a_quicker_ack_and_expires() {
        let start = Instant::now();
        let mut rtt = RttEstimator::new(10 * MS);
        rtt.raise_base(400 * MS, start);
        rtt.update(300 * MS, AckTiming::Prompt, None, start);
        assert_eq!(rtt.base(), 300 * MS);
        rtt.update(300 * MS, AckTiming::Prompt, None, start + 301 * MS * RAISED_ROUND_TRIPS);
        assert_eq!(rtt.base(), 10 * MS);
    }
}
