//! Decides whether a call may join a queue: that for a handler, or that for the link. Pure.
//!
//! As in CoDel, a queue may absorb a burst, but must not stand. A call may wait for most of the time that it
//! can spare, until refusals go on for a second. From then on waiting gains no throughput, and only delays the
//! recovery, so the queue is kept short until the refusals end.

use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, trace};

/// Whether a queue has had to refuse calls of late.
#[derive(Debug, Default)]
pub(crate) struct Overload {
    /// The timeout that the queue could not meet, and until when it is kept short.
    refused: Option<(Duration, Instant)>,
    /// When these refusals began, and whether they have gone on for longer than a burst does.
    since: Option<Instant>,
    is_lasting: bool,
}

/// What a call has to expect.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Forecast {
    /// The time until its turn.
    pub(crate) wait: Duration,
    /// The time behind what is in flight. Other protocols share that, so this queue cannot keep it short.
    pub(crate) transit: Duration,
    /// The time from its turn to its end.
    pub(crate) work: Duration,
    /// The time between two turns.
    pub(crate) step: Duration,
}

impl Overload {
    /// Decides on a call that arrives.
    pub(crate) fn admits(&mut self, forecast: Forecast, timeout: Duration, now: Instant) -> bool {
        let spare = forecast.spare(timeout);
        if forecast.delay() > spare * 4 / 5 {
            self.on_refused(forecast, timeout, now);
            return false;
        }
        let Some(missed) = self.missed(timeout, now) else { return true };
        // All calls get the same limit, or patient ones would keep the queue too long for the others.
        let max_wait = (forecast.spare(timeout.max(missed)) / 10).min(MAX_STANDING_WAIT);
        let is_short = forecast.wait <= max_wait.max(forecast.step);
        if !is_short {
            self.on_refused(forecast, timeout.min(missed), now);
        }
        is_short
    }

    /// Decides on a call that has waited since `arrival`. It may have come before there was a forecast.
    pub(crate) fn keeps(
        &mut self,
        forecast: Forecast,
        arrival: Instant,
        deadline: Instant,
        now: Instant,
    ) -> bool {
        let timeout = deadline - arrival;
        // The refusals end with the arrivals, but what has piled up until then is still there.
        let is_standing = self.is_standing(timeout, arrival);
        // The last tenth is for the way there and back, and for work that takes longer than most. What was taken
        // for a burst must not hold up the recovery from a lasting overload.
        let percent = if is_standing { 15 } else { 90 };
        let spare = forecast.spare(timeout);
        let max_wait = (spare * percent / 100).max(forecast.work.min(spare * 9 / 10));
        let waited = now - arrival + forecast.wait;
        let is_in_time = waited <= max_wait && waited + forecast.transit <= spare * 9 / 10;
        if !is_in_time {
            self.on_refused(forecast, timeout, now);
        }
        is_in_time
    }

    /// Whether the queue is kept short for calls with this timeout.
    pub(crate) fn is_standing(&self, timeout: Duration, now: Instant) -> bool {
        self.missed(timeout, now).is_some()
    }

    /// Whether the refusals have ended so long ago that the next one begins another overload. As in CoDel, a
    /// lasting one is remembered: a full link brings its calls in bursts.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.refused.is_none_or(|(missed, until)| {
            let memory = if self.is_lasting { missed.min(MAX_MEMORY) } else { Duration::ZERO };
            until + memory <= now
        })
    }

    /// Returns the timeout that the queue could not meet, if that concerns a call with this one. Hasty callers
    /// do not shorten the queue for patient ones.
    fn missed(&self, timeout: Duration, now: Instant) -> Option<Duration> {
        let (missed, until) = self.refused?;
        (self.is_lasting && now < until && timeout <= missed * 2).then_some(missed)
    }

    pub(crate) fn on_refused(&mut self, forecast: Forecast, timeout: Duration, now: Instant) {
        let missed = self.refused.filter(|_| !self.is_over(now)).map(|(missed, _)| missed);
        if missed.is_none() {
            self.since = Some(now);
            debug!(?forecast, ?timeout, "a queue is too long for a call");
        }
        trace!(?forecast, ?timeout, is_lasting = self.is_lasting, "refused a call");
        let missed = missed.unwrap_or_default();
        if timeout >= missed / 2 {
            self.is_lasting = self.since.is_some_and(|since| now - since >= MAX_STANDING_WAIT);
            let until = now + MAX_STANDING_WAIT + forecast.work.min(timeout) * 2;
            self.refused = Some((missed.max(timeout), until));
        }
    }
}

impl Forecast {
    pub(crate) fn delay(self) -> Duration {
        self.wait.saturating_add(self.transit)
    }

    /// Returns how long a call can wait. Work that takes longer than its whole timeout is that of other
    /// calls, such as long polls.
    fn spare(self, timeout: Duration) -> Duration {
        timeout.checked_sub(self.work).unwrap_or(timeout / 2)
    }
}

/// How long calls wait while others are refused, unless a single one takes longer.
const MAX_STANDING_WAIT: Duration = Duration::from_secs(1);
/// How long after a lasting overload a single refusal resumes it, unless its calls had a shorter timeout.
const MAX_MEMORY: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn wait(millis: u64) -> Forecast {
        Forecast { wait: Duration::from_millis(millis), ..Forecast::default() }
    }

    #[test]
    fn a_burst_may_wait_and_a_standing_queue_is_short() {
        let now = Instant::now();
        let mut overload = Overload::default();
        let mut admits =
            |at, millis| overload.admits(wait(millis), 10 * SECOND, now + SECOND * at / 2);
        assert_eq!([admits(0, 7000), admits(0, 9000), admits(0, 7000)], [true, false, true]);
        assert_eq!([admits(1, 9000), admits(2, 9000)], [false, false]);
        assert_eq!([admits(2, 2000), admits(2, 900), admits(4, 7000)], [false, true, true]);
    }

    #[test]
    fn only_a_lasting_overload_takes_back_what_was_admitted() {
        let start = Instant::now();
        let mut overload = Overload::default();
        let kept = [0, 1, 2].map(|halves| {
            let now = start + SECOND * halves / 2;
            assert!(!overload.admits(wait(9000), 10 * SECOND, now));
            overload.keeps(wait(5000), start, start + 10 * SECOND, now)
        });
        assert_eq!(kept, [true, true, false]);
    }

    #[test]
    fn a_lasting_overload_holds_for_its_calls_and_resumes_after_a_pause() {
        let start = Instant::now();
        let at = |seconds| start + SECOND * seconds / 2;
        let mut overload = Overload::default();
        (0..3).for_each(|halves| assert!(!overload.admits(wait(9000), 10 * SECOND, at(halves))));
        assert!(!overload.keeps(wait(0), at(2), at(22), at(10)), "it has waited for 4 s");
        assert!(overload.admits(wait(7000), 10 * SECOND, at(16)));
        assert!(!overload.admits(wait(9000), 10 * SECOND, at(16)));
        assert!(!overload.admits(wait(7000), 10 * SECOND, at(16)));
        assert!(overload.is_over(at(40)));
    }

    #[test]
    fn a_short_deadline_refuses_no_patient_call() {
        let now = Instant::now();
        let mut overload = Overload::default();
        for now in (0..5).map(|halves| now + SECOND * halves / 2) {
            assert!(!overload.admits(wait(3000), SECOND, now));
            assert!(overload.admits(wait(3000), 10 * SECOND, now));
        }
    }
}
