//! Sends one encoded call to one member after another, until one replies.
//!
//! The retry budget is for retries that add load. Those that replace a member which is gone, or which
//! cannot serve the call, are free: a crash must not fail calls because many were in flight.

use std::{fmt, future::poll_fn, pin::Pin, task::Poll, time::Duration};

use rumormill_endpoint::{Jitter, Retry};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{NodeId, excerpt};
use tokio::time::{Instant, timeout_at};
use tracing::{debug, warn};

use super::{
    Inner, ServiceClient,
    balancer::{Attempt, Balancer, Preference},
    health::{LeftOut, Rank},
    hedging::Hedging,
    outcome::Outcome,
    zones::Queueing,
};
use crate::error::{CallError, Error, ErrorKind, Failure};

/// Where a call or a stream goes.
#[derive(Debug)]
pub(crate) enum Destination {
    Node(NodeId),
    Service(Selection),
}

/// How the member of a service is selected.
pub(crate) struct Selection {
    pub(super) client: ServiceClient,
    /// Returns the members to try, the best first. Without it, all members are balanced.
    pub(super) order: Option<Box<dyn Fn() -> Vec<NodeId> + Send + Sync>>,
    pub(crate) work: Work,
    /// The errors of the members that have opened the stream of this call, and were unavailable then.
    pub(super) declined: Vec<Error>,
}

/// What an attempt does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    pub(crate) is_idempotent: bool,
    is_open: bool,
    pub(crate) hedging: Hedging,
}

/// Why a call wants an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    First,
    /// The member is gone. If no other is left, the call waits for one.
    Gone,
    /// This member is late, and its attempt goes on. The next one is taken from the budget.
    Late(NodeId),
    /// The member does not serve this call, or has no free handler for a call of its zone.
    Refused,
    /// This member is busy, or has failed the call. The attempt is taken from the budget.
    Trouble(NodeId),
    /// The attempt is free if a healthy member is left. Otherwise all members may share the cause.
    Unavailable,
}

/// The attempts of one call.
struct Attempts<'a, F> {
    selection: &'a Selection,
    protocol: &'a str,
    balancer: &'a Mutex<Balancer>,
    deadline: Instant,
    running: Vec<Running<'a, F>>,
    preference: Preference,
    has_begun: bool,
    has_panicked: bool,
    /// The members whose attempts have failed or are late, since the call last had to wait.
    tried: Vec<NodeId>,
    /// The failed attempts that may have run.
    runs: usize,
    /// The last of the errors that have the highest [`weight`].
    error: Option<Error>,
    /// How often the call has waited in vain for other members.
    waits: u32,
}

/// An attempt in flight. Dropping it reports its outcome.
struct Running<'a, F> {
    client: &'a Inner,
    protocol: &'a str,
    balancer: &'a Mutex<Balancer>,
    attempt: Attempt,
    queueing: Queueing,
    outcome: Outcome,
    future: Pin<Box<F>>,
}

impl Destination {
    /// The node, unless a service is still to select one.
    #[cfg(feature = "typed")]
    pub(crate) fn node(&self) -> Option<NodeId> {
        match self {
            Self::Node(node) => Some(*node),
            Self::Service(_) => None,
        }
    }
}

impl Work {
    pub(super) const OPEN: Self = Self { is_open: true, ..Self::of_call(false) };
    /// The request is sent only after the stream is open, so opening it runs no handler.
    #[cfg(feature = "typed")]
    pub(super) const OPEN_FOR_ITEMS: Self = Self { is_idempotent: true, ..Self::OPEN };

    pub(super) const fn of_call(is_idempotent: bool) -> Self {
        Self { is_idempotent, is_open: false, hedging: Hedging::Auto }
    }
}

impl Selection {
    /// Leaves out a member that has turned out to be unavailable. The next [`run`](Self::run) continues the call.
    #[cfg(feature = "typed")]
    pub(crate) fn on_declined(&mut self, error: Error) {
        let client = &self.client.0;
        let balancer = client.members.lock().balancer(error.protocol());
        let now = Instant::now();
        let attempt = balancer.lock().begin(error.node(), now);
        if balancer.lock().end(attempt, Outcome::Unavailable, now).is_some() {
            client.protocols.0.called.update(error.protocol(), |stats| stats.left_out += 1);
        }
        self.declined.push(error);
    }

    fn check_exclusion(&self, protocol: &str) -> Result<(), Error> {
        let dispatcher = &self.client.0.protocols.0;
        let Some(reason) = dispatcher.exclusion.read().clone() else { return Ok(()) };
        dispatcher.count_error(ErrorKind::NoMember);
        Err(Failure::new(ErrorKind::NoMember, reason).at(self.client.local(), protocol))
    }

    /// Makes attempts until one has a reply, or no further one is allowed. Each has to end by `deadline`.
    pub(crate) async fn run<T, E, F>(
        &self,
        protocol: &str,
        deadline: Instant,
        attempt: impl Fn(NodeId, Queueing) -> F,
    ) -> Result<T, CallError<E>>
    where
        F: Future<Output = Result<T, CallError<E>>>,
    {
        let balancer = self.client.0.members.lock().balancer(protocol);
        let mut attempts = Attempts {
            selection: self,
            protocol,
            balancer: &balancer,
            deadline,
            running: Vec::with_capacity(1),
            preference: Preference::OwnZone,
            has_begun: !self.declined.is_empty(),
            has_panicked: false,
            tried: Vec::new(),
            runs: 0,
            error: None,
            waits: 0,
        };
        let mut cause = Some(Cause::First);
        for error in &self.declined {
            cause = attempts.on_error(error.clone(), Outcome::Unavailable);
        }
        loop {
            // It counts notifications from here on, so no change is missed after the pick.
            let changed = self.client.0.changed.notified();
            if cause.is_some()
                && attempts.running.is_empty()
                && let Err(excluded) = self.check_exclusion(protocol)
            {
                // The caller has to learn if an earlier attempt may have run.
                return Err(attempts.error.filter(Error::may_have_run).unwrap_or(excluded).into());
            }
            if let Some(cause) = &mut cause {
                attempts.begin(cause, &attempt);
            }
            if attempts.running.is_empty() {
                if matches!(cause, Some(Cause::First | Cause::Gone)) && attempts.wait(changed).await
                {
                    continue;
                }
                return Err(attempts.into_error().into());
            }
            cause = match attempts.next_result().await {
                Ok((Err(CallError::Other(error)), outcome)) => attempts.on_error(error, outcome),
                Ok((reply, _)) => return reply,
                Err(late) => attempts.on_late(late),
            };
        }
    }
}

impl<'a, T, E, F: Future<Output = Result<T, CallError<E>>>> Attempts<'a, F> {
    /// Starts an attempt, if a member is left and the limits allow it.
    fn begin(&mut self, cause: &mut Cause, attempt: impl Fn(NodeId, Queueing) -> F) {
        let now = Instant::now();
        let tried = self.tried.len().max(self.selection.declined.len());
        let is_spent = tried >= MAX_MEMBERS || self.runs + self.running.len() >= MAX_RUNS;
        if *cause != Cause::First && (is_spent || now >= self.deadline) {
            return;
        }
        let order = self.selection.order.as_ref().map(|order| order());
        let mut balancer = self.balancer.lock();
        let is_hedge = matches!(cause, Cause::Late(_));
        if matches!(*cause, Cause::Late(member) | Cause::Trouble(member) if balancer.is_gone(member))
        {
            *cause = Cause::Gone;
        }
        let picked = match &order {
            Some(order) => balancer.pick_in_order(order, &self.tried, now),
            None => balancer.pick(self.preference, &self.tried, now),
        };
        let Some(pick) = picked else { return };
        let is_free = match cause {
            Cause::First | Cause::Gone | Cause::Refused => true,
            Cause::Late(_) | Cause::Trouble(_) => false,
            Cause::Unavailable => pick.rank == Rank::Healthy,
        };
        if !self.has_begun {
            balancer.budget.earn();
        } else if !is_free && !balancer.budget.spend() {
            return debug!(protocol = self.protocol, ?cause, "the retry budget is spent");
        }
        let begun = balancer.begin(pick.to, now);
        drop(balancer);

        let client: &'a Inner = &self.selection.client.0;
        if std::mem::replace(&mut self.has_begun, true) {
            debug!(protocol = self.protocol, ?cause, to = %pick.to, "a call gets another attempt");
            client.protocols.0.called.update(self.protocol, |stats| {
                *(if is_hedge { &mut stats.hedges } else { &mut stats.retries }) += 1;
            });
        }
        self.running.push(Running {
            client,
            protocol: self.protocol,
            balancer: self.balancer,
            attempt: begun,
            queueing: pick.queueing,
            outcome: Outcome::Abandoned,
            future: Box::pin(attempt(pick.to, pick.queueing)),
        });
    }

    /// Waits until an attempt ends. For a call that is hedged, the error is the member that is late.
    ///
    /// A member that has crashed is silent for longer than many calls may take. Its attempt goes on beside
    /// the next one, since it may only be slow.
    async fn next_result(&mut self) -> Result<(F::Output, Outcome), NodeId> {
        let Work { is_idempotent, is_open, hedging } = self.selection.work;
        let last = self.running.last().expect("invariant: an attempt runs").attempt;
        // If a hedge is late, too, the call itself is likely to be slow.
        let factor = 1 << (self.running.len() - 1);
        let mut ending = poll_fn(|context| {
            for index in 0..self.running.len() {
                if let Poll::Ready(result) = self.running[index].future.as_mut().poll(context) {
                    let mut ended = self.running.remove(index);
                    ended.outcome = match Outcome::of(&result, ended.queueing) {
                        Outcome::Replied if is_open => Outcome::Opened,
                        outcome => outcome,
                    };
                    return Poll::Ready((result, ended.outcome));
                }
            }
            Poll::Pending
        });
        let timeout = self.deadline.saturating_duration_since(last.start);
        let Some(min_delay) = hedging.min_delay(timeout).filter(|_| is_idempotent) else {
            return Ok(ending.await);
        };
        let mut until = last.start + min_delay * factor;
        // A hedge that could not begin is tried again later.
        if self.tried.contains(&last.to) {
            until = until.max(Instant::now() + min_delay.max(MIN_HEDGE_INTERVAL));
        }
        loop {
            if let Ok(ended) = timeout_at(until, &mut ending).await {
                return Ok(ended);
            }
            // Other calls may have shown meanwhile how long this one takes.
            let now = Instant::now();
            let balancer = self.balancer.lock();
            let due = last.start + balancer.latencies.hedge_delay(timeout) * factor;
            if hedging != Hedging::Auto || due <= now || balancer.is_suspected(last.to) {
                return Err(last.to);
            }
            until = due.min(now + min_delay);
        }
    }

    fn on_late(&mut self, member: NodeId) -> Option<Cause> {
        self.note_tried(member);
        Some(Cause::Late(member))
    }

    /// Notes the error of an attempt. Returns why another one is made, unless that is unsafe or useless.
    fn on_error(&mut self, error: Error, outcome: Outcome) -> Option<Cause> {
        debug!(%error, "an attempt of a call has failed");
        let kind = error.kind();
        let member = error.node();
        let is_leaving = error.is_leaving();
        self.runs += usize::from(kind.may_have_run());
        if self.error.as_ref().is_none_or(|last| weight(last.kind()) <= weight(kind)) {
            self.error = Some(error);
        }
        // The member is not noted as tried, since its queue may still be the shortest.
        if outcome == Outcome::Full {
            self.preference = Preference::None;
            return Some(Cause::Refused);
        }
        self.note_tried(member);
        if kind.may_have_run() && !self.selection.work.is_idempotent {
            return None;
        }
        match kind {
            ErrorKind::Busy if is_leaving => Some(Cause::Gone),
            ErrorKind::Lost
            | ErrorKind::NotSent
            | ErrorKind::PeerGone
            | ErrorKind::PeerRestarted
            | ErrorKind::Unreachable => Some(Cause::Gone),
            // The worker of an owner may have crashed, and no other member may be able to take the call yet. The second
            // time, the call itself is the likely cause.
            ErrorKind::Panicked if self.selection.order.is_some() && !self.has_panicked => {
                self.has_panicked = true;
                Some(Cause::Gone)
            }
            ErrorKind::Busy | ErrorKind::Panicked => Some(Cause::Trouble(member)),
            // Another member may have a newer version, a higher limit, or a stream.
            ErrorKind::InvalidRequest | ErrorKind::TooLarge => Some(Cause::Refused),
            ErrorKind::Unavailable => Some(Cause::Unavailable),
            _ => (outcome == Outcome::Refused).then_some(Cause::Refused),
        }
    }

    fn note_tried(&mut self, member: NodeId) {
        if !self.tried.contains(&member) {
            self.tried.push(member);
        }
    }

    /// Waits for other members, or until the tried ones may be tried again. Returns whether to go on.
    async fn wait(&mut self, changed: impl Future<Output = ()>) -> bool {
        if self.runs >= MAX_RUNS || self.selection.client.0.members.lock().is_closed {
            return false;
        }
        let delay = BACK_OFF.wait(self.waits + 1, &mut self.selection.client.0.members.lock().rng);
        let until = self.deadline.min(Instant::now() + delay);
        // Boxed, since the future of each call is moved, and few of them wait here.
        if Box::pin(timeout_at(until, changed)).await.is_err() {
            self.waits += 1;
        }
        self.tried.clear();
        Instant::now() < self.deadline
    }

    fn into_error(self) -> Error {
        let client = &self.selection.client;
        self.error.unwrap_or_else(|| {
            let is_closed = client.0.members.lock().is_closed;
            let kind = if is_closed { ErrorKind::Closed } else { ErrorKind::NoMember };
            client.0.protocols.0.count_error(kind);
            let failure = if is_closed {
                kind.into()
            } else if let Some(reason) = client.0.protocols.internals().why_not_joined() {
                Failure::new(kind, reason)
            } else {
                let service = &client.0.description;
                let shortage = client.0.members.lock().shortage.clone();
                let cause = shortage.as_deref().unwrap_or("check tags and readiness");
                Failure::new(kind, format_args!("no ready member {service}; {cause}"))
            };
            failure.at(client.local(), self.protocol)
        })
    }
}

impl<F> Drop for Running<'_, F> {
    fn drop(&mut self) {
        let left_out = self.balancer.lock().end(self.attempt, self.outcome, Instant::now());
        let Some(LeftOut { time, is_new_failure }) = left_out else { return };
        self.client.protocols.0.called.update(self.protocol, |stats| stats.left_out += 1);
        let member = self.attempt.to;
        let service = &*self.client.description;
        let protocol = excerpt(self.protocol);
        let reason = self.outcome;
        if is_new_failure {
            warn!(%member, service, %protocol, ?reason, ?time, "a member fails calls, and is left out");
        } else {
            debug!(%member, service, %protocol, ?reason, ?time, "a member is left out");
        }
    }
}

impl fmt::Debug for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.0.description.fmt(f)
    }
}

/// How much an error says about a call that has failed at several members.
fn weight(kind: ErrorKind) -> u8 {
    match kind {
        // Other members may serve the protocol, and the last attempt may only have had little time.
        kind if Outcome::of_error(kind) == Outcome::Refused => 0,
        ErrorKind::NotSent => 1,
        kind if !kind.may_have_run() => 2,
        _ => 3,
    }
}

/// The members that a call tries in a row.
const MAX_MEMBERS: usize = 10;
/// How often the handler of an idempotent call may run.
const MAX_RUNS: usize = 4;
/// How often a late call looks for a member and for budget, at most.
const MIN_HEDGE_INTERVAL: Duration = Duration::from_millis(10);
/// How long a call waits before it tries the same members again.
const BACK_OFF: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(100),
    cap: Duration::from_secs(1),
    jitter: Jitter::Half,
};
