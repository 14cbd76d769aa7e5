//! Whether a member of the caller's own zone gets a call before those of other zones. Pure.
//!
//! Many callers may prefer the same few members, and none of them sees that by its own calls. So a call that
//! goes to a member for its zone does not join a queue there. The member returns it at once, which costs one
//! round trip within the zone, and the call is then balanced over all members.

use std::time::Duration;

use super::load::{
    Averages, Load, MAX_PROBE_INTERVAL, MIN_PROBE_PICKS, Moment, SIMILAR_FACTOR, Sample,
};

/// Whether an attempt may wait for a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Queueing {
    Allowed,
    Refused,
}

/// What one caller knows of all members outside its zone together.
#[derive(Debug, Default)]
pub(super) struct OtherZones {
    averages: Averages,
    /// The quickest reply in the caller's zone. It is the estimate for other zones until one has replied.
    lowest_own: Option<Duration>,
    probed: Option<Moment>,
}

impl OtherZones {
    pub(super) fn record(&mut self, sample: Sample) {
        self.averages.record(sample);
    }

    pub(super) fn record_own(&mut self, sample: Sample) {
        if let Sample::Reply(time) = sample {
            self.lowest_own = Some(self.lowest_own.map_or(time, |lowest| lowest.min(time)));
        }
    }

    /// Returns whether a call ignores the zones. Only such a call shows that the caller's zone has always been slower.
    pub(super) fn take_probe(&mut self, moment: Moment) -> bool {
        let last = self.probed.get_or_insert(moment);
        let is_due = moment.picks - last.picks > MIN_PROBE_PICKS
            && moment.now - last.now >= MAX_PROBE_INTERVAL;
        if is_due {
            *last = moment;
        }
        is_due
    }

    /// Returns how a member of the caller's zone gets a call, or `None` if it has no precedence.
    pub(super) fn yield_to(&self, own: &Load, moment: Moment) -> Option<Queueing> {
        if own.is_full(moment.now) || own.is_silent(moment) || self.are_better_than(&own.averages) {
            return None;
        }
        // Where zones are far apart, a short wait costs less than the way to another one.
        let are_far = own.averages.samples > 0
            && self.averages.latency().is_some_and(|other| is_slower(other, own.averages.latency));
        Some(if are_far { Queueing::Allowed } else { Queueing::Refused })
    }

    fn are_better_than(&self, own: &Averages) -> bool {
        let latency =
            if self.averages.samples > 0 { Some(self.averages.latency) } else { self.lowest_own };
        own.errors > self.averages.errors * 2.0 + ERROR_MARGIN
            || own.latency().zip(latency).is_some_and(|(own, other)| is_slower(own, other))
    }
}

fn is_slower(latency: Duration, other: Duration) -> bool {
    latency > (other * SIMILAR_FACTOR).max(other + LATENCY_MARGIN)
}

/// Smaller differences are noise.
const LATENCY_MARGIN: Duration = Duration::from_millis(10);
/// One error exceeds it until the next reply. Each caller learns alone, so a second chance would fail many calls.
const ERROR_MARGIN: f64 = 0.06;
