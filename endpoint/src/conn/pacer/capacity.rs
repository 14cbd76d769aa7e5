//! What a conn carries while it is offered more than that. Pure.

use tokio::time::{Duration, Instant};

/// The speed of a saturated conn. Calls are refused on its word, so it errs on the high side.
#[derive(Debug)]
pub(super) struct Capacity {
    since: Instant,
    /// The bytes that were acked in this period, and how long the conn could send no more.
    bytes: usize,
    blocked: Duration,
    /// The bytes per second of the last periods, the latest first. They are 0 before the conn was saturated.
    rates: [f64; PERIODS],
    /// Whether the slow start is over. A later jump of the rate comes from other conns that leave the link.
    has_settled: bool,
}

impl Capacity {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            since: now,
            bytes: 0,
            blocked: Duration::ZERO,
            rates: [0.0; PERIODS],
            has_settled: false,
        }
    }

    pub(super) fn on_acked(
        &mut self,
        bytes: usize,
        blocked: Duration,
        round_trip: Duration,
        now: Instant,
    ) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.blocked += blocked;
        let passed = now - self.since;
        if passed >= MIN_PERIOD.max(2 * round_trip) {
            let carried = self.bytes as f64 / passed.as_secs_f64();
            let rate = if self.blocked >= passed / 2 {
                Some(self.bytes as f64 / self.blocked.as_secs_f64())
            } else {
                // Refusals may keep the queue shorter than the window, while the link is as full as before.
                self.get()
                    .filter(|known| carried >= known * MIN_USED_SHARE)
                    .map(|known| known.max(carried))
            };
            let Self { rates: earlier, has_settled, .. } = *self;
            *self = Self::new(now);
            if let Some(rate) = rate {
                self.rates[0] = rate;
                // Long periods are those of a link that many conns share, and whose shares change.
                let kept = (MIN_PERIOD * PERIODS as u32).div_duration_f64(passed) as usize;
                let kept = kept.clamp(1, PERIODS - 1);
                self.rates[1..=kept].copy_from_slice(&earlier[..kept]);
                // A rate that grows is in its slow start, and will grow on.
                self.has_settled = has_settled || rate < highest(earlier) * MIN_GROWTH;
            }
        }
    }

    /// Returns the bytes per second; `None` unless the conn is saturated.
    pub(super) fn get(&self) -> Option<f64> {
        self.has_settled.then(|| highest(self.rates))
    }
}

fn highest(rates: [f64; PERIODS]) -> f64 {
    rates.into_iter().fold(0.0, f64::max)
}

/// A link that is slower for fewer periods has had a short outage, which calls can wait out.
const PERIODS: usize = 8;
const MIN_USED_SHARE: f64 = 0.6;
const MIN_PERIOD: Duration = Duration::from_millis(400);

/// The least by which a slow start raises the rate from one period to the next.
const MIN_GROWTH: f64 = 1.5;
