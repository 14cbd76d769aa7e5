//! Decides the health of a route from what happens on it. Pure.
//!
//! A handshake passes a path that only half works, so a route is also judged by what it delivers:
//!
//! | event | consequence |
//! |---|---|
//! | a dial fails, or a conn breaks | Other routes are dialled first. |
//! | an ack is overdue | The next dial asks for a new flow, and [probes the path](crate::handshake::path_probe). |
//! | that probe is lost | Other routes are preferred, and dials ask for small packets, until a probe passes. |
//! | conns stall repeatedly while the peer answers | The route is avoided, for longer each time. |

use std::time::Duration;

use rand::Rng;
use rumormill_pool::Retry;
use rumormill_primitives::backoff_delay;
use rumormill_transport_api::{Delivery, PathFault};
use tokio::time::Instant;

use super::{
    failing::Failing,
    long_losses::{LongLosses, MAX_SHORT_LEN},
    stall_warning::StallWarning,
};
use crate::{
    error::{Error, NoPeer, dial::dial_problem},
    link::Stuck,
    peer::status::Rejection,
};

/// What the dials and conns of a route have shown.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteHealth {
    state: State,
    /// How the last dial was rejected, or that an earlier one has found the port closed, and when.
    pub(super) rejection: Option<(Rejection, Instant)>,
    /// Whether any dial has led to the peer.
    has_worked: bool,
    /// The failures since a dial has led to the peer.
    failures: u32,
    down_until: Option<Instant>,
    /// When a conn was last closed because it had stalled.
    bypassed_at: Option<Instant>,
    /// When an ack has become overdue, unless it has come or a dial has tested the route since.
    overdue_at: Option<Instant>,
    stalls: Option<Series>,
    /// The path probes that were lost since one has passed.
    lost_probes: Option<Series>,
    /// Until when traffic does not return to the route.
    avoided_until: Option<Instant>,
    long_losses: LongLosses,
    has_warned_of_mtu: bool,
    pub(crate) stall_warning: StallWarning,
    pub(super) failing: Failing,
}

/// How a route is dialled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DialPlan {
    /// What the transport is asked to avoid.
    pub(crate) fault: Option<PathFault>,
    pub(crate) probe: Probe,
}

/// Whether the path of a new conn has to pass a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Probe {
    #[default]
    None,
    /// Messages wait, and a dial with small packets follows if the probe is late.
    Urgent,
    /// Nothing is gained by giving up early.
    Patient,
}

/// What a new conn has to show, which depends on the alternatives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// It would replace a conn that works, so it has to deliver full packets.
    FullPackets,
    /// It has to deliver large messages, in small packets if necessary.
    Delivery,
    /// There is no other route, so a conn that delivers only small messages is better than none.
    LastResort,
    /// The path cannot be probed.
    Unprobed,
}

/// A stream that has stalled while its peer answered on another conn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stall {
    pub(crate) opened: Instant,
    /// When its last acked frame was sent.
    pub(crate) worked_at: Instant,
    pub(crate) unacked: usize,
}

/// Events of one kind that have followed each other.
#[derive(Clone, Copy, Debug)]
struct Series {
    count: u32,
    first: Instant,
    last: Instant,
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
    /// Even a dial with small packets has lost its path probe.
    Probe,
    /// The dial of another route was faster.
    Race,
    /// The peer did not admit this node.
    Refusal,
    /// A dial was not answered in time.
    Timeout,
}

/// Events.
impl RouteHealth {
    /// Notes that a dial has led to the peer.
    pub(crate) fn on_dialled(&mut self) {
        self.state = State::Working;
        self.rejection = None;
        self.has_worked = true;
        self.failures = 0;
        self.failing.clear();
        self.down_until = None;
    }

    /// Notes a failed dial. It is evidence for an operator only if the peer is `heard` on another route.
    pub(super) fn on_dial_failed(
        &mut self,
        error: &Error,
        heard: Option<Instant>,
        now: Instant,
        rng: &mut impl Rng,
    ) {
        let problem = dial_problem(error);
        if let Some(heard) = heard {
            self.failing.on_failed(&problem, heard, now);
        }
        // Silence does not open a port again: hosts report only some closed ones, and QUIC's dials miss the reports.
        let closed = self.rejection.filter(|(earlier, _)| *earlier == Rejection::NoListener);
        self.rejection = Rejection::of(error).map(|rejection| (rejection, now)).or(closed);
        let failure = match error {
            // The dial has noted that, since the route may still work with small packets.
            _ if error.is(NoPeer::ProbeLost) => return,
            Error::Timeout { .. } => Failure::Timeout,
            _ if error.is_not_admitted() => Failure::Refusal,
            _ => Failure::Dial,
        };
        self.on_failed(failure, problem, now, rng);
    }

    /// Notes a failure and its reason. Other routes are preferred for a while.
    pub(crate) fn on_failed(
        &mut self,
        failure: Failure,
        problem: Box<str>,
        now: Instant,
        rng: &mut impl Rng,
    ) {
        // The route was blocked altogether, so a dial that succeeds will show its repair.
        if matches!(failure, Failure::Dial | Failure::Timeout) && !self.is_avoided(now) {
            self.stalls = None;
        }
        self.state = State::Failed(failure, problem);
        self.failures = self.failures.saturating_add(1);
        self.down_until = Some(now + retry_delay(self.failures, rng));
    }

    /// Notes that a stalled conn is closed before its timeout.
    pub(crate) fn on_bypassed(&mut self, now: Instant) {
        self.bypassed_at = Some(now);
    }

    /// Notes a stream that ends with overdue frames. Returns whether that reveals a loss of long packets.
    pub(crate) fn on_stuck(&mut self, stuck: Stuck, now: Instant) -> bool {
        self.long_losses.is_new_evidence(stuck)
            && self.long_losses.on_lost(stuck.len, Delivery::Stream)
            && self.on_probe_lost(now)
    }

    /// Notes that the peer has answered a dial, but not its path probe. Returns whether that is news.
    pub(crate) fn on_probe_lost(&mut self, now: Instant) -> bool {
        let known = self.small_mtu(now);
        let mut found = known.unwrap_or_else(|| Series::new(now));
        // Both streams to a peer may be dialled at once.
        if known.is_none() || !self.is_avoided(now) {
            self.avoid(MIN_PROBE_INTERVAL, found.count, now);
            found.add(now);
        }
        self.lost_probes = Some(found);
        if known.is_none() {
            self.long_losses.on_probe_lost();
            self.has_warned_of_mtu = false;
        }
        known.is_none()
    }

    /// Whether to warn that a dial which began at this time has lost its probe. A peer that pauses during a
    /// handshake loses one, too, so only a later dial confirms the fault.
    pub(crate) fn confirms_small_mtu(&mut self, began: Instant) -> bool {
        self.lost_probes.is_some_and(|lost| lost.first <= began)
            && !std::mem::replace(&mut self.has_warned_of_mtu, true)
    }

    /// Notes that a dial with this plan has succeeded, though it may have skipped its probe. Returns whether that
    /// shows a repaired MTU.
    pub(crate) fn on_plan_passed(&mut self, plan: DialPlan, has_passed_probe: bool) -> bool {
        if plan.fault.is_some() {
            self.overdue_at = None;
        }
        if !has_passed_probe || plan.has_small_packets() {
            return false;
        }
        self.long_losses = LongLosses::default();
        if self.lost_probes.take().is_none() {
            return false;
        }
        self.avoided_until = None;
        true
    }

    /// Notes that the ack of a stream to the peer is overdue. The peer may only be paused.
    pub(crate) fn on_overdue(&mut self, now: Instant) {
        self.overdue_at.get_or_insert(now);
    }

    /// Notes that an ack has come after all, which was overdue at that time.
    pub(crate) fn on_late_ack(&mut self, overdue_at: Instant) {
        self.overdue_at.take_if(|at| *at == overdue_at);
    }

    /// Notes a stall, which is isolated if no outage explains it. Returns whether to warn of it.
    pub(crate) fn on_stalled(&mut self, stall: Stall, is_isolated: bool, now: Instant) -> bool {
        self.overdue_at = Some(now);
        let known = self.stalls.filter(|_| self.has_stalled(now));
        let mut stalls = known.unwrap_or_else(|| Series::new(now));
        // One outage stops all conns that are open.
        let is_same_outage = stall.opened < stalls.last;
        // Such a path would fail a handshake too, so a dial will show its repair.
        let is_blocked =
            stall.unacked <= MAX_SHORT_LEN && stall.worked_at >= stall.opened + MIN_WORKING_TIME;
        if known.is_none() || !(is_same_outage || is_blocked) {
            // A single stall may be that of one flow, which a NAT has forgotten.
            if let Some(earlier) = stalls.count.checked_sub(1) {
                self.avoid(MIN_AVOIDANCE, earlier, now);
            }
            stalls.add(now);
            self.stalls = Some(stalls);
        }
        self.stall_warning.on_stalled(stall.opened, is_isolated, now)
    }

    /// Notes that traffic returns from a worse route. If it stalls again, that is no sign of a slow link.
    pub(crate) fn on_restored(&mut self) {
        self.bypassed_at = None;
    }

    /// Notes a datagram that was given up. Returns whether that reveals a loss of long packets.
    pub(crate) fn on_datagram_lost(&mut self, len: usize) -> bool {
        self.long_losses.on_lost(len, Delivery::Datagram)
    }

    /// Notes an acked frame. Returns whether long frames were lost until now.
    pub(crate) fn on_delivered(&mut self, len: usize) -> bool {
        self.long_losses.on_acked(len)
    }

    /// Notes a frame that was acked over another route. Single losses would otherwise add up over days.
    pub(super) fn on_delivered_elsewhere(&mut self, len: usize) {
        if !self.long_losses.are_systematic() {
            self.long_losses.on_acked(len);
        }
    }

    /// Notes that the peer is back. It was away when the route failed.
    pub(super) fn on_peer_returned(&mut self) {
        self.failing.clear();
        self.overdue_at = None;
        if matches!(
            self.state,
            State::Failed(Failure::Conn | Failure::Dial | Failure::Race | Failure::Timeout, _)
        ) {
            self.state = State::Untested;
        }
    }

    pub(super) fn reset_backoff(&mut self) {
        self.down_until = None;
    }

    fn avoid(&mut self, least: Duration, earlier: u32, now: Instant) {
        let until = now + backoff_delay(least, MAX_AVOIDANCE, earlier);
        self.avoided_until = self.avoided_until.max(Some(until));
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

    pub(crate) fn has_timed_out(&self) -> bool {
        matches!(self.state, State::Failed(Failure::Timeout, _))
    }

    /// Whether its last dial has not failed.
    pub(super) fn may_accept(&self) -> bool {
        matches!(self.state, State::Untested | State::Working | State::Failed(Failure::Conn, _))
    }

    /// Returns why the route does not lead to the peer; `None` if it does, or was not tried.
    pub(super) fn problem(&self) -> Option<&str> {
        match &self.state {
            State::Failed(_, problem) => Some(problem),
            State::Untested | State::Working => None,
        }
    }

    /// Returns why the route has carried nothing for a while, although the peer runs.
    pub(crate) fn lasting_fault(&self, now: Instant) -> Option<&str> {
        // No dial fails while a route is avoided.
        let keeps_stalling = self.is_avoided(now) && self.stall_warning.has_warned();
        self.failing
            .lasting(now)
            .or_else(|| keeps_stalling.then_some("its connections keep stalling"))
    }

    /// Whether the back-off after its last failure is over.
    pub(super) fn is_up(&self, now: Instant) -> bool {
        self.down_until.is_none_or(|until| until <= now)
    }

    /// Returns the key by which routes are ordered for a dial.
    pub(super) fn rank(&self, now: Instant) -> impl Ord + use<> {
        (self.failures > 0, self.is_avoided(now) || self.small_mtu(now).is_some())
    }

    /// Returns how to dial the route.
    pub(crate) fn plan(&self, need: Need, now: Instant) -> DialPlan {
        if self.small_mtu(now).is_some() && need != Need::FullPackets {
            let probe = if need == Need::Delivery { Probe::Patient } else { Probe::None };
            return DialPlan { fault: Some(PathFault::DropsLargePackets), probe };
        }
        let is_doubted = self.overdue_at.is_some() || self.lost_probes.is_some();
        let probe = match need {
            Need::FullPackets if is_doubted => Probe::Patient,
            Need::Delivery | Need::LastResort if is_doubted => Probe::Urgent,
            _ => Probe::None,
        };
        // The flow of an idle conn can die without an overdue ack.
        let has_failed = self.has_worked && !self.may_accept();
        let fault = (self.overdue_at.is_some() || has_failed).then_some(PathFault::Stalled);
        DialPlan { fault, probe }
    }

    /// Whether traffic should stay on a worse route, even if a dial of this one would succeed.
    pub(crate) fn is_avoided(&self, now: Instant) -> bool {
        self.avoided_until > Some(now)
    }

    /// Whether no dial makes it deliver large messages.
    pub(crate) fn is_unfit(&self) -> bool {
        matches!(self.state, State::Failed(Failure::Probe, _))
    }

    /// Whether one of its conns has stalled lately, while the peer answered.
    pub(crate) fn has_stalled(&self, now: Instant) -> bool {
        self.stalls.is_some_and(|stalls| now - stalls.last < STALL_TIMEOUT)
    }

    /// Whether a conn that was opened at this time has packets which have since proved too large.
    pub(crate) fn explains_stall(&self, opened: Instant) -> bool {
        self.lost_probes.is_some_and(|lost| opened < lost.first)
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
    pub(crate) fn loses_long_frames(&self, now: Instant) -> bool {
        // Only the side that has dialled the current conn repeats its probes.
        self.long_losses.are_systematic()
            && self.lost_probes.is_none_or(|lost| now - lost.last < STALL_TIMEOUT)
    }

    /// Returns the evidence that the path drops large packets, unless it is too old.
    fn small_mtu(&self, now: Instant) -> Option<Series> {
        self.lost_probes.filter(|lost| now - lost.last < SMALL_MTU_TIMEOUT)
    }
}

impl DialPlan {
    pub(crate) fn has_small_packets(self) -> bool {
        self.fault == Some(PathFault::DropsLargePackets)
    }
}

impl Series {
    fn new(now: Instant) -> Self {
        Self { count: 0, first: now, last: now }
    }

    fn add(&mut self, now: Instant) {
        self.count = self.count.saturating_add(1);
        self.last = now;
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
/// How long a route is avoided after its first lost probe. Another probe delays no message.
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The same after its second stall. Only traffic can test it then, and may stall again.
const MIN_AVOIDANCE: Duration = Duration::from_secs(60);
/// Both times double up to this one.
const MAX_AVOIDANCE: Duration = Duration::from_secs(120);
/// How long a stall or a lost probe counts as recent. It has to outlast the avoidance.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(180);
/// A conn that stalls sooner has passed little more than its handshake.
const MIN_WORKING_TIME: Duration = Duration::from_secs(1);
/// How long dials ask for small packets without new evidence. That outlasts the renewal of a session key.
const SMALL_MTU_TIMEOUT: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests;
