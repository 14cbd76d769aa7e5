//! Clocks: the system clock, and a monotonic one.

use std::{
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use tokio::time::Instant;

/// A monotonic clock, and the time of day.
///
/// It follows tokio's time: where that is paused, a whole program runs in virtual time. Reading it
/// needs no system call beyond the vDSO.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The time of day at `anchored`.
    epoch: Duration,
    anchored: Instant,
    time_of_day: TimeOfDay,
}

/// Where [`Clock::unix_seconds`] comes from.
#[derive(Clone, Copy, Debug)]
enum TimeOfDay {
    /// The system clock, or in virtual time the monotonic one.
    System,
    /// The monotonic clock, and the seconds by which a simulation has set the time of day.
    Virtual(Option<&'static AtomicI64>),
}

/// A time by two clocks, which part when a machine has slept or was restored from a snapshot.
// Complete: a node has two clocks.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The monotonic clock.
    pub monotonic: Instant,
    /// The time since 1970 by the system clock.
    pub unix: Duration,
}

impl Clock {
    /// Creates a clock that starts with the system's time. Later changes of the system clock affect
    /// only [`unix_seconds`](Self::unix_seconds).
    pub fn monotonic() -> Self {
        Self { time_of_day: TimeOfDay::System, ..Self::at(SystemClock.nanos()) }
    }

    /// Creates a clock that shows `nanos` since 1970 now. For simulations, which must not depend on
    /// when they run.
    pub fn at(nanos: u64) -> Self {
        let time_of_day = TimeOfDay::Virtual(None);
        Self { epoch: Duration::from_nanos(nanos), anchored: Instant::now(), time_of_day }
    }

    /// Shifts the time of day by as many seconds as `step` holds when it is read. For simulations of
    /// clocks that are wrong, or set while a program runs.
    #[must_use]
    pub fn with_step(self, step: &'static AtomicI64) -> Self {
        Self { time_of_day: TimeOfDay::Virtual(Some(step)), ..self }
    }

    /// Returns the seconds since 1970 by the system clock as it is now. Unlike the monotonic clock it
    /// can be set, and goes on while the machine sleeps. Use it for dates, never for intervals.
    pub fn unix_seconds(&self) -> u64 {
        self.unix_nanos() / 1_000_000_000
    }

    /// Returns the last tick up to `at`. Timers that end on ticks wake the process once for many conns.
    pub(crate) fn tick_before(&self, at: Instant) -> Instant {
        let past_tick = at.saturating_duration_since(self.anchored).as_nanos() % TICK.as_nanos();
        at - Duration::from_nanos(clamped(past_tick))
    }

    /// Returns the time by the monotonic clock and by the system clock.
    pub(crate) fn moment(&self) -> Moment {
        self.moment_at(Instant::now())
    }

    /// Like `moment`, if the monotonic clock was read just now.
    #[doc(hidden)]
    pub fn moment_at(&self, now: Instant) -> Moment {
        let expected = self.epoch + now.saturating_duration_since(self.anchored);
        let unix = match self.time_of_day {
            // While they agree, it makes no difference whether time is virtual.
            TimeOfDay::System => Duration::from_nanos(SystemClock.nanos()),
            TimeOfDay::Virtual(_) => Duration::MAX,
        };
        let has_parted = unix.abs_diff(expected) > MAX_DIFFERENCE;
        let unix = if has_parted { Duration::from_nanos(self.unix_nanos()) } else { unix };
        Moment { monotonic: now, unix }
    }

    /// Returns the nanoseconds since 1970, by the clock of [`unix_seconds`](Self::unix_seconds).
    pub fn unix_nanos(&self) -> u64 {
        match self.time_of_day {
            TimeOfDay::System if is_real_time() => SystemClock.nanos(),
            TimeOfDay::System | TimeOfDay::Virtual(None) => self.nanos(),
            TimeOfDay::Virtual(Some(step)) => {
                let step = step.load(Relaxed).saturating_mul(1_000_000_000);
                self.nanos().saturating_add_signed(step)
            }
        }
    }

    /// Returns the time of day, by the clock of [`unix_seconds`](Self::unix_seconds). Unlike [`SystemTime::now`], it
    /// follows the virtual time of a test.
    pub fn system_time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.unix_nanos())
    }

    /// Returns the nanoseconds since 1970, saturating in the year 2554.
    pub fn nanos(&self) -> u64 {
        clamped((self.epoch + self.anchored.elapsed()).as_nanos())
    }

    /// Returns the microseconds since 1970.
    pub fn micros(&self) -> u64 {
        self.nanos() / 1_000
    }

    /// Returns the milliseconds since 1970.
    pub fn millis(&self) -> u64 {
        self.nanos() / 1_000_000
    }

    /// Returns the seconds since 1970.
    pub fn seconds(&self) -> u64 {
        self.nanos() / 1_000_000_000
    }
}

/// Whether tokio's clock is the real one. It then lies between two readings of that, however busy the machine is.
#[expect(clippy::disallowed_methods, reason = "only real time tells whether tokio's is virtual")]
fn is_real_time() -> bool {
    let before = std::time::Instant::now();
    let now = Instant::now().into_std();
    (before..=std::time::Instant::now()).contains(&now)
}

/// An eighth of the time for which an ack may wait.
const TICK: Duration = Duration::from_millis(32);
/// The difference of two clocks that agree.
const MAX_DIFFERENCE: Duration = Duration::from_millis(250);

/// The system clock, which may go back.
// Complete: it has no state.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl SystemClock {
    /// Returns the nanoseconds since 1970, or 0 if the clock shows an earlier time.
    pub fn nanos(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        clamped(since.unwrap_or_default().as_nanos())
    }
}

fn clamped(nanos: u128) -> u64 {
    u64::try_from(nanos).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_follows_virtual_time() {
        let clock = Clock::at(5_000_000_123);
        tokio::time::advance(Duration::from_millis(1500)).await;
        let read = (clock.nanos(), clock.micros(), clock.millis(), clock.seconds());
        assert_eq!(read, (6_500_000_123, 6_500_000, 6_500, 6));
    }

    #[tokio::test]
    async fn it_starts_at_the_systems_time_and_never_goes_back() {
        let (before, clock) = (SystemClock.nanos(), Clock::monotonic());
        let mut last = clock.nanos();
        assert!(before <= last);
        for _ in 0..10_000 {
            let now = clock.nanos();
            assert!(last <= now);
            last = now;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_of_day_is_virtual_where_time_is() {
        let clock = Clock::monotonic();
        tokio::time::advance(Duration::from_secs(1_000_000)).await;
        assert_eq!(clock.unix_seconds(), clock.seconds());
    }

    /// Otherwise a session key takes the difference for a sleep of the machine, and ends its conns.
    #[tokio::test(start_paused = true)]
    async fn real_time_that_passes_in_virtual_time_does_not_count() {
        let clock = Clock::monotonic();
        std::thread::sleep(2 * MAX_DIFFERENCE);
        let before = clock.moment();
        let step = Duration::from_millis(1400);
        tokio::time::advance(step).await;
        assert_eq!(clock.moment().unix - before.unix, step);
    }

    #[tokio::test]
    async fn the_time_of_day_follows_the_system_and_can_be_set_in_simulations() {
        assert!(
            Clock::monotonic().unix_seconds().abs_diff(SystemClock.nanos() / 1_000_000_000) < 2
        );
        static STEP: AtomicI64 = AtomicI64::new(0);
        let clock = Clock::at(5_000_000_000).with_step(&STEP);
        assert_eq!(clock.unix_seconds(), 5);
        STEP.store(-3, Relaxed);
        assert_eq!((clock.unix_seconds(), clock.seconds()), (2, 5));
    }

    #[tokio::test]
    async fn the_far_future_saturates() {
        assert_eq!(Clock::at(u64::MAX).nanos(), u64::MAX);
    }
}
