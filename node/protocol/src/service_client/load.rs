//! The calls of one protocol that are in flight to one member, their latency and their errors. Pure.
//!
//! As in Finagle and tower, the cost of a member is its latency times its calls in flight. Unlike their
//! peak EWMA, the estimate ignores single slow calls and small differences, since noise would otherwise
//! give equal members unequal shares. It does not decay either: a member that is avoided gets a probe.

use std::time::Duration;

use tokio::time::Instant;

use super::{hedging::UNKNOWN_LIMIT, outcome::Outcome};

/// What one caller knows of the load of one member.
#[derive(Debug, Default)]
pub(super) struct Load {
    pub(super) averages: Averages,
    in_flight: u32,
    /// Only the attempts of this generation count as in flight.
    generation: u64,
    /// The start of the first attempt since the last reply.
    silent_since: Option<Instant>,
    /// The time for which callers that gave up early have waited since the last reply.
    waited: Duration,
    /// Until when the member probably has no free handler.
    full_until: Option<Instant>,
    /// When the member was last picked.
    picked: Option<Moment>,
}

/// The moving averages of the attempts that have ended.
#[derive(Debug, Default)]
pub(super) struct Averages {
    pub(super) latency: Duration,
    /// The number of latencies so far, up to [`MAX_SAMPLES`].
    pub(super) samples: u32,
    /// The share of errors, up to [`MAX_ERRORS`].
    pub(super) errors: f64,
    /// The weight that all samples together have in `errors`. It approaches 1.
    weight: f64,
}

/// What one attempt adds to the averages.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sample {
    /// It has its time only if it took longer than replies do.
    Error(Option<Duration>),
    Reply(Duration),
}

/// The record of an attempt that has begun.
#[derive(Clone, Copy, Debug)]
pub(super) struct InFlight {
    generation: u64,
    /// Whether the member had been avoided, so that its reply outweighs what was known before.
    is_probe: bool,
}

/// The moment of a pick.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) now: Instant,
    /// The number of picks so far, among all members.
    pub(super) picks: u64,
    /// The number of members.
    pub(super) members: u64,
    /// The time after which a reply is overdue.
    pub(super) limit: Duration,
}

impl Load {
    /// Counts the start of an attempt.
    pub(super) fn begin(&mut self, moment: Moment) -> InFlight {
        let is_probe = self.is_avoided(moment);
        self.in_flight += 1;
        self.silent_since.get_or_insert(moment.now);
        self.picked = Some(moment);
        InFlight { generation: self.generation, is_probe }
    }

    /// Counts the end of an attempt.
    pub(super) fn end(
        &mut self,
        attempt: InFlight,
        outcome: Outcome,
        sample: Option<Sample>,
        now: Instant,
    ) {
        self.in_flight -= u32::from(attempt.generation == self.generation);
        match outcome {
            Outcome::Abandoned | Outcome::Failed | Outcome::TimedOut => (),
            Outcome::Inconclusive if self.in_flight > 0 => (),
            Outcome::Inconclusive => {
                self.waited += self.silent_since.take().map_or(Duration::ZERO, |since| now - since);
            }
            _ => {
                self.silent_since = None;
                self.waited = Duration::ZERO;
            }
        }
        if outcome == Outcome::Full {
            self.full_until = Some(now + self.averages.latency.max(MIN_FULL_TIME));
        }
        let Some(sample) = sample else { return };
        if let Sample::Reply(time) = sample
            && attempt.is_probe
            && time <= self.averages.latency().unwrap_or(time) * SIMILAR_FACTOR
        {
            // What is still in flight does not hold calls up, so it waits for something else, as a long poll does.
            self.generation += 1;
            self.in_flight = 0;
            if time * SIMILAR_FACTOR < self.averages.latency {
                self.averages.latency = time.max(MIN_LATENCY);
            }
        }
        self.averages.record(sample);
    }

    /// Whether this member would reply sooner than `other`. Of two equal ones, neither would.
    pub(super) fn is_lower_than(&self, other: &Self, moment: Moment) -> bool {
        if self.needs_probe(moment) || other.needs_probe(moment) {
            return !other.needs_probe(moment);
        }
        match (self.averages.latency(), other.averages.latency()) {
            (Some(own), Some(others)) if own.max(others) > own.min(others) * SIMILAR_FACTOR => {
                own.saturating_mul(self.calls(moment)) < others.saturating_mul(other.calls(moment))
            }
            _ => self.calls(moment) < other.calls(moment),
        }
    }

    /// Returns the probability with which this member gets a call, if its load is lower than that of `other`.
    ///
    /// A member that returns errors at once has few calls in flight, and would attract calls. Errors that all
    /// members return alike change nothing, and neither does the lack of errors at one that returns nothing.
    pub(super) fn odds_against(&self, other: &Self, moment: Moment) -> f64 {
        if other.is_silent(moment) {
            return 1.0;
        }
        (self.averages.replies() / other.averages.replies()).powi(2).min(1.0)
    }

    /// Whether a reply is overdue, and none has come since.
    pub(super) fn is_silent(&self, moment: Moment) -> bool {
        // One short wait says nothing, but a stuck member must not keep the calls of a caller that makes only those.
        self.waited > moment.limit.max(UNKNOWN_LIMIT)
            || self.silent_since.is_some_and(|since| moment.now - since > moment.limit)
    }

    pub(super) fn in_flight(&self) -> u32 {
        self.in_flight
    }

    pub(super) fn is_full(&self, now: Instant) -> bool {
        self.full_until.is_some_and(|until| until > now)
    }

    /// The calls that a further one would make, with itself.
    fn calls(&self, moment: Moment) -> u32 {
        // A single long call must not keep all others away for as long as it lasts.
        let is_ignored = self.in_flight == 1 && self.is_avoided(moment);
        self.in_flight - u32::from(is_ignored) + u32::from(self.is_full(moment.now)) + 1
    }

    /// Whether the member was passed over far more often than by chance.
    fn is_avoided(&self, moment: Moment) -> bool {
        self.picked.is_some_and(|last| moment.picks - last.picks > moment.members * 8)
    }

    /// Whether the member was avoided for so long that it may have recovered.
    fn needs_probe(&self, moment: Moment) -> bool {
        self.picked.filter(|_| self.is_avoided(moment)).is_some_and(|last| {
            let idle = moment.now - last.now;
            idle >= MAX_PROBE_INTERVAL
                || (moment.picks - last.picks > MIN_PROBE_PICKS && idle >= MIN_PROBE_INTERVAL)
        })
    }
}

impl Averages {
    pub(super) fn record(&mut self, sample: Sample) {
        let (error, time) = match sample {
            Sample::Error(time) => (1.0, time.filter(|time| *time > self.latency)),
            Sample::Reply(time) => (0.0, Some(time)),
        };
        self.errors = MAX_ERRORS.min(self.errors + (error - self.errors) * ERROR_GAIN);
        self.weight += (1.0 - self.weight) * ERROR_GAIN;
        let Some(time) = time.map(|time| time.max(MIN_LATENCY)) else { return };
        self.samples = MAX_SAMPLES.min(self.samples + 1);
        // The first call may have included a dial.
        if self.samples == 1 || (self.samples == MIN_SAMPLES && time < self.latency) {
            self.latency = time;
        } else {
            let time = time.min(self.latency * MAX_SAMPLE_FACTOR);
            self.latency = (self.latency * (self.samples - 1) + time) / self.samples;
        }
    }

    /// The share of replies among the samples. The first ones count fully, since many callers never get more.
    fn replies(&self) -> f64 {
        // One assumed reply softens the verdict of a single error.
        let weight = self.weight + (1.0 - self.weight) * ERROR_GAIN;
        1.0 - MAX_ERRORS.min(self.errors / weight)
    }

    /// The average latency, once there are enough samples.
    pub(super) fn latency(&self) -> Option<Duration> {
        (self.samples >= MIN_SAMPLES).then_some(self.latency)
    }
}

/// Latencies within this factor count as equal.
pub(super) const SIMILAR_FACTOR: u32 = 2;
/// Keeps the probes of a slow member out of the 99th percentile.
pub(super) const MIN_PROBE_PICKS: u64 = 300;
pub(super) const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(60);
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Lower latencies count as this one.
const MIN_LATENCY: Duration = Duration::from_micros(50);
const MIN_SAMPLES: u32 = 2;
const MAX_SAMPLES: u32 = 8;
/// A sample counts as at most so many times the average, so one slow call keeps a member similar.
const MAX_SAMPLE_FACTOR: u32 = 4;
/// The weight of a new sample in the share of errors.
const ERROR_GAIN: f64 = 1.0 / 16.0;
/// A member that returns only errors still wins one draw in 16, which shows when it has recovered.
const MAX_ERRORS: f64 = 0.75;
/// A member counts as full for the time of a call, and at least for this long.
const MIN_FULL_TIME: Duration = Duration::from_millis(10);
