//! When a call is so late that another member gets it, too. Pure.

use std::{collections::VecDeque, time::Duration};

/// When an [idempotent](crate::PendingCall::hedging) call without a reply is also sent to another member.
///
/// The first reply ends the call. Each further hedge waits twice as long as the last one, and each is taken
/// from the retry budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hedging {
    /// After this time.
    After(Duration),
    /// After a quarter of the timeout or 1 s, whichever is shorter, if the member is suspected or the call
    /// has taken twice as long as the slow calls of its protocol. Before the first reply of the protocol,
    /// that is two thirds of the timeout.
    #[default]
    Auto,
    /// Never. A call is still repeated after its attempt has failed.
    Off,
}

/// The latencies of the last calls of a protocol, at all members.
#[derive(Debug, Default)]
pub(super) struct Latencies {
    recent: VecDeque<Duration>,
    /// The 95th percentile of `recent`.
    high: Option<Duration>,
}

impl Hedging {
    /// Returns the time before which no attempt is late, or `None` if none ever is.
    pub(super) fn min_delay(self, timeout: Duration) -> Option<Duration> {
        match self {
            Self::After(delay) => Some(delay.min(timeout)),
            Self::Auto => Some((timeout / 4).clamp(MIN_AUTO_DELAY, MAX_AUTO_DELAY)),
            Self::Off => None,
        }
    }
}

impl Latencies {
    pub(super) fn record(&mut self, latency: Duration) {
        if self.recent.len() == MAX_LATENCIES {
            self.recent.pop_front();
        }
        self.recent.push_back(latency);
        let mut highest = Duration::ZERO;
        let mut second = Duration::ZERO;
        for &latency in &self.recent {
            if latency > second {
                second = latency.min(highest);
                highest = latency.max(highest);
            }
        }
        self.high = Some(if self.recent.len() < MIN_LATENCIES { highest } else { second });
    }

    /// Returns the time after which a reply is overdue.
    pub(super) fn limit(&self) -> Duration {
        self.high.map_or(UNKNOWN_LIMIT, |high| high * 2 + MARGIN)
    }

    /// Returns how long a caller has to have waited before its timeout counts against the member. Many
    /// timeouts are shorter than the [`limit`](Self::limit).
    pub(super) fn min_wait(&self) -> Duration {
        self.high.map_or(UNKNOWN_LIMIT, |high| high + MARGIN)
    }

    /// Returns the time after which a call is hedged, although its member is not suspected.
    pub(super) fn hedge_delay(&self, timeout: Duration) -> Duration {
        // A slow protocol cannot be told from a stuck member yet, so the hedge waits for as long as it can.
        self.high.map_or(timeout * 2 / 3, |_| self.limit())
    }
}

const MIN_AUTO_DELAY: Duration = Duration::from_millis(10);
const MAX_AUTO_DELAY: Duration = Duration::from_secs(1);
/// With fewer, the highest latency cannot be taken for an outlier.
const MIN_LATENCIES: usize = 20;
const MAX_LATENCIES: usize = 32;
/// The jitter of threads and timers, which quick calls have, too.
const MARGIN: Duration = Duration::from_millis(10);
/// When a reply is overdue while there has been none.
pub(super) const UNKNOWN_LIMIT: Duration = Duration::from_millis(500);
