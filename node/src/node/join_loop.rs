//! Keeps a node joined: it joins, joins again whenever no live member is left, and looks for other
//! parts of the cluster at the addresses to join.
//!
//! It tries all addresses, not only until one replies, so parts of a cluster that started
//! separately merge. It ignores the node's own addresses, so the first of many nodes behind one DNS
//! name is ready although no other replies.

mod dial_order;
mod lookups;
mod round;

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use rumormill_endpoint::{Denied, Endpoint, Jitter, Retry};
use rumormill_gossip::{Gossip, JoinError, MemberInfo, MemberStatus};
use rumormill_transport_api::{Addr, NodeId, with_causes};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout_at},
};
use tracing::debug;

pub(super) use self::lookups::Lookups;
use super::{
    join_status::JoinStatus,
    own_addresses::{OwnAddressReader, OwnAddresses},
};

/// The task that keeps a node joined.
pub(super) struct JoinLoop {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) gossip: Arc<Gossip>,
    pub(super) lookups: Lookups,
    /// The addresses of this node, which are not joined.
    pub(super) own_addrs: OwnAddressReader,
    pub(super) join_addrs: watch::Receiver<Vec<Addr>>,
    /// Set to true once a member was joined, or there is none to join.
    pub(super) ready_sender: watch::Sender<bool>,
    pub(super) status: Arc<JoinStatus>,
    /// The node that was reached last at each address.
    pub(super) last_reached: BTreeMap<Addr, NodeId>,
    pub(super) rng: StdRng,
}

/// What came of a round of joining.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinOutcome {
    /// A member is joined, or no address is configured.
    Joined,
    /// Every address is this node's own: it is the first member.
    OnlyOwnAddrs,
    /// No member was reached.
    NoMember,
    /// No member was joined, and at least one does not admit this node.
    Refused,
}

impl JoinLoop {
    /// Joins now, and again whenever no live member is left. Ends when membership ends.
    pub(super) async fn run(mut self) {
        let mut attempt = 0_u32;
        while !self.gossip.is_over() {
            if self.join_addrs.has_changed().unwrap_or(false) {
                self.status.forget_attempts();
            }
            let addrs = self.join_addrs.borrow_and_update().clone();
            let is_done = addrs.is_empty() || !is_alone(&self.gossip.members());
            self.lookups.clear();
            let mut join_addrs = self.join_addrs.clone();
            let outcome = if is_done {
                JoinOutcome::Joined
            } else {
                tokio::select! {
                    biased;
                    Ok(()) = join_addrs.changed() => continue,
                    outcome = self.join_round(&addrs) => outcome,
                }
            };
            match outcome {
                JoinOutcome::Joined | JoinOutcome::OnlyOwnAddrs => self.set_joined(),
                // It was a member before.
                JoinOutcome::Refused if *self.ready_sender.borrow() => {
                    self.status.set_cut_off(true);
                }
                JoinOutcome::Refused | JoinOutcome::NoMember => (),
            }
            match outcome {
                JoinOutcome::Joined => {
                    attempt = 0;
                    self.wait_until_alone(&addrs).await;
                }
                JoinOutcome::OnlyOwnAddrs | JoinOutcome::NoMember | JoinOutcome::Refused => {
                    attempt = attempt.saturating_add(1);
                    let wait = RETRY.wait(attempt, &mut self.rng);
                    debug!(?wait, ?outcome, "no member was joined; trying again");
                    self.wait_to_retry(wait).await;
                }
            }
        }
    }

    fn set_joined(&self) {
        self.status.set_cut_off(false);
        self.ready_sender.send_replace(true);
    }

    /// Notes what came of an attempt to join at a single address.
    fn record(&mut self, addr: &Addr, joined: Result<NodeId, JoinError>) -> JoinOutcome {
        let outcome = outcome_of(&joined);
        match joined {
            Ok(node) => {
                self.status.joined(addr, node);
                self.last_reached.insert(addr.clone(), node);
                // Now, since addresses that do not answer may take long.
                self.set_joined();
            }
            // Behind a name or a translated address, and not tried again while it is so.
            Err(error) if outcome == JoinOutcome::OnlyOwnAddrs => {
                self.status.leads_to_itself(addr, &error.to_string());
                self.last_reached.insert(addr.clone(), self.endpoint.node());
            }
            Err(error) => self.status.failed(addr, &with_causes(&error)),
        }
        outcome
    }

    /// Now and then dials one of the addresses to join, unless the node that was reached there is a live
    /// member. So a restarted node that has no address to join itself is found, and a new one
    /// behind the same name. Returns only if the runtime ends.
    async fn look_for_others(&mut self, addrs: &[Addr]) {
        let mut ticks = interval(LOOK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut found = BTreeMap::new();
        loop {
            ticks.tick().await;
            let members = self.gossip.members();
            let live = members.iter().filter(|member| member.standing.is_live()).count() + 1;
            if !self.rng.random_bool((LOOKERS / live as f64).min(1.0)) {
                continue;
            }
            // A name may resolve to another node now.
            self.refresh(addrs, &mut found).await;
            let mut candidates: Vec<Addr> = found.values().flatten().cloned().collect();
            self.last_reached.retain(|addr, _| candidates.contains(addr));
            let own_addresses = self.own_addrs.read();
            candidates.retain(|addr| self.may_lead_elsewhere(addr, &members, &own_addresses));
            let addr = candidates.choose(&mut self.rng).cloned();
            if let Some(addr) = addr {
                let joined = self.gossip.join(&addr).await;
                self.record(&addr, joined);
            }
        }
    }

    /// Updates what each address stands for. A name keeps its last result while its look-up is slow or
    /// fails.
    async fn refresh(&mut self, addrs: &[Addr], found: &mut BTreeMap<Addr, Vec<Addr>>) {
        for addr in addrs.iter().filter(|addr| !self.lookups.start(addr)) {
            found.insert(addr.clone(), vec![addr.clone()]);
        }
        let deadline = Instant::now() + REFRESH_TIMEOUT;
        while !self.lookups.is_idle()
            && let Ok((addr, addrs)) = timeout_at(deadline, self.lookups.next()).await
        {
            found.extend(addrs.map(|addrs| (addr, addrs)));
        }
    }

    /// Whether `addr` may lead to a node that is no live member.
    fn may_lead_elsewhere(
        &self,
        addr: &Addr,
        members: &[MemberInfo],
        own_addresses: &OwnAddresses,
    ) -> bool {
        let is_live = |node: &NodeId| {
            *node == self.endpoint.node()
                || members.iter().any(|member| member.node == *node && member.standing.is_live())
        };
        let is_known =
            self.last_reached.get(addr).is_some_and(is_live) || is_advertised(addr, members);
        !is_known && !own_addresses.contains(addr)
    }

    /// Waits until no live member is left, unless there is no address to join, or until the
    /// addresses change. Meanwhile looks for other parts of the cluster.
    async fn wait_until_alone(&mut self, addrs: &[Addr]) {
        let (gossip, mut join_addrs) = (self.gossip.clone(), self.join_addrs.clone());
        let (endpoint, status) = (self.endpoint.clone(), self.status.clone());
        tokio::select! {
            biased;
            () = watch_admission(&endpoint, &gossip, &status) => (),
            _ = gossip.wait_for(|members| !addrs.is_empty() && is_alone(members)) => (),
            changed = join_addrs.changed() => if changed.is_err() { pending().await },
            () = self.look_for_others(addrs), if !addrs.is_empty() => (),
        }
    }

    /// Waits for `wait`, but no longer than until a member is live or the addresses change.
    async fn wait_to_retry(&mut self, wait: Duration) {
        tokio::select! {
            biased;
            () = sleep_until(Instant::now() + wait) => (),
            _ = self.gossip.wait_for(|members| !is_alone(members)) => (),
            changed = self.join_addrs.changed() => if changed.is_err() { pending().await },
        }
    }
}

/// Notes when no member admits this node any more, or one does again. Returns only if the runtime ends.
async fn watch_admission(endpoint: &Endpoint, gossip: &Gossip, status: &JoinStatus) {
    let mut ticks = interval(LOOK_INTERVAL);
    loop {
        ticks.tick().await;
        let members = gossip.members();
        // Members that refuse this node soon count as failed here.
        let others = members.iter().filter(|member| member.standing != MemberStatus::Left);
        let peers: Vec<_> = others.filter_map(|member| endpoint.peer_status(member.node)).collect();
        // Members of version 0.1 do not say why they refuse a node.
        let own = endpoint.admits(endpoint.node(), &endpoint.ticket());
        if matches!(own, Err(Denied::Expired | Denied::Revoked)) {
            status.set_cut_off(true);
        } else if peers.is_empty() || peers.iter().any(|peer| peer.route.is_some()) {
            status.set_cut_off(false);
        } else if peers.iter().any(|peer| peer.is_refused) {
            status.set_cut_off(true);
        }
    }
}

impl JoinOutcome {
    /// Returns the outcome of a round from those of its addresses.
    fn of_all(outcomes: &[Self]) -> Self {
        let is_own = |outcome: &Self| *outcome == Self::OnlyOwnAddrs;
        if outcomes.contains(&Self::Joined) {
            Self::Joined
        } else if outcomes.contains(&Self::Refused) {
            Self::Refused
        } else if !outcomes.is_empty() && outcomes.iter().all(is_own) {
            Self::OnlyOwnAddrs
        } else {
            Self::NoMember
        }
    }
}

/// Returns what an attempt to join at a single address means.
fn outcome_of(joined: &Result<NodeId, JoinError>) -> JoinOutcome {
    match joined {
        Ok(_) => JoinOutcome::Joined,
        Err(JoinError::Endpoint(error)) if error.is_own_node() => JoinOutcome::OnlyOwnAddrs,
        Err(JoinError::Endpoint(error)) if error.is_not_admitted() => JoinOutcome::Refused,
        Err(_) => JoinOutcome::NoMember,
    }
}

fn is_alone(members: &[MemberInfo]) -> bool {
    !members.iter().any(|member| member.standing.is_live())
}

/// Whether a live member advertises `addr`.
fn is_advertised(addr: &Addr, members: &[MemberInfo]) -> bool {
    let live = members.iter().filter(|member| member.status().is_live());
    let mut advertised = live.flat_map(|member| &member.addresses);
    advertised.any(|other| other.scheme() == addr.scheme() && other.rest() == addr.rest())
}

/// How often one of the addresses to join is dialled while the node has live members, and by how many nodes
/// of the cluster on average: an address where no node answers costs a large cluster no more than a small one.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
const LOOKERS: f64 = 8.0;
/// How long that waits for look-ups. Slower ones count for the next time.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// The delays between rounds. Their number is not limited.
const RETRY: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(500),
    cap: Duration::from_secs(30),
    jitter: Jitter::Half,
};

#[cfg(test)]
mod tests;
