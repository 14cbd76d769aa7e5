//! Keeps a node joined: it joins, joins again whenever no live member is left, and looks for other
//! parts of the cluster at the addresses to join.
//!
//! It tries all addresses, not only until one replies, so parts of a cluster that started
//! separately merge. It ignores the node's own addresses, so the first of many nodes behind one DNS
//! name is ready although no other replies.

use std::{collections::BTreeMap, future::pending, net::SocketAddr, sync::Arc, time::Duration};

use rand::{RngExt, rng, seq::IndexedRandom};
use rumormill_endpoint::{Denied, Endpoint, Jitter, Retry};
use rumormill_gossip::{Gossip, JoinError, MemberInfo, MemberStatus};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort, NodeId, with_causes};
use tokio::{
    net::lookup_host,
    sync::watch,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tracing::debug;

use super::{
    join_status::JoinStatus,
    own_addresses::{OwnAddressReader, OwnAddresses},
};

/// The task that keeps a node joined.
pub(super) struct JoinLoop {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) gossip: Arc<Gossip>,
    pub(super) registry: Arc<Registry>,
    /// The addresses of this node, which are not joined.
    pub(super) own_addrs: OwnAddressReader,
    /// The timeout for resolving one host name.
    pub(super) resolve_timeout: Duration,
    pub(super) join_addrs: watch::Receiver<Vec<Addr>>,
    /// Set to true once a member was joined, or there is none to join.
    pub(super) ready_sender: watch::Sender<bool>,
    pub(super) status: Arc<JoinStatus>,
    /// The node that was reached last at each address.
    pub(super) last_reached: BTreeMap<Addr, NodeId>,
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
            let outcome = if is_done { JoinOutcome::Joined } else { self.join_round(&addrs).await };
            match outcome {
                JoinOutcome::Joined | JoinOutcome::OnlyOwnAddrs => {
                    self.status.set_cut_off(false);
                    self.ready_sender.send_replace(true);
                }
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
                    let wait = RETRY.wait(attempt, &mut rng());
                    debug!(?wait, ?outcome, "no member was joined; trying again");
                    self.wait_to_retry(wait).await;
                }
            }
        }
    }

    /// Tries all addresses. One member is enough to join; trying them all also merges parts of the
    /// cluster that do not know each other.
    async fn join_round(&mut self, addrs: &[Addr]) -> JoinOutcome {
        let mut resolved = Vec::new();
        for addr in addrs {
            match self.resolve(addr).await {
                Ok(found) => resolved.extend(found),
                Err(problem) => self.status.failed(addr, &problem),
            }
        }
        resolved.sort();
        resolved.dedup();
        let count = resolved.len();
        let own_addresses = self.own_addrs.read();
        resolved.retain(|addr| !own_addresses.contains(addr));
        if resolved.is_empty() && 0 < count {
            return JoinOutcome::OnlyOwnAddrs;
        }
        resolved.truncate(MAX_ADDRS);
        self.join_all(resolved).await
    }

    /// Joins the members at `addrs`, a few at a time.
    async fn join_all(&mut self, addrs: Vec<Addr>) -> JoinOutcome {
        let (mut outcomes, mut joining) = (Vec::with_capacity(addrs.len()), JoinSet::new());
        let mut addrs = addrs.into_iter();
        loop {
            while joining.len() < MAX_CONCURRENT_JOINS
                && let Some(addr) = addrs.next()
            {
                let gossip = self.gossip.clone();
                joining.spawn(async move { (gossip.join(&addr).await, addr) });
            }
            let Some(joined) = joining.join_next().await else { break };
            // An error here is a panic, or the end of the runtime.
            let Ok((joined, addr)) = joined else { continue };
            let outcome = outcome_of(&joined);
            match joined {
                Ok(node) => {
                    self.status.joined(&addr, node);
                    self.last_reached.insert(addr, node);
                    // Now, since addresses that do not answer may take long.
                    self.status.set_cut_off(false);
                    self.ready_sender.send_replace(true);
                }
                // Behind a name or a translated address, and not tried again while it is so.
                Err(error) if outcome == JoinOutcome::OnlyOwnAddrs => {
                    self.status.leads_to_itself(&addr, &error.to_string());
                    self.last_reached.insert(addr, self.endpoint.node());
                }
                Err(error) => self.status.failed(&addr, &with_causes(&error)),
            }
            outcomes.push(outcome);
        }
        JoinOutcome::of_all(&outcomes)
    }

    /// Now and then dials one of the addresses to join, unless the node that was reached there is a live
    /// member. So a restarted node that has no address to join itself is found, and a new one
    /// behind the same name. Returns only if the runtime ends.
    async fn look_for_others(&mut self, addrs: &[Addr]) {
        let mut ticks = interval(LOOK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        loop {
            ticks.tick().await;
            let members = self.gossip.members();
            let live = members.iter().filter(|member| member.standing.is_live()).count() + 1;
            if !rng().random_bool((LOOKERS / live as f64).min(1.0)) {
                continue;
            }
            let mut candidates = Vec::new();
            for addr in addrs {
                // A name may resolve to another node now.
                match self.resolve(addr).await {
                    Ok(found) => candidates.extend(found),
                    Err(problem) => self.status.failed(addr, &problem),
                }
            }
            self.last_reached.retain(|addr, _| candidates.contains(addr));
            let own_addresses = self.own_addrs.read();
            candidates.retain(|addr| self.may_lead_elsewhere(addr, &members, &own_addresses));
            let addr = candidates.choose(&mut rng()).cloned();
            if let Some(addr) = addr {
                self.join_all(vec![addr]).await;
            }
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
        !self.last_reached.get(addr).is_some_and(is_live) && !own_addresses.contains(addr)
    }

    /// Resolves the host name of an address. Returns the address itself if it has none.
    async fn resolve(&self, addr: &Addr) -> Result<Vec<Addr>, String> {
        let mut factories = self.registry.factories();
        let is_local = factories
            .find(|factory| factory.scheme == addr.scheme())
            .is_none_or(|factory| factory.caps.local_only);
        let name = match HostPort::parse(addr) {
            // The name of a network interface is resolved by the transport.
            Ok(HostPort::Name { host, port }) if !is_local && !host.contains('%') => (host, port),
            _ => return Ok(vec![addr.clone()]),
        };
        let (host, port) = (&*name.0, name.1);
        let found = timeout(self.resolve_timeout, lookup_host((host, port))).await;
        match found {
            Ok(Ok(sockets)) => {
                Ok(sockets.filter_map(|socket| with_socket_addr(addr, socket)).collect())
            }
            Ok(Err(error)) => Err(format!("the name cannot be resolved: {error}")),
            Err(_) => Err("the name was not resolved in time".into()),
        }
    }

    /// Waits until no live member is left, unless there is no address to join, or until the
    /// addresses change. Meanwhile looks for other parts of the cluster.
    async fn wait_until_alone(&mut self, addrs: &[Addr]) {
        let (gossip, mut join_addrs) = (self.gossip.clone(), self.join_addrs.clone());
        let (endpoint, status) = (self.endpoint.clone(), self.status.clone());
        tokio::select! {
            () = watch_admission(&endpoint, &gossip, &status) => (),
            _ = gossip.wait_for(|members| !addrs.is_empty() && is_alone(members)) => (),
            changed = join_addrs.changed() => if changed.is_err() { pending().await },
            () = self.look_for_others(addrs), if !addrs.is_empty() => (),
        }
    }

    /// Waits for `wait`, but no longer than until a member is live or the addresses change.
    async fn wait_to_retry(&mut self, wait: Duration) {
        tokio::select! {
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

/// Replaces the host name of `addr` by `socket`, and keeps the options.
fn with_socket_addr(addr: &Addr, socket: SocketAddr) -> Option<Addr> {
    let text = addr.to_string();
    // Any other question mark is percent-encoded.
    let options = text.find('?').and_then(|at| text.get(at..)).unwrap_or_default();
    // The `%` before the number of a network interface.
    let socket = socket.to_string().replace('%', "%25");
    format!("{}://{socket}{options}", addr.scheme()).parse().ok()
}

/// How often one of the addresses to join is dialled while the node has live members, and by how many nodes
/// of the cluster on average: an address where no node answers costs a large cluster no more than a small one.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
const LOOKERS: f64 = 8.0;
/// Joins at the same time.
const MAX_CONCURRENT_JOINS: usize = 8;
/// Addresses that are tried in a round. A name may resolve to many.
const MAX_ADDRS: usize = 256;
/// The delays between rounds. Their number is not limited.
const RETRY: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(500),
    cap: Duration::from_secs(30),
    jitter: Jitter::Half,
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolved_address_keeps_its_options() {
        let addr = "tcp://nodes.example:7946?keepalive=10s".parse().unwrap();
        let resolved = with_socket_addr(&addr, "[2001:db8::1]:7946".parse().unwrap()).unwrap();
        assert_eq!(resolved.to_string(), "tcp://[2001:db8::1]:7946?keepalive=10s");
    }

    #[test]
    fn one_member_is_enough_and_a_refusal_outweighs_silence() {
        use JoinOutcome::{Joined, NoMember, OnlyOwnAddrs, Refused};
        for (outcomes, expected) in [
            (&[Refused, NoMember, Joined][..], Joined),
            (&[NoMember, Refused, OnlyOwnAddrs], Refused),
            (&[OnlyOwnAddrs, NoMember], NoMember),
            (&[OnlyOwnAddrs], OnlyOwnAddrs),
            (&[], NoMember),
        ] {
            assert_eq!(JoinOutcome::of_all(outcomes), expected, "{outcomes:?}");
        }
    }
}
