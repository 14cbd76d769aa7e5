//! Decides when the stalls of a route deserve a warning. Pure.
//!
//! A short outage of the whole network replaces conns, too, and leaves nothing for an operator to fix.

use std::{mem::replace, ops::Range, time::Duration};

use tokio::time::Instant;

use super::health::STALL_TIMEOUT;
use crate::peer::id::PeerId;

/// Allows one warning for each series of stalls.
#[derive(Clone, Debug, Default)]
pub(crate) struct StallWarning {
    last: Option<Instant>,
    all: Faults,
    /// Those during which the peer answered at once on another conn, and no other peer stalled.
    isolated: Faults,
    has_warned: bool,
}

/// Counts the faults behind stalls.
#[derive(Clone, Debug, Default)]
struct Faults {
    last: Option<Instant>,
    count: u8,
}

/// Notices when the acks of several peers are overdue together, or a peer answers nowhere. No single route is to
/// blame for that.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    last_overdue: Option<(PeerId, Instant)>,
    last: Option<Instant>,
}

impl Outages {
    pub(crate) fn on_overdue(&mut self, peer: PeerId, now: Instant) {
        let before = self.last_overdue.replace((peer, now));
        if before.is_some_and(|(other, at)| other != peer && now - at < LASTING.start) {
            self.last = Some(now);
        }
    }

    pub(crate) fn on_unanswered(&mut self, now: Instant) {
        self.last = Some(now);
    }

    pub(crate) fn is_recent(&self, now: Instant) -> bool {
        self.last.is_some_and(|last| now - last < LASTING.start)
    }
}

impl StallWarning {
    pub(crate) fn has_warned(&self) -> bool {
        self.has_warned
    }

    /// Notes the stall of a conn that was opened at this time. Returns whether to warn, since the fault repeats.
    pub(crate) fn on_stalled(&mut self, opened: Instant, is_isolated: bool, now: Instant) -> bool {
        if self.last.is_some_and(|last| now - last >= STALL_TIMEOUT) {
            *self = Self::default();
        }
        self.last = Some(now);
        self.all.add_stall(opened, now);
        if is_isolated {
            self.isolated.add_stall(opened, now);
        }
        // A NAT that forgets all its flows looks like an outage, but goes on doing that.
        let is_repeated = self.isolated.count > 1 || self.all.count > MAX_OUTAGES;
        is_repeated && !replace(&mut self.has_warned, true)
    }

    /// Notes that traffic could not return to the route. Returns whether to warn, since the fault lasts.
    pub(crate) fn on_still_failing(&mut self, now: Instant) -> bool {
        self.last.is_some_and(|last| LASTING.contains(&(now - last)))
            && !replace(&mut self.has_warned, true)
    }
}

impl Faults {
    fn add_stall(&mut self, opened: Instant, now: Instant) {
        // One fault stops all conns that are open. A replacement opens just before the stall is noted.
        let is_new = |last| opened + HANDOVER_TIME > last && now > last + HANDOVER_TIME;
        if self.last.is_none_or(is_new) {
            self.last = Some(now);
            self.count = self.count.saturating_add(1);
        }
    }
}

/// How many outages in a row cause no warning.
const MAX_OUTAGES: u8 = 7;
const HANDOVER_TIME: Duration = Duration::from_secs(1);
/// When a failure after a stall shows that its fault lasts. A later one has another cause.
const LASTING: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fault_of_the_route_that_lasts_or_repeats_is_reported() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut warning = StallWarning::default();
        assert!((0..5).all(|round| !warning.on_stalled(
            at(round * 10),
            false,
            at(round * 10 + 10)
        )));
        assert_eq!(
            [51, 56, 58].map(|time| warning.on_still_failing(at(time))),
            [false, true, false]
        );

        let stalls = [(50, 300), (50, 302), (302, 310), (310, 320)];
        let warnings = stalls.map(|(opened, now)| warning.on_stalled(at(opened), true, at(now)));
        assert_eq!(warnings, [false, false, true, false]);
    }

    #[test]
    fn stalls_that_look_like_outages_are_reported_if_they_go_on() {
        let start = Instant::now();
        let at = |round| start + Duration::from_secs(27) * round;
        let mut warning = StallWarning::default();
        let warned: Vec<_> =
            (1..20).filter(|round| warning.on_stalled(at(round - 1), false, at(*round))).collect();
        assert_eq!(warned, [8]);
    }
}
