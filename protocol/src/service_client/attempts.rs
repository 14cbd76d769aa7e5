//! Sends one encoded call to one member after another, until one replies.
//!
//! The retry budget is for retries that add load. Those that replace a member which is gone, or which
//! does not serve the protocol, are free: a crash must not fail calls because many were in flight.

use std::{fmt, future::poll_fn, pin::Pin, task::Poll, time::Duration};

use rumormill_endpoint::{Jitter, Retry};
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};
use tracing::{debug, warn};

use super::{
    Inner, ServiceClient,
    balancer::{Attempt, Outcome},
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
    pub(super) work: Work,
}

/// What an attempt does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    is_idempotent: bool,
    /// Whether its time is the latency of a handler.
    is_timed: bool,
}

/// Why a call wants an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    First,
    /// The member is gone. If no other is left, the call waits for one.
    Gone,
    /// The member does not serve this call.
    Refused,
    /// This member is busy or late, or has failed the call. The attempt is taken from the budget.
    Trouble(NodeId),
}

/// The attempts of one call.
struct Attempts<'a, F> {
    selection: &'a Selection,
    protocol: &'a str,
    deadline: Instant,
    running: Vec<Running<'a, F>>,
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
    attempt: Attempt,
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
    pub(super) const OPEN: Self = Self { is_idempotent: false, is_timed: false };
    /// The request is sent only after the stream is open, so opening it runs no handler.
    #[cfg(feature = "typed")]
    pub(super) const OPEN_FOR_ITEMS: Self = Self { is_idempotent: true, is_timed: false };

    pub(super) fn of_call(is_idempotent: bool) -> Self {
        Self { is_idempotent, is_timed: true }
    }
}

impl Selection {
    /// Makes attempts until one has a reply, or no further one is allowed. Each has to end by `deadline`.
    pub(crate) async fn run<T, E, F>(
        &self,
        protocol: &str,
        deadline: Instant,
        attempt: impl Fn(NodeId) -> F,
    ) -> Result<T, CallError<E>>
    where
        F: Future<Output = Result<T, CallError<E>>>,
    {
        let mut attempts = Attempts {
            selection: self,
            protocol,
            deadline,
            running: Vec::with_capacity(1),
            tried: Vec::new(),
            runs: 0,
            error: None,
            waits: 0,
        };
        let mut cause = Some(Cause::First);
        loop {
            // It counts notifications from here on, so no change is missed after the pick.
            let changed = self.client.0.changed.notified();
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
                Ok(Err(CallError::Other(error))) => attempts.on_error(error),
                Ok(reply) => return reply,
                Err(late) => attempts.on_late(late),
            };
        }
    }
}

impl<'a, T, E, F: Future<Output = Result<T, CallError<E>>>> Attempts<'a, F> {
    /// Starts an attempt, if a member is left and the limits allow it.
    fn begin(&mut self, cause: &mut Cause, attempt: impl Fn(NodeId) -> F) {
        let client: &'a Inner = &self.selection.client.0;
        let now = Instant::now();
        let is_spent =
            self.tried.len() >= MAX_MEMBERS || self.runs + self.running.len() >= MAX_RUNS;
        if *cause != Cause::First && (is_spent || now >= self.deadline) {
            return;
        }
        let order = self.selection.order.as_ref().map(|order| order());
        let mut balancer = client.balancer.lock();
        if matches!(*cause, Cause::Trouble(member) if balancer.is_gone(member)) {
            *cause = Cause::Gone;
        }
        let picked = match &order {
            Some(order) => balancer.pick_in_order(self.protocol, order, &self.tried, now),
            None => balancer.pick(self.protocol, &self.tried, now),
        };
        let Some(to) = picked else { return };
        match cause {
            Cause::First => balancer.budget.earn(),
            Cause::Trouble(_) if !balancer.budget.spend() => return,
            Cause::Gone | Cause::Refused | Cause::Trouble(_) => (),
        }
        let begun = balancer.begin(to, now);
        drop(balancer);
        let future = Box::pin(attempt(to));
        self.running.push(Running {
            client,
            protocol: self.protocol,
            attempt: begun,
            outcome: Outcome::Abandoned,
            future,
        });
    }

    /// Waits until an attempt ends. For an idempotent call, the error is the member that is late.
    ///
    /// A member that has crashed is silent for longer than many calls may take. Its attempt goes on beside
    /// the next one, since it may only be slow.
    async fn next_result(&mut self) -> Result<F::Output, NodeId> {
        let work = self.selection.work;
        let last = self.running.last().map(|running| running.attempt);
        let late = last.filter(|_| work.is_idempotent);
        let ending = poll_fn(|context| {
            for index in 0..self.running.len() {
                if let Poll::Ready(result) = self.running[index].future.as_mut().poll(context) {
                    let mut ended = self.running.remove(index);
                    // A call that had no time left says nothing about its member.
                    if ended.attempt.start < self.deadline {
                        ended.outcome = outcome(&result, work);
                    }
                    return Poll::Ready(result);
                }
            }
            Poll::Pending
        });
        let Some(late) = late else { return Ok(ending.await) };
        let delay = ((self.deadline - late.start) / 4).clamp(MIN_LATE_TIME, MAX_LATE_TIME);
        let delay = delay.max(late.latency.unwrap_or_default() * 2);
        timeout_at(Instant::now() + delay, ending).await.map_err(|_| late.to)
    }

    fn on_late(&mut self, member: NodeId) -> Option<Cause> {
        self.note_tried(member);
        Some(Cause::Trouble(member))
    }

    /// Notes the error of an attempt. Returns why another one is made, unless that is unsafe or useless.
    fn on_error(&mut self, error: Error) -> Option<Cause> {
        debug!(%error, "an attempt of a call has failed");
        let kind = error.kind();
        let member = error.node();
        self.note_tried(member);
        self.runs += usize::from(kind.may_have_run());
        if self.error.as_ref().is_none_or(|last| weight(last.kind()) <= weight(kind)) {
            self.error = Some(error);
        }
        if kind.may_have_run() && !self.selection.work.is_idempotent {
            return None;
        }
        match kind {
            ErrorKind::Lost
            | ErrorKind::NotSent
            | ErrorKind::PeerGone
            | ErrorKind::PeerRestarted
            | ErrorKind::Unreachable => Some(Cause::Gone),
            kind if is_refusal(kind) => Some(Cause::Refused),
            ErrorKind::Busy | ErrorKind::InvalidRequest | ErrorKind::Panicked => {
                Some(Cause::Trouble(member))
            }
            _ => None,
        }
    }

    fn note_tried(&mut self, member: NodeId) {
        if !self.tried.contains(&member) {
            self.tried.push(member);
        }
    }

    /// Waits for other members, or until the tried ones may be tried again. Returns whether to go on.
    async fn wait(&mut self, changed: impl Future<Output = ()>) -> bool {
        if self.runs >= MAX_RUNS || self.selection.client.0.balancer.lock().is_closed {
            return false;
        }
        let delay = BACK_OFF.wait(self.waits + 1, &mut self.selection.client.0.balancer.lock().rng);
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
            let is_closed = client.0.balancer.lock().is_closed;
            let kind = if is_closed { ErrorKind::Closed } else { ErrorKind::NoMember };
            client.0.protocols.0.count_error(kind);
            let failure = if is_closed {
                kind.into()
            } else {
                let service = &client.0.description;
                Failure::new(
                    kind,
                    format_args!("no ready member {service}; check tags and readiness"),
                )
            };
            failure.at(client.local(), self.protocol)
        })
    }
}

impl<F> Drop for Running<'_, F> {
    fn drop(&mut self) {
        let now = Instant::now();
        let ejection =
            self.client.balancer.lock().end(self.protocol, self.attempt, self.outcome, now);
        if let Some(time) = ejection {
            let service = &*self.client.description;
            warn!(member = %self.attempt.to, service, ?time, "a member fails calls, and is left out");
        }
    }
}

impl fmt::Debug for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.0.description.fmt(f)
    }
}

fn outcome<T, E>(result: &Result<T, CallError<E>>, work: Work) -> Outcome {
    match result.as_ref().map_err(CallError::kind) {
        Ok(_) if work.is_timed => Outcome::Replied,
        Ok(_) | Err(None) => Outcome::RepliedUntimed,
        Err(Some(ErrorKind::Busy)) => Outcome::Busy,
        Err(Some(ErrorKind::Closed | ErrorKind::InvalidRequest | ErrorKind::TooLarge)) => {
            Outcome::Abandoned
        }
        Err(Some(kind)) if is_refusal(kind) => Outcome::Refused,
        Err(Some(_)) => Outcome::Failed,
    }
}

fn is_refusal(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::Denied | ErrorKind::UnknownProtocol | ErrorKind::Unsupported)
}

/// How much an error says about a call that has failed at several members.
fn weight(kind: ErrorKind) -> u8 {
    match kind {
        // Other members may serve the protocol, and the last attempt may only have had little time.
        kind if is_refusal(kind) => 0,
        ErrorKind::NotSent => 1,
        kind if !kind.may_have_run() => 2,
        _ => 3,
    }
}

/// The members that a call tries in a row.
const MAX_MEMBERS: usize = 10;
/// How often the handler of an idempotent call may run.
const MAX_RUNS: usize = 4;
const MIN_LATE_TIME: Duration = Duration::from_millis(10);
const MAX_LATE_TIME: Duration = Duration::from_secs(1);
/// How long a call waits before it tries the same members again.
const BACK_OFF: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(100),
    cap: Duration::from_secs(1),
    jitter: Jitter::Half,
};
