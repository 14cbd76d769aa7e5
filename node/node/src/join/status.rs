//! What became of a node's attempts to join.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::SystemTime,
};

use rumormill_endpoint::{Denied, Error, RefusalReason};
use rumormill_gossip::{JoinError, MemberInfo, MemberStatus};
use rumormill_primitives::{LogLimiter, passwords::hide_passwords, sync::Mutex};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{sync::SetOnce, time::Instant};
use tracing::{debug, info, warn};

use super::{is_alone, is_same, reason::Reason};

/// What became of the attempts to join. The join loop writes it, and the node's users read it.
#[derive(Debug, Default)]
pub struct JoinStatus {
    /// Wakes its waiters in an order that a seed repeats, which a `watch` channel would not.
    has_joined: SetOnce<()>,
    is_cut_off: AtomicBool,
    is_revoked: AtomicBool,
    has_had_round: SetOnce<()>,
    /// Only the search sets it, under the lock of its state.
    pub(crate) has_cluster: Arc<SetOnce<()>>,
    attempts: Mutex<Attempts>,
}

/// An attempt of a node to join a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinAttempt {
    /// The address that was tried. The host name of a configured address is resolved, if it could
    /// be.
    pub address: Addr,
    /// When the attempt ended.
    pub at: SystemTime,
    /// The node that was joined there, or the reason why none was.
    pub outcome: Result<NodeId, Box<str>>,
}

impl JoinAttempt {
    #[doc(hidden)]
    pub fn new(address: Addr, at: SystemTime, outcome: Result<NodeId, Box<str>>) -> Self {
        Self { address, at, outcome }
    }
}

#[derive(Debug)]
struct Attempt {
    at: SystemTime,
    outcome: Result<NodeId, Reason>,
    leads_to_itself: bool,
}

#[derive(Debug)]
struct Attempts {
    /// The last attempt at each address.
    by_address: BTreeMap<Addr, Attempt>,
    /// Those of the addresses whose failure is not logged yet.
    unlogged: BTreeSet<Addr>,
    /// Keeps apart what is wrong at each address, and warnings from other lines.
    limiter: LogLimiter<(Addr, String, bool)>,
}

fn have_left(members: &[MemberInfo]) -> bool {
    !members.is_empty() && members.iter().all(|member| member.standing == MemberStatus::Left)
}

impl JoinStatus {
    /// Returns the last attempt at each address, the latest first.
    pub fn last_attempts(&self) -> Vec<JoinAttempt> {
        let report = |(address, Attempt { at, outcome, .. }): (&Addr, &Attempt)| JoinAttempt {
            address: address.clone(),
            at: *at,
            outcome: outcome.as_ref().copied().map_err(|reason| reason.explained(address).into()),
        };
        let mut attempts: Vec<_> = self.attempts.lock().by_address.iter().map(report).collect();
        attempts.sort_by_key(|attempt| std::cmp::Reverse(attempt.at));
        attempts
    }

    /// Describes the latest attempt that has failed, at an address that does not lead to this node.
    pub(super) fn last_failure(&self) -> Option<String> {
        let attempts = self.attempts.lock();
        let others = attempts.by_address.iter().filter(|(_, attempt)| !attempt.leads_to_itself);
        let failures =
            others.filter_map(|(addr, it)| Some((it.at, addr, it.outcome.as_ref().err()?)));
        let (_, addr, reason) = failures.max_by_key(|(at, ..)| *at)?;
        let reason = reason.observed(addr);
        Some(format!("it cannot join {}: {}", addr.redacted(), hide_passwords(&reason)))
    }

    /// Whether the last dial of `address` got no reply from a node.
    pub(super) fn was_unanswered(&self, address: &Addr) -> bool {
        let is_unanswered =
            |last: &Attempt| last.outcome.as_ref().is_err_and(Reason::is_unanswered);
        self.attempts.lock().by_address.get(address).is_some_and(is_unanswered)
    }

    /// Whether the last dial of any address has timed out.
    pub(super) fn has_timeout(&self) -> bool {
        let is_timeout = |last: &Attempt| matches!(last.outcome, Err(Reason::Timeout { .. }));
        self.attempts.lock().by_address.values().any(is_timeout)
    }

    /// Whether the last attempts show that the cluster does not admit this node.
    pub(crate) fn was_refused(&self) -> bool {
        let attempts = self.attempts.lock();
        let reasons = || attempts.by_address.values().filter_map(|it| it.outcome.as_ref().err());
        // Another cluster may have taken one address, while the seed at another is only late.
        reasons().any(Reason::is_denial)
            || (reasons().any(Reason::is_other_cluster) && !reasons().any(Reason::is_unanswered))
    }

    /// Whether the node is alone among `members` against its will: it is refused, or an address does not answer.
    /// A node that only remembers members counts as joined even then.
    pub fn misses_cluster(&self, members: &[MemberInfo]) -> bool {
        let is_left_out = is_alone(members) && !have_left(members);
        self.is_cut_off()
            || (is_left_out && self.attempts.lock().by_address.values().any(Attempt::has_failed))
    }

    /// Whether the last dial of `address` has shown that no member is out of reach there.
    pub(super) fn has_answered(&self, address: &Addr) -> bool {
        let is_answer = |last: &Attempt| {
            !last.has_failed() || last.outcome.as_ref().is_err_and(Reason::is_other_cluster)
        };
        let attempts = self.attempts.lock();
        attempts
            .by_address
            .iter()
            .any(|(dialled, last)| is_same(dialled, address) && is_answer(last))
    }

    /// Whether the node has joined, or has nothing to join.
    pub fn has_joined(&self) -> bool {
        self.has_joined.initialized()
    }

    /// Waits until that is so. Cancel-safe.
    pub async fn wait_until_joined(&self) {
        self.has_joined.wait().await;
    }

    pub(super) fn set_has_joined(&self) {
        // A node joins again after it has been alone, and stays joined meanwhile.
        self.has_joined.set(()).unwrap_or_default();
    }

    /// Waits until the node has tried each address once, including those that it only remembers. Cancel-safe.
    pub async fn first_round(&self) {
        self.has_had_round.wait().await;
    }

    pub(super) fn has_had_round(&self) -> bool {
        self.has_had_round.initialized()
    }

    pub(super) fn end_round(&self) {
        self.has_had_round.set(()).unwrap_or_default();
    }

    /// Whether the cluster refuses this node, which was a member before.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Relaxed)
    }

    /// Notes whether the cluster refuses this node, which was a member before, and logs a change.
    pub(super) fn set_cut_off(&self, is_cut_off: bool) {
        match (self.is_cut_off.swap(is_cut_off, Relaxed), is_cut_off) {
            (false, true) => {
                warn!(
                    "the cluster does not admit this node any more; it is not ready until it does"
                );
            }
            (true, false) => warn!("the cluster admits this node again"),
            _ => (),
        }
    }

    /// Whether a node has replied since the last call that the ticket of this one is revoked, and none was joined
    /// after that.
    pub(crate) fn take_revocation(&self) -> bool {
        self.is_revoked.swap(false, Relaxed)
    }

    pub(super) fn note_revocation(&self, joined: &Result<NodeId, Reason>) {
        match joined {
            Ok(_) => self.is_revoked.store(false, Relaxed),
            Err(Reason::Join(JoinError::Endpoint(Error::Refused { refusal, .. })))
                if refusal.why == RefusalReason::Denied(Denied::Revoked) =>
            {
                self.is_revoked.store(true, Relaxed);
            }
            Err(_) => (),
        }
    }

    /// Notes that a node was joined at `address`.
    pub(super) fn joined(&self, address: &Addr, node: NodeId) {
        info!(addr = %address, %node, "joined");
        self.attempts.lock().record(address, Ok(node));
    }

    /// Notes why no node was joined at `address`. Whether that matters is known once the others were tried.
    pub(super) fn failed(&self, address: &Addr, reason: Reason) {
        let mut attempts = self.attempts.lock();
        attempts.unlogged.insert(address.clone());
        attempts.record(address, Err(reason));
    }

    /// Logs the failures since the last call: once for each reason, and later ever more rarely. Some seed is down
    /// in each update, so they are warnings only if the node has no live member, and not because all have left.
    /// A port that accepts only TCP is always a warning, since the cluster may have split.
    pub(super) fn log_failures(&self, members: &[MemberInfo]) {
        let have_left = have_left(members);
        let is_warning = is_alone(members) && !have_left;
        let Attempts { by_address, unlogged, limiter } = &mut *self.attempts.lock();
        for addr in std::mem::take(unlogged) {
            let Some(Attempt { outcome: Err(reason), .. }) = by_address.get(&addr) else {
                continue;
            };
            let is_warning = is_warning || matches!(reason, Reason::OnlyTcp(_));
            let kind = reason.kind(&addr);
            let reason = reason.observed(&addr) + reason.advice();
            match limiter.admit((addr.clone(), kind, is_warning), Instant::now()) {
                Some(unlogged) if is_warning => warn!(%addr, reason, "cannot join{unlogged}"),
                Some(unlogged) => info!(%addr, reason, "cannot join{unlogged}"),
                None => debug!(%addr, reason, "cannot join"),
            }
        }
    }

    /// Forgets why the name in `address` was not resolved before. Its addresses have attempts of their own.
    pub(super) fn resolved(&self, address: &Addr) {
        self.attempts.lock().by_address.remove(address);
    }

    /// Notes that `address` leads to this node itself, which is no fault.
    pub(super) fn leads_to_itself(&self, address: &Addr, reason: Reason) {
        debug!(addr = %address, "the address leads to this node itself");
        let mut attempts = self.attempts.lock();
        attempts.record(address, Err(reason));
        if let Some(attempt) = attempts.by_address.get_mut(address) {
            attempt.leads_to_itself = true;
        }
    }

    /// Forgets the attempts at addresses that are not configured any more.
    pub(super) fn forget_attempts(&self) {
        self.attempts.lock().by_address.clear();
    }
}

impl Attempt {
    /// Whether a member may be running at the address, and was not joined.
    fn has_failed(&self) -> bool {
        match &self.outcome {
            // The network works, and the member may have left before this node's restart.
            Err(Reason::Join(JoinError::Endpoint(error))) if error.is_no_listener() => false,
            // That node was removed.
            Err(Reason::Join(JoinError::Endpoint(Error::Denied {
                why: Denied::Revoked, ..
            }))) => false,
            Err(_) => !self.leads_to_itself,
            Ok(_) => false,
        }
    }
}

impl Default for Attempts {
    fn default() -> Self {
        Self {
            by_address: BTreeMap::new(),
            unlogged: BTreeSet::new(),
            limiter: LogLimiter::new(MAX_ATTEMPTS),
        }
    }
}

impl Attempts {
    fn record(&mut self, address: &Addr, outcome: Result<NodeId, Reason>) {
        let attempt = Attempt { at: SystemTime::now(), outcome, leads_to_itself: false };
        self.by_address.insert(address.clone(), attempt);
        while self.by_address.len() > MAX_ATTEMPTS {
            let oldest = self.by_address.iter().min_by_key(|(_, attempt)| attempt.at);
            let Some(oldest) = oldest.map(|(address, _)| address.clone()) else { break };
            self.by_address.remove(&oldest);
            self.unlogged.remove(&oldest);
        }
    }
}

/// The addresses whose last attempt is remembered, and the reasons that are told apart.
const MAX_ATTEMPTS: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_attempt_at_each_address_is_kept_within_bounds() {
        let status = JoinStatus::default();
        let addr = |port: usize| -> Addr { format!("tcp://10.0.0.1:{port}").parse().unwrap() };
        for port in 1..=MAX_ATTEMPTS + 10 {
            status.attempts.lock().record(&addr(port), Err(Reason::Join(JoinError::Over)));
        }
        status.attempts.lock().record(&addr(100), Ok(NodeId([7; 32])));
        let attempts = status.attempts.lock();
        assert_eq!(attempts.by_address.len(), MAX_ATTEMPTS);
        assert_eq!(attempts.by_address[&addr(100)].outcome.as_ref().ok(), Some(&NodeId([7; 32])));
        assert!(!attempts.by_address.contains_key(&addr(1)), "the oldest is forgotten");
    }
}
