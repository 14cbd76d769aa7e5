//! Looks for other parts of the cluster while the node has members.

use std::{collections::BTreeMap, time::Duration};

use rand::{RngExt, seq::SliceRandom};
use rumormill_gossip::MemberInfo;
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, timeout_at},
};

use super::{JoinLoop, LOOK_INTERVAL, MAX_CONCURRENT_JOINS, is_advertised, source_task::Answer};
use crate::{addresses::OwnAddresses, member_lookup::find};

impl JoinLoop {
    /// Now and then dials one of the addresses to join or of the sources, unless a live member is there. So
    /// a restarted node that has no address to join itself is found, and a new one behind the same name.
    /// When a source has found new addresses, it dials several at once. Returns only if the runtime ends.
    pub(super) async fn look_for_others(&mut self, addrs: &[Addr]) {
        let mut ticks = interval(LOOK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut found = BTreeMap::new();
        loop {
            let has_gained = tokio::select! {
                biased;
                _ = ticks.tick() => false,
                () = self.gains.next() => true,
            };
            let is_live = |member: &&MemberInfo| member.standing.is_live();
            let live = self.gossip.read_members(|all| all.iter().filter(is_live).count()) + 1;
            if !self.rng.random_bool((LOOKERS / live as f64).min(1.0)) {
                continue;
            }
            if !has_gained {
                self.discovery.ask_stale();
                // A name may resolve to another node now.
                self.refresh(addrs, &mut found).await;
            }
            let members = self.gossip.members();
            let mut candidates =
                self.unknown(found.values().flatten().cloned().collect(), &members);
            candidates.shuffle(&mut self.rng);
            candidates.truncate(if has_gained { MAX_CONCURRENT_JOINS } else { 1 });
            let mut joining = JoinSet::new();
            candidates.into_iter().for_each(|addr| self.start_join(addr, &mut joining));
            while let Some(Ok((addr, joined))) = joining.join_next().await {
                self.record(&addr, joined);
            }
            self.status.log_failures(&self.gossip.members());
        }
    }

    /// Returns those of `addrs` and of the sources that may lead to a node that is no live member.
    fn unknown(&mut self, mut addrs: Vec<Addr>, members: &[MemberInfo]) -> Vec<Addr> {
        let answers = self.discovery.answers();
        addrs.extend(answers.iter().flat_map(|answer| self.addrs_of(answer, members)));
        addrs.sort_unstable();
        addrs.dedup();
        self.last_reached.retain(|addr, _| addrs.binary_search(addr).is_ok());
        let own_addresses = self.own_addrs.read();
        addrs.retain(|addr| self.may_lead_elsewhere(addr, members, &own_addresses));
        addrs
    }

    /// Returns the addresses of an answer, without those that it has for this node and for live members.
    pub(super) fn addrs_of(&self, answer: &Answer, members: &[MemberInfo]) -> Vec<Addr> {
        let is_known = |node: NodeId| {
            // Gossip itself dials remembered members that have failed or left.
            let counts = |member: &MemberInfo| answer.is_remembered || member.standing.is_live();
            node == self.endpoint.node() || find(members, node).is_some_and(counts)
        };
        let unknown = answer.candidates.iter().filter(|it| !it.node.is_some_and(is_known));
        unknown.map(|candidate| candidate.addr.clone()).collect()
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
}

/// How many nodes of the cluster dial an address in each interval, on average. So an address where no node
/// answers costs a large cluster no more than a small one, and neither do the sources.
pub(super) const LOOKERS: f64 = 8.0;
/// How long a look waits for look-ups. Slower ones count for the next time.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
