//! The part of a conn's round trip that its own queue does not cause. Pure.

use tokio::time::{Duration, Instant};
use tracing::debug;

/// The round trip that a conn would have with little in flight.
///
/// That is the shortest one seen, until other traffic fills a queue on the path, or the path gets longer.
/// A window that went by the shortest one would then shrink to nothing.
#[derive(Debug, Default)]
pub(super) struct BaseDelay {
    shortest: Option<Duration>,
    /// A longer round trip that a smaller window has not shortened, and since when it counts.
    raised: Option<(Duration, Instant)>,
    excess: Option<Excess>,
    lowered: Option<Lowered>,
}

/// The last time for which the base was not raised, to find out whether the delay is that of this node's conns.
#[derive(Clone, Copy, Debug)]
struct Lowered {
    until: Instant,
    /// The round trip before it, and whether a clearly shorter one has followed.
    level: Duration,
    has_helped: bool,
}

/// The time since the target was last met.
#[derive(Clone, Copy, Debug)]
struct Excess {
    since: Instant,
    /// The most bytes in flight.
    most: usize,
    /// About the shortest round trip, and since when it has not fallen.
    level: Duration,
    level_since: Instant,
}

impl BaseDelay {
    pub(super) fn get(&self) -> Duration {
        self.raised.map(|(raised, _)| raised).or(self.shortest).unwrap_or(INITIAL_ROUND_TRIP)
    }

    /// Returns the round trip with the queue that keeps the link busy.
    pub(super) fn target(&self) -> Duration {
        self.get() + (self.get() / 2).clamp(MIN_QUEUE, MAX_QUEUE)
    }

    pub(super) fn shortest(&self) -> Duration {
        self.shortest.unwrap_or_default()
    }

    pub(super) fn beyond_shortest(&self, round_trip: Duration) -> Duration {
        round_trip.saturating_sub(self.shortest())
    }

    pub(super) fn shows_no_queue(&self, round_trip: Duration) -> bool {
        round_trip < self.get() + MIN_QUEUE / 4
    }

    pub(super) fn on_sample(&mut self, round_trip: Duration, now: Instant) {
        self.shortest = Some(self.shortest.map_or(round_trip, |known| known.min(round_trip)));
        self.raised
            .take_if(|(raised, since)| now - *since > raised.saturating_mul(RAISED_ROUND_TRIPS));
        if let Some((raised, _)) = &mut self.raised {
            *raised = round_trip.min(*raised);
        }
        if let Some(lowered) = &mut self.lowered {
            lowered.has_helped |= now < lowered.until && round_trip < lowered.level * 7 / 8;
        }
    }

    /// Whether all acks of a round trip have missed the target, which jitter does not explain.
    pub(super) fn has_standing_queue(&self, now: Instant) -> bool {
        self.excess.is_some_and(|excess| now - excess.since >= self.target())
    }

    /// Whether the round trip has been longer than the shortest one for a while, whatever the cause.
    pub(super) fn has_lasting_delay(&self, now: Instant) -> bool {
        self.raised.is_some() || self.has_standing_queue(now)
    }

    /// Goes by the shortest round trip for a while, unless that has lately not shortened the present one. Returns
    /// whether it does.
    pub(super) fn try_lower(&mut self, round_trip: Duration, now: Instant) -> bool {
        match self.lowered {
            Some(last) if now < last.until => return true,
            Some(last) if !last.has_helped && now < last.until + LOWERING_BACK_OFF => return false,
            _ => (),
        }
        self.raised = None;
        self.lowered =
            Some(Lowered { until: now + LOWERED_TIME, level: round_trip, has_helped: false });
        true
    }

    /// Raises the base if half as many bytes in flight have not shortened the round trip, or if there cannot
    /// be fewer, which `is_least` says.
    ///
    /// That needs several round trips. Other conns with such a window back off in that time, and if each
    /// took the queue of the others for its base, they would lengthen it in turns.
    pub(super) fn judge(
        &mut self,
        unacked: usize,
        is_least: bool,
        round_trip: Duration,
        now: Instant,
    ) {
        if round_trip <= self.target() {
            self.excess = None;
            return;
        }
        let new = Excess { since: now, most: unacked, level: round_trip, level_since: now };
        let excess = self.excess.get_or_insert(new);
        excess.most = excess.most.max(unacked);
        if round_trip < excess.level * 7 / 8 {
            // The queue is draining.
            excess.level = round_trip;
            excess.level_since = now;
        }
        let is_steady = now - excess.level_since >= round_trip * STEADY_ROUND_TRIPS;
        let may_raise = self.lowered.is_none_or(|lowered| now >= lowered.until);
        if may_raise && is_steady && (is_least || unacked <= excess.most / 2) {
            debug!(?round_trip, unacked, "the window of this conn is not the cause of its delay");
            // An earlier time stays, or two conns that delay each other would raise their bases without end.
            self.raised = Some((round_trip, self.raised.map_or(now, |(_, since)| since)));
            self.excess = None;
        }
    }
}

/// How long the frames in flight may make another one wait. A long path needs more to stay full.
const MIN_QUEUE: Duration = Duration::from_millis(100);
const MAX_QUEUE: Duration = Duration::from_millis(200);

/// For how many round trips a delay has to last without falling, to count as that of other traffic.
const STEADY_ROUND_TRIPS: u32 = 3;

/// For how many round trips a raised base holds. A full window would hide that the other traffic has ended.
const RAISED_ROUND_TRIPS: u32 = 64;

/// How long after a loss the delay counts as that of this node's conns.
const LOWERED_TIME: Duration = Duration::from_secs(20);
const LOWERING_BACK_OFF: Duration = Duration::from_secs(180);

const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(250);
