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
    /// The most bytes in flight and the longest round trip since the target was last met.
    excess: Option<(usize, Duration)>,
}

impl BaseDelay {
    pub(super) fn get(&self) -> Duration {
        self.raised.map(|(raised, _)| raised).or(self.shortest).unwrap_or(INITIAL_ROUND_TRIP)
    }

    /// Returns the round trip with the queue that keeps the link busy.
    pub(super) fn target(&self) -> Duration {
        self.get() + (self.get() / 2).clamp(MIN_QUEUE, MAX_QUEUE)
    }

    pub(super) fn beyond_shortest(&self, round_trip: Duration) -> Duration {
        round_trip.saturating_sub(self.shortest.unwrap_or_default())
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
    }

    /// Raises the base if half as many bytes in flight have not shortened the round trip, or if there cannot
    /// be fewer, which `is_least` says.
    pub(super) fn judge(
        &mut self,
        unacked: usize,
        is_least: bool,
        round_trip: Duration,
        now: Instant,
    ) {
        let (most, longest) = self.excess.take().unwrap_or_default();
        if round_trip <= self.target() {
            return;
        }
        let is_halved = unacked <= most / 2;
        if is_least || (is_halved && round_trip >= longest * 3 / 4) {
            debug!(?round_trip, unacked, "the window of this conn is not the cause of its delay");
            // An earlier time stays, or two conns that delay each other would raise their bases without end.
            self.raised = Some((round_trip, self.raised.map_or(now, |(_, since)| since)));
        } else if !is_halved {
            self.excess = Some((most.max(unacked), longest.max(round_trip)));
        }
    }
}

/// How long the frames in flight may make another one wait. A long path needs more to stay full.
const MIN_QUEUE: Duration = Duration::from_millis(100);
const MAX_QUEUE: Duration = Duration::from_millis(200);

/// For how many round trips a raised base holds. A full window would hide that the other traffic has ended.
const RAISED_ROUND_TRIPS: u32 = 64;

const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(250);
