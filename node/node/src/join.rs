//! Keeps a node joined: it joins, joins again whenever no live member is left, and looks for other
//! parts of the cluster at the addresses to join and at those that its sources find.
//!
//! It tries all addresses, not only until one replies, so parts of a cluster that started
//! separately merge. It ignores the node's own addresses, so the first of many nodes behind one DNS
//! name is ready although no other replies.

mod balanced;
mod dial;
mod look;
mod lookups;
mod reason;
mod requested;
mod round;
mod search;
mod status;
mod turns;
mod watched_seed;

mod discovery;
mod remembered;
mod screen;
mod seed;
mod source_task;

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use rand::{SeedableRng, rngs::StdRng};
use rumormill_config::Settings;
use rumormill_discovery::AnySource;
use rumormill_endpoint::{Denied, Endpoint, Jitter, Retry};
use rumormill_gossip::{Gossip, JoinError, MemberInfo, MemberStatus};
use rumormill_protocol::Protocols;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, interval, sleep_until},
};
use tracing::debug;

pub(crate) use self::{
    discovery::Discovery, reason::dial_reason, remembered::saved_members,
    requested::RequestedJoins, search::ClusterSearch, seed::Seed,
};
use self::{discovery::Gains, look::Looks, lookups::Lookups, reason::Reason, screen::Screen};
pub use self::{
    search::recode_search_message,
    source_task::SourceStatus,
    status::{JoinAttempt, JoinStatus},
};
use crate::{
    addresses::OwnAddressReader,
    member_lookup::{find, member_ids},
};

/// The task that keeps a node joined.
pub(crate) struct JoinLoop {
    endpoint: Arc<Endpoint>,
    gossip: Arc<Gossip>,
    lookups: Lookups,
    looks: Looks,
    pub(crate) search: Arc<ClusterSearch>,
    pub(crate) discovery: Arc<Discovery>,
    gains: Gains,
    /// The addresses of this node, which are not joined.
    own_addrs: OwnAddressReader,
    /// Also changes when the sources do.
    join_addrs: watch::Receiver<Vec<Addr>>,
    pub(crate) status: Arc<JoinStatus>,
    pub(crate) requested: Arc<RequestedJoins>,
    /// The node that was reached last at each address.
    last_reached: BTreeMap<Addr, NodeId>,
    rng: StdRng,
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
    /// Starts the sources of the settings and those of the program, and returns the loop that asks them.
    pub(crate) fn new(
        (endpoint, gossip, registry): (&Arc<Endpoint>, &Arc<Gossip>, &Arc<Registry>),
        protocols: &Protocols,
        own_addrs: OwnAddressReader,
        join_addrs: watch::Receiver<Vec<Addr>>,
        settings: &Settings,
        (sources, seed): (Vec<(Box<str>, AnySource)>, Option<u64>),
    ) -> Self {
        let status = Arc::<JoinStatus>::default();
        let screen = Screen {
            node: endpoint.node(),
            registry: registry.clone(),
            policy: settings.reach.policy(),
            own_addrs: Some(own_addrs.clone()),
        };
        let advertised = own_addrs.advertised.clone();
        let discovery = Discovery::start(screen, gossip, &status, advertised, settings, sources);
        let layers = (endpoint, gossip, protocols);
        Self {
            search: ClusterSearch::start(layers, status.clone(), discovery.clone(), settings),
            looks: Looks::new(),
            endpoint: endpoint.clone(),
            gossip: gossip.clone(),
            lookups: Lookups::new(
                registry.clone(),
                status.clone(),
                settings.endpoint.timeouts.dial,
            ),
            gains: Gains::of(discovery.clone()),
            discovery,
            own_addrs,
            join_addrs,
            status,
            requested: Arc::default(),
            last_reached: BTreeMap::new(),
            rng: seed.map_or_else(rand::make_rng, StdRng::seed_from_u64),
        }
    }

    /// Joins now, and again whenever no live member is left. Ends when membership ends.
    pub(crate) async fn run(mut self) {
        let rng = StdRng::from_rng(&mut self.rng);
        tokio::select! {
            biased;
            () = self.requested.clone().repeat(self.endpoint.clone(), self.gossip.clone(), rng) => (),
            () = self.keep_joined() => (),
        }
    }

    async fn keep_joined(mut self) {
        let mut attempt = 0_u32;
        while !self.gossip.is_over() {
            if self.join_addrs.has_changed().unwrap_or(false) {
                self.status.forget_attempts();
                self.looks = Looks::new();
            }
            let addrs = self.join_addrs.borrow_and_update().clone();
            let has_seeds = !addrs.is_empty() || self.discovery.is_configured();
            let has_any = has_seeds || self.discovery.has_sources();
            // A newcomer may join this node before the first round, which still has to look for the cluster.
            let is_done =
                !has_any || (self.status.has_had_round() && !self.gossip.read_members(is_alone));
            // A node that only remembers members counts as joined, although its search waits for them.
            if !has_seeds {
                self.set_joined();
            }
            self.lookups.clear();
            let mut join_addrs = self.join_addrs.clone();
            let outcome = if is_done {
                JoinOutcome::Joined
            } else {
                tokio::select! {
                    biased;
                    Ok(()) = join_addrs.changed() => continue,
                    outcome = self.join_round(&addrs) => if has_seeds { outcome } else { JoinOutcome::Joined },
                }
            };
            // A source that lists only this node shows that there is no other, but a name or an address does not.
            let is_own = outcome == JoinOutcome::OnlyOwnAddrs && !self.discovery.is_configured();
            self.search.on_round_ended(is_own || !has_seeds);
            match outcome {
                JoinOutcome::Joined => self.set_joined(),
                // That does not show that members admit it.
                JoinOutcome::OnlyOwnAddrs => self.set_ready(),
                // It was a member before.
                JoinOutcome::Refused if self.status.has_joined() => {
                    self.status.set_cut_off(true);
                }
                JoinOutcome::Refused | JoinOutcome::NoMember => (),
            }
            match outcome {
                JoinOutcome::Joined => {
                    attempt = 0;
                    self.wait_until_alone(&addrs, has_seeds).await;
                }
                JoinOutcome::OnlyOwnAddrs | JoinOutcome::NoMember | JoinOutcome::Refused => {
                    attempt = attempt.saturating_add(1);
                    let wait = RETRY.wait(attempt, &mut self.rng);
                    debug!(?wait, ?outcome, "no member was joined; trying again");
                    let endpoint = self.endpoint.clone();
                    let gossip = self.gossip.clone();
                    let status = self.status.clone();
                    tokio::select! {
                        biased;
                        () = watch_admission(&endpoint, &gossip, &status), if outcome == JoinOutcome::OnlyOwnAddrs => (),
                        () = self.wait_to_retry(&addrs, wait) => (),
                    }
                }
            }
        }
    }

    fn set_joined(&self) {
        self.status.set_cut_off(false);
        self.set_ready();
    }

    fn set_ready(&self) {
        // First, so that a node that has joined a running cluster has that when it is ready.
        self.search.on_joined();
        self.status.set_has_joined();
    }

    /// Notes what came of an attempt to join at a single address.
    fn record(&mut self, addr: &Addr, joined: Result<NodeId, Reason>) -> JoinOutcome {
        // Such a name is dialled all the same, since a tunnel to a member may listen there.
        let is_own_name =
            joined.as_ref().is_err_and(Reason::is_unanswered) && self.own_addrs.is_own_name(addr);
        let outcome = if is_own_name { JoinOutcome::OnlyOwnAddrs } else { outcome_of(&joined) };
        self.status.note_revocation(&joined);
        match joined {
            Ok(node) => {
                self.status.joined(addr, node);
                self.last_reached.insert(addr.clone(), node);
                // Now, since addresses that do not answer may take long.
                self.set_joined();
            }
            // Behind a name or a translated address, and not tried again while it is so.
            Err(reason) if outcome == JoinOutcome::OnlyOwnAddrs => {
                self.status.leads_to_itself(addr, reason);
                self.last_reached.insert(addr.clone(), self.endpoint.node());
            }
            Err(reason) => self.status.failed(addr, reason),
        }
        outcome
    }

    /// Waits until no live member is left, unless there is nothing to join, or until the
    /// addresses change. Meanwhile looks for other parts of the cluster.
    async fn wait_until_alone(&mut self, addrs: &[Addr], has_seeds: bool) {
        let has_any = has_seeds || self.discovery.has_sources();
        let gossip = self.gossip.clone();
        let mut join_addrs = self.join_addrs.clone();
        let endpoint = self.endpoint.clone();
        let status = self.status.clone();
        tokio::select! {
            biased;
            () = watch_admission(&endpoint, &gossip, &status) => (),
            _ = gossip.wait_for(|members| has_seeds && is_alone(members)) => (),
            changed = join_addrs.changed() => if changed.is_err() { pending().await },
            () = self.look_for_others(addrs), if has_any => (),
        }
    }

    /// Waits for `wait`, but no longer than until a member is live or there are other addresses. Meanwhile looks for
    /// the seeds, which wait only for seconds to be found.
    async fn wait_to_retry(&mut self, addrs: &[Addr], wait: Duration) {
        let gossip = self.gossip.clone();
        let mut join_addrs = self.join_addrs.clone();
        tokio::select! {
            biased;
            () = sleep_until(Instant::now() + wait) => (),
            _ = gossip.wait_for(|members| !is_alone(members)) => (),
            () = self.look_until_gain(addrs, true) => (),
            changed = join_addrs.changed() => if changed.is_err() { pending().await },
        }
    }
}

/// Notes when no member admits this node any more, or one does again. Returns only if the runtime ends.
async fn watch_admission(endpoint: &Endpoint, gossip: &Gossip, status: &JoinStatus) {
    let mut ticks = interval(ADMISSION_INTERVAL);
    let mut last_reached = None;
    // Members that refuse this node soon count as failed here.
    let counts = |member: &MemberInfo| member.standing != MemberStatus::Left;
    let is_reached =
        |node: &NodeId| endpoint.peer_status(*node).is_some_and(|it| it.route.is_some());
    loop {
        ticks.tick().await;
        // This node knows without a refusal that its own ticket has ended.
        let own = endpoint.admits(endpoint.node(), &endpoint.ticket());
        if matches!(own, Err(Denied::Expired | Denied::Revoked)) {
            status.set_cut_off(true);
            continue;
        }
        // As long as one member is reached, the others need no look.
        let is_listed =
            |node: &NodeId| gossip.read_members(|all| find(all, *node).is_some_and(counts));
        if last_reached.filter(is_listed).filter(is_reached).is_some() {
            status.set_cut_off(false);
            continue;
        }
        let others = member_ids(gossip, counts);
        last_reached = others.iter().copied().find(is_reached);
        let mut peers = others.iter().filter_map(|node| endpoint.peer_status(*node)).peekable();
        if last_reached.is_some() || peers.peek().is_none() {
            status.set_cut_off(false);
        } else if peers.any(|peer| peer.is_refused) {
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
fn outcome_of(joined: &Result<NodeId, Reason>) -> JoinOutcome {
    match joined {
        Ok(_) => JoinOutcome::Joined,
        Err(Reason::Join(JoinError::Endpoint(error))) if error.is_own_node() => {
            JoinOutcome::OnlyOwnAddrs
        }
        Err(Reason::Join(JoinError::Endpoint(error))) if error.is_not_admitted() => {
            JoinOutcome::Refused
        }
        Err(_) => JoinOutcome::NoMember,
    }
}

fn is_alone(members: &[MemberInfo]) -> bool {
    !members.iter().any(|member| member.standing.is_live())
}

/// Whether a live member advertises `addr`.
fn is_advertised(addr: &Addr, members: &[MemberInfo]) -> bool {
    members.iter().any(|member| member.status().is_live() && advertises(member, addr))
}

fn advertises(member: &MemberInfo, addr: &Addr) -> bool {
    member.addresses.iter().any(|other| is_same(other, addr))
}

/// Whether two addresses differ at most in their options, and in the name that was resolved.
fn is_same(one: &Addr, other: &Addr) -> bool {
    one.scheme() == other.scheme() && one.rest() == other.rest()
}

/// How often a node checks whether the members still admit it.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(5);
/// Joins at the same time.
const MAX_CONCURRENT_JOINS: usize = 8;
/// The delays between rounds. Their number is not limited.
const RETRY: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(500),
    cap: Duration::from_secs(30),
    jitter: Jitter::Half,
};

#[cfg(test)]
mod source_tests;
#[cfg(test)]
mod tests;
