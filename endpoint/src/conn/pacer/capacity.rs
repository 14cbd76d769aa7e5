//! What a conn carries while it is offered more than that. Pure.

use tokio::time::{Duration, Instant};

/// The speed of a saturated conn. Calls are refused on its word, so it errs on the high side.
#[derive(Debug)]
pub(super) struct Capacity {
    since: Instant,
    /// The bytes that were acked in this period, and how long the conn could send no more.
    bytes: usize,
    blocked: Duration,
    /// The bytes per second of the last period and of the one before, if the conn was saturated in them.
    rates: [Option<f64>; 2],
}

impl Capacity {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, bytes: 0, blocked: Duration::ZERO, rates: [None; 2] }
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
            let is_saturated = self.blocked >= passed / 2;
            let rate = is_saturated.then(|| self.bytes as f64 / self.blocked.as_secs_f64());
            *self = Self { rates: [rate, self.rates[0]], ..Self::new(now) };
        }
    }

    /// Returns the bytes per second; `None` unless the conn is saturated.
    pub(super) fn get(&self) -> Option<f64> {
        let [Some(last), Some(earlier)] = self.rates else { return None };
        // One slow period may be an outage. A rate that grows is in its slow start, and will grow on.
        (last < earlier * MIN_GROWTH).then(|| earlier.max(last * last / earlier))
    }
}

const MIN_PERIOD: Duration = Duration::from_millis(400);

/// The least by which a slow start raises the rate from one period to the next.
const MIN_GROWTH: f64 = 1.5;
