//! The list of members that users see. Only the entries of members that have changed are replaced.

use std::collections::BTreeSet;

use bytes::Bytes;
use rumormill_transport_api::{Addr, NodeId};
use tokio::sync::{broadcast, watch};

use crate::{
    Member, MemberInfo, MemberStatus, Reach, RecordState, Signer, Swim, Time,
    driver::{Gossip, internals::GossipInternals},
    ordered_watch, unpack, unpack_broker,
};

impl Gossip {
    /// Calls `read` with the [members](Self::members), which are not copied. Gossip waits meanwhile.
    #[doc(hidden)]
    pub fn read_members<T>(&self, read: impl FnOnce(&[MemberInfo]) -> T) -> T {
        read(&self.members.borrow())
    }

    /// Returns receivers of this node's own entry and of the other members. Both end with the membership.
    #[doc(hidden)]
    pub fn watch_records(&self) -> (watch::Receiver<MemberInfo>, watch::Receiver<Vec<MemberInfo>>) {
        (self.own_member.clone(), self.members.unordered())
    }
}

impl GossipInternals<'_> {
    /// Returns a future that ends at the first change of the members after this call, with false if the membership has
    /// ended. Unlike the receivers of [`watch_records`](Gossip::watch_records), such futures wake in a repeatable order.
    pub fn members_changed(&self) -> impl Future<Output = bool> + use<> {
        let mut members = self.members.clone();
        drop(members.borrow_and_update());
        async move { members.changed().await.is_ok() }
    }

    /// Returns a receiver of which members this node reaches while most are silent.
    pub fn watch_reach(&self) -> watch::Receiver<Reach> {
        self.reach.clone()
    }

    /// The channel of the members that an operator has had forgotten or removed, once they are not listed.
    pub fn removals(&self) -> &broadcast::Sender<NodeId> {
        &self.removals
    }
}

/// What is published about the members. Each list is sorted by id.
#[derive(Debug)]
pub(super) struct MemberList {
    pub(super) removals: broadcast::Sender<NodeId>,
    pub(super) members: ordered_watch::Sender<Vec<MemberInfo>>,
    pub(super) reach: watch::Sender<Reach>,
    /// Since when each member has its status.
    pub(super) status_times: watch::Sender<Vec<StatusTime>>,
    /// The addresses of the brokers of live members.
    pub(super) brokers: watch::Sender<Vec<(NodeId, Addr)>>,
}

/// Since when users see a member as they do now. Its refutations, and suspicions that are not reported, change nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct StatusTime {
    pub(super) node: NodeId,
    pub(super) since: Time,
    /// The epoch of the member, and its status unless it is degraded.
    shown: (u64, Option<MemberStatus>),
}

/// The removals that are kept for a slow receiver. Beyond it, the oldest are dropped.
const MAX_REMOVALS: usize = 256;

impl Default for MemberList {
    fn default() -> Self {
        Self {
            removals: broadcast::Sender::new(MAX_REMOVALS),
            members: ordered_watch::Sender::default(),
            reach: watch::Sender::default(),
            status_times: watch::Sender::default(),
            brokers: watch::Sender::default(),
        }
    }
}

impl MemberList {
    /// Adds, replaces or removes the entries of these nodes.
    pub(super) fn update(&self, swim: &Swim<impl Signer>, changed: &BTreeSet<NodeId>, now: Time) {
        if changed.is_empty() {
            return;
        }
        let members = || changed.iter().map(|node| (*node, swim.member(*node)));
        self.status_times.send_modify(|times| {
            for (node, member) in members() {
                let index = times.binary_search_by_key(&node, |time| time.node);
                let old = index.ok().map(|index| times[index]);
                let new = member.map(|member| {
                    let status = (!swim.is_degraded(node)).then(|| swim.reported_status(member));
                    let shown = (member.record().version.epoch, status);
                    old.filter(|old| old.shown == shown).unwrap_or(StatusTime {
                        node,
                        since: now,
                        shown,
                    })
                });
                replace(times, |time| time.node, node, new.into_iter());
            }
        });
        self.members.send_modify(|infos| {
            for (node, member) in members() {
                replace(infos, |info| info.node, node, member.map(|it| info(swim, it)).into_iter());
            }
        });
        self.brokers.send_if_modified(|brokers| {
            let mut is_modified = false;
            for (node, member) in members() {
                let new = member.map(broker_addrs).unwrap_or_default();
                let old = replace(brokers, |broker| broker.0, node, new.iter().cloned());
                is_modified |= old != new;
            }
            is_modified
        });
        for node in changed.iter().filter(|node| swim.is_forgotten(**node)) {
            // An error means that there is no receiver.
            self.removals.send(*node).ok();
        }
    }
}

/// Replaces the entries of `node` in a list that is sorted by `id`. Returns the former ones.
fn replace<T>(
    list: &mut Vec<T>,
    id: impl Fn(&T) -> NodeId,
    node: NodeId,
    entries: impl ExactSizeIterator<Item = T>,
) -> Vec<T> {
    let start = list.partition_point(|entry| id(entry) < node);
    let end = list.partition_point(|entry| id(entry) <= node);
    list.splice(start..end, entries).collect()
}

fn info(swim: &Swim<impl Signer>, member: &Member) -> MemberInfo {
    let record = member.record();
    MemberInfo {
        node: record.node,
        name: record.name.clone(),
        addresses: unpack_all(&record.addresses),
        standing: swim.reported_status(member),
        metadata: swim.metadata(record.node),
        version: record.version,
    }
}

fn broker_addrs(member: &Member) -> Vec<(NodeId, Addr)> {
    let record = member.record();
    let addresses = record.addresses.iter().filter(|_| member.status().is_live());
    addresses.filter_map(|bytes| Some((record.node, unpack_broker(bytes).ok()?))).collect()
}

/// Returns the addresses that this version can read.
pub(super) fn unpack_all(addresses: &[Bytes]) -> Vec<Addr> {
    addresses.iter().filter_map(|bytes| unpack(bytes).ok()).collect()
}

/// Publishes the entry of this node, if it has signed a new record.
pub(super) fn update_own(sender: &watch::Sender<MemberInfo>, swim: &Swim<impl Signer>) {
    if sender.borrow().version != swim.own().version {
        sender.send_replace(own_info(swim));
    }
}

pub(super) fn own_info(swim: &Swim<impl Signer>) -> MemberInfo {
    let record = swim.own();
    let is_alive = record.state == RecordState::Alive;
    MemberInfo {
        node: record.node,
        name: record.name.clone(),
        addresses: unpack_all(&record.addresses),
        standing: if is_alive { MemberStatus::Alive } else { MemberStatus::Left },
        metadata: Some(swim.own_metadata()),
        version: record.version,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::{
        Config, Input, Profile, Start, TestSigner,
        message::{Body, encode_body, encode_record},
        signed::record::tests::record,
    };

    #[test]
    fn only_the_entries_of_changed_members_are_replaced() {
        let (mut rng, now) = (StdRng::seed_from_u64(7), Time(Duration::from_secs(1_000_000)));
        let start =
            Start { cluster: "test".into(), session: 1, epoch: 1, profile: Profile::default() };
        let node = |byte| NodeId([byte; 32]);
        let mut swim = Swim::new(Config::lan(), TestSigner(node(0)), start, now, &mut rng).unwrap();
        let list = MemberList::default();
        let mut learn = |records: &[(u8, u32)], changed: &[u8]| {
            let mut bytes = encode_body(&Body::Gossip);
            records.iter().for_each(|(byte, n)| bytes.extend(encode_record(&record(*byte, 1, *n))));
            swim.handle(now, Input::Received { from: node(1), bytes: bytes.freeze() }, &mut rng);
            list.update(&swim, &changed.iter().copied().map(node).collect(), now);
            let members = list.members.subscribe();
            members.borrow().iter().map(|info| (info.node.0[0], info.version.n)).collect::<Vec<_>>()
        };
        assert_eq!(learn(&[(3, 1), (1, 1)], &[1, 3, 9]), [(1, 1), (3, 1)]);
        assert_eq!(learn(&[(1, 2), (2, 1), (3, 2)], &[2, 3]), [(1, 1), (2, 1), (3, 2)]);
    }
}
