//! Decides when the failed dials of a route amount to a fault that an operator has to know. Pure.
//!
//! Dials also fail in a restart or an outage. So only those count between which the peer was heard on another route.

use std::time::Duration;

use tokio::time::Instant;

/// The dials of a route that have failed in a row while its peer was running.
#[derive(Clone, Debug, Default)]
pub(crate) struct Failing(Option<FailedDials>);

#[derive(Clone, Debug)]
struct FailedDials {
    count: u32,
    first: Instant,
    last: Instant,
    reason: Box<str>,
}

impl Failing {
    /// Notes a failed dial of a peer that was last `heard` on an open conn at that time.
    pub(crate) fn on_failed(&mut self, reason: &str, heard: Instant, now: Instant) {
        self.0.take_if(|dials| now - dials.last >= EVIDENCE_TIMEOUT);
        match &mut self.0 {
            None => {
                self.0 =
                    Some(FailedDials { count: 1, first: now, last: now, reason: reason.into() });
            }
            Some(dials) if heard > dials.last => {
                dials.count = dials.count.saturating_add(1);
                dials.last = now;
                dials.reason = reason.into();
            }
            Some(_) => (),
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }

    /// Returns why the dials fail, if they have done so for a while.
    pub(crate) fn lasting(&self, now: Instant) -> Option<&str> {
        let dials = self.0.as_ref()?;
        (self.has_lasted() && now - dials.last < EVIDENCE_TIMEOUT).then_some(&dials.reason)
    }

    /// Whether the dials have failed for a while, however long ago.
    pub(crate) fn has_lasted(&self) -> bool {
        let Some(dials) = &self.0 else { return false };
        dials.count >= MIN_DIALS && dials.last - dials.first >= MIN_FAULT_TIME
    }
}

const MIN_DIALS: u32 = 3;
/// A shorter fault may be an outage, after which the routes return one by one.
pub(crate) const MIN_FAULT_TIME: Duration = Duration::from_secs(8);
/// How long a failed dial counts. That outlasts the longest pause between two dials of a route that is needed.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(180);

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the seconds at which dials fail, each with when the peer was heard.
    fn is_lasting(dials: &[(u64, u64)], now: u64) -> bool {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut failing = Failing::default();
        for (failed, heard) in dials {
            failing.on_failed("refused", at(*heard), at(*failed));
        }
        failing.lasting(at(now)).is_some()
    }

    #[test]
    fn only_recent_failures_beside_a_running_peer_last() {
        let blocked = [(3, 3), (7, 7), (11, 11)];
        assert!(is_lasting(&blocked, 11));
        assert!(!is_lasting(&blocked, 200), "it may have been repaired since");
        assert!(!is_lasting(&[(3, 0), (7, 0), (11, 0), (15, 0)], 15), "the peer is paused");
        assert!(!is_lasting(&[(1, 1), (2, 2), (3, 3), (4, 4)], 20), "a short fault");
        assert!(!is_lasting(&[(3, 3), (60, 60)], 60), "two outages");
        assert!(!is_lasting(&[(3, 3), (7, 7), (300, 300)], 300), "the first ones are too old");
    }
}
