//! Decides the health of a route from what happens on it. Pure.

use std::time::Duration;

use rand::Rng;
use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use super::long_losses::{LongLosses, Stuck};
use crate::dial::retry::Retry;

/// What the dials and conns of a route have shown.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteHealth {
    state: State,
    /// Whether any dial has led to the peer.
    has_worked: bool,
    /// The failures since a dial has led to the peer.
    failures: u32,
    down_until: Option<Instant>,
    /// When a conn was last closed because it had stalled.
    bypassed_at: Option<Instant>,
    long_losses: LongLosses,
}

#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    Untested,
    /// The last dial has led to the peer, and no conn has broken since.
    Working,
    Failed(Failure, Box<str>),
}

/// How a route has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A conn has broken.
    Conn,
    /// A dial has not led to the peer.
    Dial,
    /// The peer did not admit this node.
    Refusal,
}

/// Events.
impl RouteHealth {
    /// Notes that a dial has led to the peer.
    pub(crate) fn on_dialled(&mut self) {
        self.state = State::Working;
        self.has_worked = true;
        self.failures = 0;
        self.down_until = None;
    }

    /// Notes a failure and its reason. Other routes are preferred for a while.
    pub(crate) fn on_failed(
        &mut self,
        failure: Failure,
        problem: Box<str>,
        now: Instant,
        rng: &mut impl Rng,
    ) {
        self.state = State::Failed(failure, problem);
        self.failures = self.failures.saturating_add(1);
        self.down_until = Some(now + retry_delay(self.failures, rng));
    }

    /// Notes that a stalled conn is closed before its timeout.
    pub(crate) fn on_bypassed(&mut self, now: Instant) {
        self.bypassed_at = Some(now);
    }

    /// Notes a stream that ends with overdue frames. Returns whether that reveals a loss of long packets.
    pub(crate) fn on_stuck(&mut self, stuck: Stuck) -> bool {
        self.long_losses.is_new_evidence(stuck)
            && self.long_losses.on_lost(stuck.len, Delivery::Stream)
    }

    /// Notes a datagram that was given up. Returns whether that reveals a loss of long packets.
    pub(crate) fn on_datagram_lost(&mut self, len: usize) -> bool {
        self.long_losses.on_lost(len, Delivery::Datagram)
    }

    /// Notes an acked frame. Returns whether long frames were lost until now.
    pub(crate) fn on_delivered(&mut self, len: usize) -> bool {
        self.long_losses.on_acked(len)
    }

    /// Notes a frame that was acked on another route. Single losses would otherwise add up over days.
    pub(super) fn on_delivered_elsewhere(&mut self, len: usize) {
        if !self.long_losses.are_systematic() {
            self.long_losses.on_acked(len);
        }
    }

    /// Notes that the peer is back. It was away when the route failed.
    pub(super) fn on_peer_returned(&mut self) {
        if matches!(self.state, State::Failed(Failure::Conn | Failure::Dial, _)) {
            self.state = State::Untested;
        }
    }

    pub(super) fn reset_backoff(&mut self) {
        self.down_until = None;
    }
}

/// Decisions.
impl RouteHealth {
    pub(super) fn is_working(&self) -> bool {
        matches!(self.state, State::Working)
    }

    pub(super) fn has_worked(&self) -> bool {
        self.has_worked
    }

    pub(super) fn is_refused(&self) -> bool {
        matches!(self.state, State::Failed(Failure::Refusal, _))
    }

    /// Returns why the route does not lead to the peer; `None` if it does, or was not tried.
    pub(super) fn problem(&self) -> Option<&str> {
        match &self.state {
            State::Failed(_, problem) => Some(problem),
            State::Untested | State::Working => None,
        }
    }

    /// Whether the back-off after its last failure is over.
    pub(super) fn is_up(&self, now: Instant) -> bool {
        self.down_until.is_none_or(|until| until <= now)
    }

    /// Returns the key by which routes are ordered for a dial.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        self.failures > 0
    }

    /// Whether a stalled conn was closed within this time.
    pub(crate) fn was_bypassed_within(&self, time: Duration, now: Instant) -> bool {
        self.bypassed_at.is_some_and(|at| now - at < time)
    }

    /// Whether an ack could change its health.
    pub(crate) fn awaits_long_ack(&self) -> bool {
        !self.long_losses.is_empty()
    }

    /// Whether long frames are lost again and again, while short ones arrive.
    pub(crate) fn loses_long_frames(&self) -> bool {
        self.long_losses.are_systematic()
    }
}

/// Returns the delay before the `attempt`th search for a better route. A route that has worked
/// before is found soon after it is restored; others may never work, and are tried less and less.
pub(crate) fn search_delay(attempt: u32, has_worked: bool, rng: &mut impl Rng) -> Duration {
    let slower = attempt.saturating_sub(MAX_QUICK_SEARCHES).min(4);
    retry_delay(attempt, rng) * if has_worked { 1 } else { 1 << slower }
}

/// Returns the delay before a route is tried again that has failed so many times.
fn retry_delay(attempt: u32, rng: &mut impl Rng) -> Duration {
    let retry = Retry { base: MIN_RETRY_DELAY, cap: MAX_RETRY_DELAY, ..Retry::default() };
    retry.wait(attempt.max(1), rng)
}

const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Together with the timeout of an unanswered dial, a restored route is found within 5 s.
pub(super) const MAX_RETRY_DELAY: Duration = Duration::from_millis(2400);
/// The number of searches before the delay grows, up to 38 s.
const MAX_QUICK_SEARCHES: u32 = 12;

#[cfg(test)]
mod tests;
