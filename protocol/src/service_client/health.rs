//! For how long a member is left out because it fails or refuses calls. Pure.
//!
//! Failures follow Envoy's outlier detection. A busy member is no outlier: in an overload all are busy, and
//! ejecting half of them would halve the capacity.

use std::time::Duration;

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
    length: Duration,
    until: Instant,
}

impl Health {
    /// Counts a reply. Returns whether the member was busy.
    pub(super) fn on_reply(&mut self) -> bool {
        self.failures = 0;
        self.busy.take().is_some()
    }

    /// Counts a refusal for overload. Returns whether a back-off begins.
    pub(super) fn on_busy(&mut self, now: Instant) -> bool {
        let begins = self.busy_until(now).is_none();
        if begins {
            self.busy = Some(BackOff::after(self.busy, MIN_BUSY_TIME, MAX_BUSY_TIME, now));
        }
        begins
    }

    /// Counts a failure. Returns whether the member should be ejected.
    pub(super) fn on_failure(&mut self, now: Instant) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.failures >= MAX_FAILURES && self.ejected_until(now).is_none()
    }

    /// Leaves the member out, for twice as long as the last time unless that is long ago. Returns the time.
    pub(super) fn eject(&mut self, now: Instant) -> Duration {
        let recent = self.ejection.filter(|last| now < last.until + MAX_EJECTION_TIME);
        self.ejection
            .insert(BackOff::after(recent, MIN_EJECTION_TIME, MAX_EJECTION_TIME, now))
            .length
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
    fn after(last: Option<Self>, min: Duration, max: Duration, now: Instant) -> Self {
        let length = last.map_or(min, |last| (last.length * 2).min(max));
        Self { length, until: now + length }
    }
}

/// The failures in a row that eject a member.
const MAX_FAILURES: u32 = 5;
const MIN_EJECTION_TIME: Duration = Duration::from_secs(1);
const MAX_EJECTION_TIME: Duration = Duration::from_secs(60);
const MIN_BUSY_TIME: Duration = Duration::from_millis(100);
const MAX_BUSY_TIME: Duration = Duration::from_secs(10);
