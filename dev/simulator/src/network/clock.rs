//! The clocks of a host.

use std::{cell::Cell, rc::Rc, time::Duration};

use rumormill_gossip::Time;

/// The monotonic clock of a host, which its core is called with, and its system clock.
///
/// A process starts with a monotonic clock that shows the system's time. Later, the system clock can
/// be set, and the monotonic one may stand still while the machine sleeps.
#[derive(Clone, Debug)]
pub struct HostClock {
    /// What the monotonic clock shows at a time of the network.
    anchor: (Time, Time),
    /// The millionths by which the clocks are too fast.
    drift: i32,
    /// The seconds by which the system clock is ahead of the monotonic one.
    system_ahead: Rc<Cell<i64>>,
    /// Those that the process knows of.
    known_ahead: i64,
}

const MILLION: i128 = 1_000_000;
/// The seconds by which the system clock may part from the monotonic one before a core is told, as in
/// the driver.
const MAX_CLOCK_DRIFT: u64 = 5;

impl HostClock {
    /// Creates clocks that are right at `now`.
    pub(super) fn new(now: Time) -> Self {
        Self { anchor: (now, now), drift: 0, system_ahead: Rc::default(), known_ahead: 0 }
    }

    /// Returns the clocks of a process that starts now, on the same machine.
    pub(super) fn restarted(&self, now: Time) -> Self {
        let system = shifted(self.monotonic(now), self.system_ahead.get());
        Self { anchor: (now, system), drift: self.drift, ..Self::new(now) }
    }

    /// Returns the monotonic time at a time of the network.
    #[must_use]
    pub fn monotonic(&self, now: Time) -> Time {
        let elapsed = now.since(self.anchor.0).as_nanos() as i128;
        self.anchor.1 + nanos(elapsed * (MILLION + i128::from(self.drift)) / MILLION)
    }

    /// Returns the earliest time of the network at which the monotonic clock shows `time`.
    pub(super) fn network_time(&self, time: Time) -> Time {
        let (elapsed, rate) =
            (time.since(self.anchor.1).as_nanos() as i128, MILLION + i128::from(self.drift));
        self.anchor.0 + nanos((elapsed * MILLION + rate - 1) / rate)
    }

    /// The seconds by which the system clock is ahead of the monotonic one, for the signer.
    pub(super) fn system_ahead(&self) -> Rc<Cell<i64>> {
        Rc::clone(&self.system_ahead)
    }

    /// Sets the system clock by seconds.
    pub(super) fn set(&self, by_seconds: i64) {
        self.system_ahead.set(self.system_ahead.get().saturating_add(by_seconds));
    }

    /// Lets the clocks go too fast by so many millionths.
    pub(super) fn set_drift(&mut self, millionths: i32, now: Time) {
        self.anchor = (now, self.monotonic(now));
        self.drift = millionths;
    }

    /// Advances the system clock alone: the monotonic one stood still.
    pub(super) fn stand_still(&mut self, slept: Duration, now: Time) {
        self.set(slept.as_secs() as i64);
        let before = Time(self.monotonic(now).0.saturating_sub(slept));
        self.anchor = (now, before);
    }

    /// Advances both clocks: the machine slept, and the monotonic one went on.
    pub(super) fn advance(&mut self, slept: Duration) {
        self.anchor.1 = self.anchor.1 + slept;
    }

    /// Whether the system clock was set since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        let ahead = self.system_ahead.get();
        let is_changed = MAX_CLOCK_DRIFT < ahead.abs_diff(self.known_ahead);
        if is_changed {
            self.known_ahead = ahead;
        }
        is_changed
    }
}

fn nanos(count: i128) -> Duration {
    Duration::from_nanos(u64::try_from(count).unwrap_or_default())
}

fn shifted(time: Time, by_seconds: i64) -> Time {
    let by = Duration::from_secs(by_seconds.unsigned_abs());
    if by_seconds < 0 { Time(time.0.saturating_sub(by)) } else { time + by }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    #[test]
    fn a_restarted_process_begins_with_the_system_time() {
        let mut clock = HostClock::new(at(1000));
        clock.set(-300);
        assert!(clock.take_change() && !clock.take_change());
        assert_eq!(clock.monotonic(at(1010)), at(1010));
        let clock = clock.restarted(at(1010));
        assert_eq!((clock.monotonic(at(1010)), clock.system_ahead.get()), (at(710), 0));
    }

    #[test]
    fn a_deadline_is_reached_at_its_network_time() {
        for drift in [-9_999, 0, 1, 777] {
            let mut clock = HostClock::new(at(1000));
            clock.set_drift(drift, at(1010));
            for nanos in [0, 1, 999, 1_000_000_007] {
                let due = at(1010) + Duration::from_nanos(nanos);
                assert!(due <= clock.monotonic(clock.network_time(due)), "{drift} {nanos}");
            }
        }
    }

    #[test]
    fn the_monotonic_clock_may_stand_still_in_sleep() {
        let mut clock = HostClock::new(at(1000));
        clock.stand_still(Duration::from_secs(60), at(1100));
        assert_eq!((clock.monotonic(at(1100)), clock.system_ahead.get()), (at(1040), 60));
        clock.advance(Duration::from_secs(60));
        assert_eq!(clock.monotonic(at(1100)), at(1100));
    }
}
