//! The last versions of forgotten members, so that no replay brings them back.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    signed::record::{Record, Version},
    time::Time,
};

/// A bounded number of tombstones; beyond it, the oldest are removed.
#[derive(Debug)]
pub(crate) struct Tombstones {
    tombstones: BTreeMap<NodeId, Tombstone>,
    oldest: BTreeSet<(Time, NodeId)>,
    capacity: usize,
}

/// What is kept of a forgotten member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tombstone {
    /// The version of its last record.
    pub(crate) version: Version,
    /// The session of that record.
    pub(crate) session: u64,
    pub(crate) cause: Removal,
    since: Time,
}

/// Why a member was removed from the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    /// It had failed or left long ago, or there was no room.
    Expired,
    /// A user asked for it, here or at another member. Members that still know it are notified.
    Requested,
}

impl Tombstones {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { tombstones: BTreeMap::new(), oldest: BTreeSet::new(), capacity }
    }

    /// Adds a tombstone for a member with this last record.
    pub(crate) fn insert(&mut self, record: &Record, cause: Removal, now: Time) {
        let Record { node, version, session, .. } = *record;
        self.remove(node);
        if self.capacity <= self.tombstones.len()
            && let Some((_, oldest)) = self.oldest.first().copied()
        {
            self.remove(oldest);
        }
        self.tombstones.insert(node, Tombstone { version, session, cause, since: now });
        self.oldest.insert((now, node));
    }

    /// Whether a tombstone of this node would displace no other.
    pub(crate) fn has_room_for(&self, node: NodeId) -> bool {
        self.tombstones.len() < self.capacity || self.tombstones.contains_key(&node)
    }

    /// The tombstone of a member, if this version is not newer.
    pub(crate) fn get(&self, node: NodeId, version: Version) -> Option<&Tombstone> {
        self.tombstones.get(&node).filter(|tombstone| version <= tombstone.version)
    }

    /// Notes that a user asked to forget a member that was forgotten before. Returns its last version.
    pub(crate) fn request(&mut self, node: NodeId) -> Option<Version> {
        let tombstone = self.tombstones.get_mut(&node)?;
        tombstone.cause = Removal::Requested;
        Some(tombstone.version)
    }

    /// Removes the tombstone of a member that is back.
    pub(crate) fn remove(&mut self, node: NodeId) {
        if let Some(tombstone) = self.tombstones.remove(&node) {
            self.oldest.remove(&(tombstone.since, node));
        }
    }

    /// Removes the tombstones that are older than `age`.
    pub(crate) fn expire(&mut self, now: Time, age: Duration) {
        while let Some((since, node)) = self.oldest.first().copied() {
            if now.since(since) < age {
                return;
            }
            self.remove(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signed::record::tests::record;

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    #[test]
    fn forgotten_members_return_only_with_a_later_version() {
        let mut tombstones = Tombstones::new(2);
        let mut insert = |byte, n, seconds| {
            tombstones.insert(&record(byte, 1, n), Removal::Expired, at(seconds));
        };
        insert(1, 5, 0);
        insert(2, 1, 1);
        let holds = |tombstones: &Tombstones, byte, n| {
            tombstones.get(NodeId([byte; 32]), Version { epoch: 1, n }).is_some()
        };
        assert!(holds(&tombstones, 1, 5) && holds(&tombstones, 1, 4));
        assert!(!holds(&tombstones, 1, 6) && !holds(&tombstones, 3, 1));
        tombstones.insert(&record(3, 1, 1), Removal::Expired, at(2));
        assert!(!holds(&tombstones, 1, 5), "there was room for two");
        tombstones.expire(at(11), Duration::from_secs(10));
        assert!(!holds(&tombstones, 2, 1) && holds(&tombstones, 3, 1));
        tombstones.remove(NodeId([3; 32]));
        assert!(tombstones.tombstones.is_empty() && tombstones.oldest.is_empty());
    }
}
