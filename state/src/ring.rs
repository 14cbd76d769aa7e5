//! The tree over which a change reaches all members. Pure.
//!
//! The members are a ring in the order of their ids. A node sends a change to the members 1, 2, 3, 4, 8,
//! 12, 16, 32 … places after it, and each of them is responsible for the members up to the next one, its
//! *bound*. Ranges never overlap, so each member gets one copy, within 3 hops among 64 members and 5
//! among 1,000.

use std::iter;

use rumormill_transport_api::NodeId;

/// The other members, in the order in which they follow this node.
#[derive(Debug)]
pub(crate) struct Ring {
    own: NodeId,
    members: Vec<NodeId>,
}

impl Ring {
    /// `members` are the other members, by id.
    pub(crate) fn new(own: NodeId, members: impl Iterator<Item = NodeId>) -> Self {
        let mut members: Vec<_> = members.collect();
        let before = members.partition_point(|member| *member < own);
        members.rotate_left(before);
        Self { own, members }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn successor(&self) -> Option<NodeId> {
        self.members.first().copied()
    }

    /// Returns the children before `bound`, each with its own bound. The id of this node as a bound
    /// stands for the whole ring.
    pub(crate) fn children(&self, bound: NodeId) -> Vec<(NodeId, NodeId)> {
        let len = self.members.partition_point(|member| self.is_before(*member, bound));
        let places =
            iter::successors(Some(1_usize), |place| Some(place + (1 << (place.ilog2() & !1))));
        let children: Vec<_> =
            places.take_while(|place| *place <= len).map(|place| self.members[place - 1]).collect();
        let bounds = children.iter().skip(1).copied().chain([bound]);
        children.iter().copied().zip(bounds).collect()
    }

    /// Returns the member that takes over the range of `child`.
    pub(crate) fn substitute(&self, child: NodeId, bound: NodeId) -> Option<NodeId> {
        let next = self.members.partition_point(|member| !self.is_before(child, *member));
        self.members.get(next).copied().filter(|member| self.is_before(*member, bound))
    }

    pub(crate) fn is_before(&self, a: NodeId, b: NodeId) -> bool {
        (a <= self.own, a) < (b <= self.own, b)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_gets_one_copy_within_few_hops() {
        for (len, max_hops) in [(2_u16, 1), (64, 3), (1000, 5)] {
            let id = |index: u16| NodeId(std::array::from_fn(|at| index.to_be_bytes()[at % 2]));
            let all: Vec<_> = (0..len).map(id).collect();
            let origin = id(len / 3);
            let (mut reached, mut open) = (Vec::new(), vec![(origin, origin, 0)]);
            while let Some((node, bound, hops)) = open.pop() {
                assert!(hops <= max_hops);
                reached.push(node);
                let ring = Ring::new(node, all.iter().copied().filter(|other| *other != node));
                open.extend(ring.children(bound).iter().map(|(to, bound)| (*to, *bound, hops + 1)));
            }
            reached.sort_unstable();
            assert_eq!(reached, all);
        }
    }
}
