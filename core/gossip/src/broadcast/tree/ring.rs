//! The ring of the live members, and how a range of it is split.
//!
//! The position of a member is the first eight bytes of its id. Its distance is how far it is behind
//! this node, modulo 2⁶⁴. The children of a node are about 1, 2, 3, 4, 8, 12, 16, 32, 48 … members
//! behind it, so a batch takes about log₄ n hops.

use std::iter::once;

use rumormill_endpoint::Features;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::tree::children::choose_children,
    encoding::{Zone, unpack_features, unpack_zone},
    signed::{accusation::short_id, record::Record},
};

/// The ring as one node sees it. It is computed when a batch or a join needs it, so an idle cluster pays nothing.
#[derive(Debug)]
pub(crate) struct Ring {
    own: u64,
    /// The digest of the table from which it was computed.
    digest: Option<u64>,
    /// By distance. Of members with the same position, one is here, and repair reaches the others.
    members: Vec<NodeId>,
    /// By distance.
    children: Vec<NodeId>,
    /// Whether a batch was passed on, so that there are conns to children.
    pub(crate) has_carried_batch: bool,
    /// The features that some member lacks.
    pub(crate) lacking: Features,
    /// Whether any member has a zone.
    pub(crate) has_zones: bool,
}

/// The members with a distance above `after`, and up to `reach`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) after: u64,
    pub(crate) reach: u64,
}

impl Range {
    pub(crate) const ALL: Self = Self { after: 0, reach: u64::MAX };
}

impl Ring {
    pub(crate) fn new(own: NodeId) -> Self {
        Self {
            own: position(own),
            digest: None,
            members: Vec::new(),
            children: Vec::new(),
            has_carried_batch: false,
            lacking: Features::NONE,
            has_zones: false,
        }
    }

    pub(crate) fn members(&self) -> &[NodeId] {
        &self.members
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.members.binary_search_by_key(&self.distance(node), |it| self.distance(*it)).is_ok()
    }

    pub(crate) fn distance(&self, node: NodeId) -> u64 {
        self.reach(position(node))
    }

    /// The distance of a bound.
    pub(crate) fn reach(&self, bound: u64) -> u64 {
        bound.wrapping_sub(self.own)
    }

    /// The position at a distance.
    pub(crate) fn bound(&self, reach: u64) -> u64 {
        reach.wrapping_add(self.own)
    }

    /// The members of a range, the nearest first.
    pub(crate) fn within(&self, range: Range) -> &[NodeId] {
        let count = |limit| self.members.partition_point(|node| self.distance(*node) <= limit);
        self.members.get(count(range.after)..count(range.reach)).unwrap_or_default()
    }

    /// Splits a range before each child. The first part may have no member.
    pub(crate) fn split(&self, range: Range) -> Vec<Range> {
        let is_inside = |distance: &u64| *distance > range.after && *distance <= range.reach;
        let distances = self.children.iter().map(|child| self.distance(*child));
        let ends = distances.filter(is_inside).map(|distance| distance - 1);
        let mut after = range.after;
        let part = |reach| Range { after: std::mem::replace(&mut after, reach), reach };
        ends.chain(once(range.reach)).map(part).collect()
    }

    /// Computes the ring again if the live members, of which `digest` is the sum, have changed. Returns
    /// whether they have.
    pub(crate) fn refresh<'a>(
        &mut self,
        digest: u64,
        live: impl Iterator<Item = &'a Record>,
    ) -> bool {
        if self.digest.replace(digest) == Some(digest) {
            return false;
        }
        let mut members = Vec::new();
        self.lacking = Features::NONE;
        self.has_zones = false;
        for record in live {
            let features = unpack_features(&record.addresses);
            self.lacking = self.lacking.union(Features::SUPPORTED.difference(features));
            self.has_zones |= unpack_zone(&record.addresses) != Zone::NONE;
            members.push(record.node);
        }
        // Children that are off their places cost a hop, which is worth it only for their conns.
        if !self.has_carried_batch {
            self.children.clear();
        }
        self.set_members(members);
        true
    }

    /// Takes members that are sorted by id, and keeps most children.
    pub(super) fn set_members(&mut self, mut members: Vec<NodeId>) {
        members.dedup_by_key(|node| position(*node));
        members.retain(|node| position(*node) != self.own);
        let before = members.partition_point(|node| position(*node) < self.own);
        members.rotate_left(before);
        self.children = choose_children(&members, &self.children);
        self.members = members;
    }
}

fn position(node: NodeId) -> u64 {
    u64::from_be_bytes(short_id(node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signed::record::tests::record;

    fn ids(count: u32) -> Vec<NodeId> {
        let mut ids: Vec<_> =
            (0..count).map(|number| NodeId(blake3::hash(&number.to_be_bytes()).into())).collect();
        ids.sort();
        ids
    }

    fn ring(own: NodeId, members: &[NodeId]) -> Ring {
        let mut ring = Ring::new(own);
        ring.set_members(members.to_vec());
        ring
    }

    /// Returns the members that get a copy from this one or below it, each with its hops.
    fn spread(own: NodeId, bound: u64, members: &[NodeId]) -> Vec<(NodeId, u32)> {
        let (ring, mut copies) = (ring(own, members), Vec::new());
        for part in ring.split(Range { after: 0, reach: ring.reach(bound) }) {
            let Some(forwarder) = ring.within(part).first() else { continue };
            copies.push((*forwarder, 1));
            let below = spread(*forwarder, ring.bound(part.reach), members);
            copies.extend(below.into_iter().map(|(node, hops)| (node, hops + 1)));
        }
        copies
    }

    #[test]
    fn each_member_gets_one_copy_in_few_hops() {
        for (count, max_hops) in [(1, 0), (2, 1), (5, 1), (32, 3), (1000, 5)] {
            let members = ids(count);
            let origin = members[members.len() / 3];
            let mut copies = spread(origin, position(origin).wrapping_sub(1), &members);
            assert_eq!(copies.iter().map(|(_, hops)| *hops).max().unwrap_or(0), max_hops);
            copies.push((origin, 0));
            copies.sort();
            assert!(copies.iter().map(|(node, _)| node).eq(&members), "among {count}");
        }
    }

    #[test]
    fn children_are_kept_only_after_a_batch() {
        for (has_carried_batch, last_child) in [(false, 8), (true, 9)] {
            let records: Vec<_> = (1..=10).map(|byte| record(byte, 1, 1)).collect();
            let mut ring = Ring::new(NodeId([0; 32]));
            ring.refresh(1, records[1..].iter());
            ring.has_carried_batch = has_carried_batch;
            ring.refresh(2, records.iter());
            assert_eq!(ring.children.last(), Some(&NodeId([last_child; 32])));
        }
    }

    #[test]
    fn a_join_changes_only_near_children() {
        let mut members = ids(1000);
        let joiner = members.remove(20);
        let mut ring = ring(members[0], &members);
        let before = ring.children.clone();
        members.insert(20, joiner);
        ring.set_members(members);
        assert_eq!((ring.children.len(), &ring.children), (15, &before));
        assert!(ring.contains(joiner) && ring.within(Range::ALL).len() == 999);
    }
}
