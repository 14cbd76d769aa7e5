//! For how long a member is left out because it fails or refuses calls. Pure.
//!
//! Failures follow Envoy's outlier detection. A busy member is no outlier: in an overload all are busy, and
//! ejecting half of them would halve the capacity.

use std::time::Duration;

use rand::rngs::StdRng;
use rumormill_endpoint::{Jitter, Retry};
use tokio::time::Instant;

/// What one caller knows of the failures of one member.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The failures since the last reply.
    failures: u32,
    ejection: Option<BackOff>,
    busy: Option<BackOff>,
}

#[derive(Clone, Copy, Debug)]
struct BackOff {
    /// How many there were in a row, including this one.
    count: u32,
    until: Instant,
}

impl Health {
    /// Counts a reply. Returns whether the member was busy.
    pub(super) fn on_reply(&mut self) -> bool {
        self.failures = 0;
        self.busy.take().is_some()
    }

    /// Counts a refusal for overload. Returns whether a back-off begins.
    pub(super) fn on_busy(&mut self, now: Instant, rng: &mut StdRng) -> bool {
        let begins = self.busy_until(now).is_none();
        if begins {
            self.busy = Some(BackOff::after(self.busy, BUSY, now, rng));
        }
        begins
    }

    /// Counts a failure. Returns whether the member should be ejected.
    pub(super) fn on_failure(&mut self, now: Instant) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.failures >= MAX_FAILURES && self.ejected_until(now).is_none()
    }

    /// Leaves the member out, for about twice as long as the last time unless that is long ago. Returns the time.
    pub(super) fn eject(&mut self, now: Instant, rng: &mut StdRng) -> Duration {
        let recent = self.ejection.filter(|last| now < last.until + EJECTION.cap);
        self.ejection.insert(BackOff::after(recent, EJECTION, now, rng)).until - now
    }

    /// Ends an ejection early.
    pub(super) fn readmit(&mut self) {
        self.ejection = None;
    }

    pub(super) fn ejected_until(&self, now: Instant) -> Option<Instant> {
        Some(self.ejection?.until).filter(|until| *until > now)
    }

    pub(super) fn busy_until(&self, now: Instant) -> Option<Instant> {
        Some(self.busy?.until).filter(|until| *until > now)
    }
}

impl BackOff {
    fn after(last: Option<Self>, retry: Retry, now: Instant, rng: &mut StdRng) -> Self {
        let count = last.map_or(1, |last| last.count.saturating_add(1));
        Self { count, until: now + retry.wait(count, rng) }
    }
}

/// The failures in a row that eject a member.
const MAX_FAILURES: u32 = 5;
/// How long a member that fails calls is left out.
const EJECTION: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_secs(1),
    cap: Duration::from_secs(60),
    jitter: Jitter::Half,
};
/// How long a busy member is avoided.
const BUSY: Retry =
    Retry { base: Duration::from_millis(100), cap: Duration::from_secs(10), ..EJECTION };

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn callers_that_eject_a_member_together_return_apart_as_their_seeds_decide() {
        let now = Instant::now();
        let eject = |seed| Health::default().eject(now, &mut StdRng::seed_from_u64(seed));
        let times: BTreeSet<Duration> = (0..20).chain(0..20).map(eject).collect();
        assert_eq!(times.len(), 20);
        assert!(times.iter().all(|time| (1000..=1500).contains(&time.as_millis())), "{times:?}");
    }
}
