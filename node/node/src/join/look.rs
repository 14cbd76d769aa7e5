//! Looks for missing seeds and for other parts of the cluster, between the rounds of joining.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use rand::{RngExt, seq::SliceRandom};
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tracing::debug;

use super::{
    JoinLoop, MAX_CONCURRENT_JOINS,
    dial::Joining,
    is_advertised,
    source_task::Answer,
    turns::{any_turn, is_own_turn},
};
use crate::member_lookup::{find, member_ids};

/// What a node keeps from one look to the next.
pub(super) struct Looks {
    /// What each address to join stands for.
    pub(super) resolved: BTreeMap<Addr, Vec<Addr>>,
    /// When the names and the sources are asked again, even if no seed is missing.
    next_refresh: Instant,
    turns: u32,
    /// The dials that are under way. An address may have several, since an old one repeats its packets only rarely.
    joining: Joining,
    /// Whether one of the dials of an address was answered. Each of them holds that flag.
    races: BTreeMap<Addr, Arc<AtomicBool>>,
    /// The questions which node is at a [balanced](super::balanced) address.
    pub(super) samples: JoinSet<(Addr, Option<NodeId>)>,
}

impl Looks {
    pub(super) fn new() -> Self {
        Self {
            resolved: BTreeMap::new(),
            next_refresh: Instant::now() + REFRESH_INTERVAL,
            turns: 0,
            joining: Joining::new(),
            races: BTreeMap::new(),
            samples: JoinSet::new(),
        }
    }

    /// Returns the addresses to join, with those of their names.
    pub(super) fn seeds(&self) -> impl Iterator<Item = &Addr> {
        self.resolved.values().flatten()
    }
}

impl JoinLoop {
    /// Dials the addresses to join and those of the sources at which no live member is, in each turn of this node. So
    /// a restarted node that has no address to join itself is found, and a new one behind the same name.
    /// Returns when a source has found new addresses. Cancel-safe.
    ///
    /// `has_rounds` says that the node is alone and repeats its rounds, which ask the sources with a back-off.
    pub(super) async fn look_until_gain(&mut self, addrs: &[Addr], has_rounds: bool) {
        loop {
            tokio::select! {
                biased;
                // An error is a panic, or the end of the runtime.
                Some(ended) = self.looks.joining.join_next() => if let Ok(Some((addr, joined))) = ended {
                    self.record(&addr, joined);
                    self.status.log_failures(&self.gossip.members());
                },
                Some(Ok((addr, node))) = self.looks.samples.join_next() => if let Some(node) = node {
                    self.on_sampled(&addr, node);
                },
                turn = any_turn(&self.endpoint) => {
                    self.watch_seed(turn);
                    if is_own_turn(turn, &self.endpoint, &self.gossip) {
                        self.take_turn(addrs, has_rounds).await;
                    }
                }
                () = self.gains.next() => return,
            }
        }
    }

    /// Looks for others, and dials several addresses at once when a source has found new ones. Never returns.
    pub(super) async fn look_for_others(&mut self, addrs: &[Addr]) {
        loop {
            self.look_until_gain(addrs, false).await;
            let live = member_ids(&self.gossip, |member| member.status().is_live()).len() + 1;
            if self.rng.random_bool((LOOKERS / live as f64).min(1.0)) {
                let members = self.gossip.members();
                self.dial_some(self.unknown_of_sources(true, &members), MAX_CONCURRENT_JOINS);
            }
        }
    }

    async fn take_turn(&mut self, addrs: &[Addr], has_rounds: bool) {
        self.looks.turns = self.looks.turns.wrapping_add(1);
        // Nodes that have never joined cannot share turns, and there may be many of them.
        let is_skipped =
            !self.status.has_joined() && !self.looks.turns.is_multiple_of(UNJOINED_TURNS);
        // A refusal costs both sides a handshake, so only the rounds repeat it, with their back-off.
        if is_skipped || (has_rounds && self.status.was_refused()) {
            return;
        }
        let is_due = Instant::now() >= self.looks.next_refresh;
        if is_due {
            self.looks.next_refresh = Instant::now() + REFRESH_INTERVAL;
        }
        let is_thorough = is_due && !has_rounds;
        if is_thorough {
            self.discovery.ask_stale();
        }
        let is_unresolved = addrs.iter().any(|addr| !self.looks.resolved.contains_key(addr));
        // A name may resolve to another node now.
        if is_thorough || is_unresolved || !self.missing_seeds(&self.present_members()).is_empty() {
            self.refresh(addrs).await;
        }
        let members = self.present_members();
        self.dial_missing_seeds(&members);
        let has_remembered = is_thorough || !self.search.has_cluster();
        self.dial_some(self.unknown_of_sources(has_remembered, &members), 1);
        self.sample_balanced(&members);
        if is_due {
            self.forget_unlisted();
        }
    }

    /// Returns the members, without those that are suspected and silent. Such a seed may have restarted with a new
    /// key, and would not wait until its former self is reported failed.
    pub(super) fn present_members(&self) -> Vec<MemberInfo> {
        let is_heard = |member: &MemberInfo| {
            let silence = self.endpoint.peer_status(member.node).and_then(|it| it.last_heard);
            silence.is_some_and(|silence| silence < MIN_SILENCE)
        };
        let mut members = self.gossip.members();
        members.retain(|member| member.status() != MemberStatus::Suspected || is_heard(member));
        members
    }

    /// Starts to dial some seeds at which none of these members is.
    pub(super) fn dial_missing_seeds(&mut self, members: &[MemberInfo]) {
        self.dial_some(self.missing_seeds(members), MAX_SEEDS);
    }

    /// Starts to dial up to `count` random ones of these addresses.
    fn dial_some(&mut self, mut addrs: Vec<Addr>, count: usize) {
        addrs.shuffle(&mut self.rng);
        self.looks.races.retain(|_, has_winner| Arc::strong_count(has_winner) > 1);
        for addr in addrs.into_iter().take(count) {
            let has_winner = self.looks.races.entry(addr.clone()).or_default().clone();
            self.dial(addr, has_winner);
        }
    }

    /// Starts to join at an address, unless too many dials are under way.
    pub(super) fn dial(&mut self, addr: Addr, has_winner: Arc<AtomicBool>) {
        if self.looks.joining.len() < MAX_DIALS {
            debug!(%addr, "a node that is no live member may be at this address; dialling it");
            let attempt = self.attempt(addr, has_winner);
            self.looks.joining.spawn(attempt);
        }
    }

    /// Returns the addresses to join that may lead to a node that is no live member.
    fn missing_seeds(&self, members: &[MemberInfo]) -> Vec<Addr> {
        self.unknown(self.looks.seeds().cloned().collect(), members)
    }

    /// Returns the addresses of the sources that may lead to a node that is no live member.
    fn unknown_of_sources(&self, has_remembered: bool, members: &[MemberInfo]) -> Vec<Addr> {
        let answers = self.discovery.answers();
        let answers = answers.iter().filter(|answer| has_remembered || !answer.is_remembered);
        self.unknown(answers.flat_map(|answer| self.addrs_of(answer, members)).collect(), members)
    }

    fn unknown(&self, mut addrs: Vec<Addr>, members: &[MemberInfo]) -> Vec<Addr> {
        addrs.retain(|addr| self.may_lead_elsewhere(addr, members));
        self.remove_own(&mut addrs);
        addrs
    }

    pub(super) fn remove_own(&self, addrs: &mut Vec<Addr>) {
        if !addrs.is_empty() {
            let own_addresses = self.own_addrs.read();
            addrs.retain(|addr| !own_addresses.contains(addr));
        }
    }

    /// Forgets which nodes were reached at addresses that no name and no source lists any more.
    fn forget_unlisted(&mut self) {
        let answers = self.discovery.answers();
        let of_sources = answers.iter().flat_map(|it| it.candidates.iter()).map(|it| &it.addr);
        let listed: BTreeSet<_> = self.looks.seeds().chain(of_sources).collect();
        self.last_reached.retain(|addr, _| listed.contains(addr));
    }

    /// Returns the addresses of an answer, without those that it has for this node and for live members.
    pub(super) fn addrs_of(&self, answer: &Answer, members: &[MemberInfo]) -> Vec<Addr> {
        let is_known = |node: NodeId| {
            // Gossip itself dials remembered members that have failed or left.
            let counts = |member: &MemberInfo| answer.is_remembered || member.standing.is_live();
            node == self.endpoint.node() || find(members, node).is_some_and(counts)
        };
        let unknown = answer.candidates.iter().filter(|it| !it.node.is_some_and(is_known));
        let addrs = unknown.map(|candidate| candidate.addr.clone());
        // Members have chosen these names.
        if answer.is_remembered && !self.discovery.screen.policy.names {
            addrs.map(Addr::pinned).collect()
        } else {
            addrs.collect()
        }
    }

    /// Updates what each address stands for. A name keeps its last result while its look-up is slow or
    /// fails.
    async fn refresh(&mut self, addrs: &[Addr]) {
        let found = &mut self.looks.resolved;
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
    pub(super) fn may_lead_elsewhere(&self, addr: &Addr, members: &[MemberInfo]) -> bool {
        let is_live = |node: &NodeId| {
            *node == self.endpoint.node()
                || members.iter().any(|member| member.node == *node && member.standing.is_live())
        };
        !self.last_reached.get(addr).is_some_and(is_live) && !is_advertised(addr, members)
    }
}

/// How many nodes of the cluster dial the new addresses of a source, on average.
const LOOKERS: f64 = 8.0;
/// The missing seeds that are dialled in one turn. One that is gone for good must not hide one that has restarted.
const MAX_SEEDS: usize = 3;
/// The dials that are under way; beyond it, a turn starts none. Silent addresses reach it only with long timeouts.
const MAX_DIALS: usize = 64;
/// A node that has never joined looks in one of so many turns, which is every 2 s.
const UNJOINED_TURNS: u32 = 4;
/// How long a suspected member has to be silent before its address is dialled. A slow one is spared the handshakes.
const MIN_SILENCE: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long a look waits for look-ups. Slower ones count for the next time.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
