//! Warns about members that advertise addresses of this node, and cannot be reached there.

use std::{collections::BTreeSet, mem, sync::Arc, time::Duration};

use rumormill_gossip::{Event, Gossip, MemberInfo, MemberStatus};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::broadcast::error::RecvError,
    time::{MissedTickBehavior, interval},
};
use tracing::warn;

use super::own::OwnAddressReader;
use crate::member_lookup::{find, member_ids};

/// Warns once of each member that advertises only addresses of this very node, as copies of a
/// configuration or of a virtual machine do.
///
/// A member is judged some time after its record has changed. Until then it may be this node's own
/// earlier process, whose failure is not known yet, or a node whose address has passed to this one.
pub(crate) struct AddressConflicts {
    gossip: Arc<Gossip>,
    own_addrs: OwnAddressReader,
    check_interval: Duration,
    /// The members whose records have changed since the last check, and before it.
    changed: BTreeSet<NodeId>,
    due: BTreeSet<NodeId>,
    /// The members that were reported.
    reported: BTreeSet<NodeId>,
}

impl AddressConflicts {
    /// Members are probed once in each `probe_interval`.
    pub(crate) fn new(
        gossip: Arc<Gossip>,
        own_addrs: OwnAddressReader,
        probe_interval: Duration,
    ) -> Self {
        let [changed, due, reported] = Default::default();
        let check_interval =
            probe_interval.saturating_mul(PROBES_PER_CHECK).max(MIN_CHECK_INTERVAL);
        Self { gossip, own_addrs, check_interval, changed, due, reported }
    }

    /// Runs until it is aborted.
    pub(crate) async fn run(mut self) {
        let mut events = self.gossip.events();
        let mut advertised = self.own_addrs.advertised.clone();
        let mut checks = interval(self.check_interval);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.note_all();
        loop {
            tokio::select! {
                biased;
                // First, so that a flood of events does not put the checks off.
                _ = checks.tick(), if self.is_waiting() => self.check(),
                Ok(()) = advertised.changed() => self.note_all(),
                event = events.recv() => match event {
                    Ok(Event::Joined(node) | Event::Returned(node) | Event::Updated(node)) => {
                        self.changed.insert(node);
                    }
                    Ok(_) => (),
                    Err(RecvError::Lagged(_)) => self.note_all(),
                    Err(RecvError::Closed) => return,
                },
            }
        }
    }

    fn is_waiting(&self) -> bool {
        !self.changed.is_empty() || !self.due.is_empty()
    }

    fn note_all(&mut self) {
        self.changed.extend(member_ids(&self.gossip, |_| true));
    }

    /// Checks the members whose records changed before the last call.
    fn check(&mut self) {
        let due = mem::replace(&mut self.due, mem::take(&mut self.changed));
        if due.is_empty() {
            return;
        }
        let members: Vec<MemberInfo> = self.gossip.read_members(|all| {
            self.reported.retain(|node| find(all, *node).is_some());
            due.iter().filter_map(|node| find(all, *node)).cloned().collect()
        });
        let own_addrs = self.own_addrs.read();
        let mut conflicts = Vec::new();
        for member in &members {
            if member.standing == MemberStatus::Suspected {
                self.changed.insert(member.node);
            } else if let Some(addr) = conflict(member, |addr| own_addrs.contains(addr))
                && self.reported.insert(member.node)
            {
                conflicts.push((member, addr));
            }
        }
        if let Some((member, addr)) = conflicts.first() {
            let node = member.node;
            let name = &member.name;
            let others = conflicts.len() - 1;
            warn!(%addr, %node, ?name, others, "a member advertises an address of this very node, and cannot be reached there; set advertise on each to an address that only it has");
        }
    }
}

/// Returns an address of a live member, if all that it has lead to this node.
fn conflict(member: &MemberInfo, is_own: impl Fn(&Addr) -> bool) -> Option<&Addr> {
    let is_conflict = member.standing == MemberStatus::Alive && member.addresses.iter().all(is_own);
    member.addresses.first().filter(|_| is_conflict)
}

/// Periods of probes between two checks. A member is judged at the second check after its record
/// has changed. If it is gone, others suspect it by then.
const PROBES_PER_CHECK: u32 = 8;
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use rumormill_gossip::Version;

    use super::*;

    #[test]
    fn members_conflict_if_all_their_addresses_are_own() {
        let check = |addresses: &[&str], standing, expected: Option<&str>| {
            let member = MemberInfo::new(
                NodeId([1; 32]),
                "".into(),
                addresses.iter().map(|addr| addr.parse().unwrap()).collect(),
                standing,
                None,
                Version::default(),
            );
            let found = conflict(&member, |addr| addr.rest().starts_with("172.17.0.1:"));
            assert_eq!(found.map(Addr::to_string).as_deref(), expected, "{addresses:?}");
        };
        let [own, other] = ["tcp://172.17.0.1:7946", "tcp://10.0.0.7:7946"];
        check(&[own], MemberStatus::Alive, Some(own));
        check(&[own], MemberStatus::Failed, None);
        check(&[own, other], MemberStatus::Alive, None);
        check(&[other], MemberStatus::Alive, None);
        check(&[], MemberStatus::Alive, None);
    }
}
