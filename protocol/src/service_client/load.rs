//! The calls in flight to one member, and their latency. Pure.
//!
//! As in Finagle and tower, the cost of a member is its latency times its calls in flight. Unlike their
//! peak EWMA, the estimate ignores single slow calls and small differences, since noise would otherwise
//! give equal members unequal shares. It does not decay either: a member that is avoided gets a probe.

use std::time::Duration;

use tokio::time::Instant;

/// What one caller knows of the load of one member.
#[derive(Debug, Default)]
pub(super) struct Load {
    in_flight: u32,
    /// The moving average of the latency.
    latency: Duration,
    /// The lowest that the average has been.
    lowest: Option<Duration>,
    samples: u32,
    /// Since when calls are in flight and none has had a reply.
    silent_since: Option<Instant>,
    /// When the member was last picked.
    picked: Option<Pick>,
    /// Whether the average is outdated, so that a lower sample replaces it.
    is_outdated: bool,
}

/// The moment of a pick.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pick {
    pub(super) now: Instant,
    /// The number of picks so far, among all members.
    pub(super) number: u64,
    /// The number of members.
    pub(super) members: u64,
}

impl Load {
    /// Counts the start of an attempt.
    pub(super) fn begin(&mut self, pick: Pick) {
        self.is_outdated |= self.needs_probe(pick);
        self.in_flight += 1;
        self.silent_since.get_or_insert(pick.now);
        self.picked = Some(pick);
    }

    /// Counts the end of an attempt.
    pub(super) fn end(&mut self, has_reply: bool, now: Instant) {
        self.in_flight -= 1;
        if self.in_flight == 0 {
            self.silent_since = None;
        } else if has_reply {
            self.silent_since = Some(now);
        }
    }

    /// Adds the latency of a call.
    pub(super) fn record(&mut self, sample: Duration) {
        let sample = sample.max(MIN_LATENCY);
        let is_outdated = std::mem::take(&mut self.is_outdated);
        // The first call may have included a dial.
        if self.samples == 0
            || ((self.samples < MIN_SAMPLES || is_outdated) && sample < self.latency)
        {
            self.latency = sample;
        } else {
            self.latency = (self.latency * 3 + sample.min(self.latency * MAX_SAMPLE_FACTOR)) / 4;
        }
        self.samples = self.samples.saturating_add(1);
        self.lowest = Some(self.lowest.map_or(self.latency, |lowest| lowest.min(self.latency)));
    }

    /// Adds the time of a call that has ended without a reply. Its latency would have been higher.
    pub(super) fn record_at_least(&mut self, waited: Duration) {
        if waited > self.latency.max(MIN_LATENCY) {
            self.record(waited);
        }
    }

    /// The average latency, once there are enough samples.
    pub(super) fn latency(&self) -> Option<Duration> {
        (self.samples >= MIN_SAMPLES).then_some(self.latency)
    }

    /// Whether this member should get a call rather than `other`. Of two equal ones, neither is better.
    pub(super) fn is_better_than(&self, other: &Self, pick: Pick) -> bool {
        if self.needs_probe(pick) || other.needs_probe(pick) {
            return !other.needs_probe(pick);
        }
        let own = self.expected(other.latency(), pick.now);
        let others = other.expected(self.latency(), pick.now);
        if own.max(others) <= own.min(others) * SIMILAR_FACTOR {
            self.in_flight < other.in_flight
        } else {
            own.saturating_mul(self.in_flight + 1) < others.saturating_mul(other.in_flight + 1)
        }
    }

    /// Whether calls queue up at this member, or it has stopped replying.
    pub(super) fn is_congested(&self, now: Instant) -> bool {
        let usual = self.lowest.map_or(UNKNOWN_LATENCY, |lowest| lowest * CONGESTED_FACTOR);
        self.in_flight >= MIN_CONGESTED_CALLS && self.expected(None, now) > usual + CONGESTED_MARGIN
    }

    /// Whether this member of another zone should take a call from a congested one.
    pub(super) fn relieves(&self, congested: &Self, pick: Pick) -> bool {
        if self.latency().is_none() || self.needs_probe(pick) {
            return self.in_flight == 0;
        }
        self.expected(None, pick.now) * CONGESTED_FACTOR < congested.expected(None, pick.now)
    }

    /// The latency to expect. A member that has stopped replying gets worse without any sample.
    fn expected(&self, default: Option<Duration>, now: Instant) -> Duration {
        let latency = self.latency().or(default).unwrap_or(MIN_LATENCY);
        self.silent_since.map_or(latency, |since| latency.max(now - since))
    }

    /// Whether the member was avoided for so long that it may have recovered.
    fn needs_probe(&self, pick: Pick) -> bool {
        let Some(last) = self.picked.filter(|_| self.in_flight == 0) else { return false };
        let picks = pick.number - last.number;
        // Chance alone passes a member over about as often as there are members.
        let is_avoided = picks > pick.members * 8;
        is_avoided && {
            let idle = pick.now - last.now;
            idle >= MAX_PROBE_INTERVAL || (picks > MIN_PROBE_PICKS && idle >= MIN_PROBE_INTERVAL)
        }
    }
}

/// Lower latencies count as this one.
const MIN_LATENCY: Duration = Duration::from_micros(50);
const MIN_SAMPLES: u32 = 2;
/// A sample counts as at most so many times the average, so one slow call keeps a member similar.
const MAX_SAMPLE_FACTOR: u32 = 4;
/// Latencies within this factor count as equal.
const SIMILAR_FACTOR: u32 = 2;
const CONGESTED_FACTOR: u32 = 3;
const CONGESTED_MARGIN: Duration = Duration::from_millis(10);
const MIN_CONGESTED_CALLS: u32 = 4;
/// How long a member that has never replied may take before it counts as congested.
const UNKNOWN_LATENCY: Duration = Duration::from_secs(1);
/// Keeps the probes of a slow member out of the 99th percentile.
const MIN_PROBE_PICKS: u64 = 300;
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(60);
