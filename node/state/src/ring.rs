//! How a change of a state or of a shared value reaches all members: who is next, when to give up, and what
//! was passed on already. Pure.
//!
//! The members are a ring in the order of their ids. A node sends a change to the members about 1, 2, 3, 4, 8,
//! 12, 16, 32 … places after it, and each of them is responsible for the members up to the next one, its
//! *bound*. Ranges never overlap, so each member gets one copy, after about 3 hops among 64 members and 5
//! among 1,000.

use std::mem;

use rumormill_gossip::choose_children;
use rumormill_transport_api::NodeId;

use crate::view::{Member, View};

/// The other members, in the order in which they follow this node.
#[derive(Debug)]
pub(crate) struct Ring {
    own: NodeId,
    members: Vec<NodeId>,
    /// In the same order.
    children: Vec<NodeId>,
}

/// A push to one member, which passes it on to the members before `bound`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hop {
    pub(crate) to: NodeId,
    pub(crate) bound: NodeId,
    /// How many members of the range have failed to take the push.
    takeovers: u8,
}

/// The widest bound up to which one change was passed on, and how often that was done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Forwarded(Option<(NodeId, u8)>);

impl Ring {
    /// `members` are the other members, by id.
    pub(crate) fn new(own: NodeId, members: impl Iterator<Item = NodeId>) -> Self {
        let mut members: Vec<_> = members.collect();
        let before = members.partition_point(|member| *member < own);
        members.rotate_left(before);
        let children = choose_children(&members, &[]);
        Self { own, members, children }
    }

    /// Replaces the members, and keeps most children.
    pub(crate) fn set_members(&mut self, members: impl Iterator<Item = NodeId>) {
        let former = mem::replace(self, Self::new(self.own, members)).children;
        self.children = choose_children(&self.members, &former);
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
        let len = self.children.partition_point(|child| self.is_before(*child, bound));
        let children = &self.children[..len];
        let bounds = children.iter().skip(1).copied().chain([bound]);
        children.iter().copied().zip(bounds).collect()
    }

    /// Returns the pushes that pass a change on to the members before `bound`. A suspected child gets the
    /// change, too, but the next member serves its range.
    pub(crate) fn hops(&self, bound: NodeId, view: &View) -> Vec<Hop> {
        let hop = |to, bound| Hop { to, bound, takeovers: 0 };
        let mut hops = Vec::new();
        for (child, bound) in self.children(bound) {
            let is_suspected = view.get(child).is_some_and(Member::is_suspected);
            match self.substitute(child, bound).filter(|_| is_suspected) {
                Some(next) => hops.extend([hop(child, next), hop(next, bound)]),
                None => hops.push(hop(child, bound)),
            }
        }
        hops
    }

    /// Returns the push that replaces a failed one; `None` if the rest of its range is left to repair.
    pub(crate) fn takeover(&self, failed: Hop) -> Option<Hop> {
        let to = self.substitute(failed.to, failed.bound)?;
        let takeovers = failed.takeovers + 1;
        (takeovers <= MAX_TAKEOVERS).then_some(Hop { to, bound: failed.bound, takeovers })
    }

    /// Returns the member that takes over the range of `child`.
    fn substitute(&self, child: NodeId, bound: NodeId) -> Option<NodeId> {
        let next = self.members.partition_point(|member| !self.is_before(child, *member));
        self.members.get(next).copied().filter(|member| self.is_before(*member, bound))
    }

    fn is_before(&self, a: NodeId, b: NodeId) -> bool {
        (a <= self.own, a) < (b <= self.own, b)
    }
}

impl Hop {
    /// Returns a push that its receiver does not pass on.
    pub(crate) fn only(to: NodeId) -> Self {
        Self { to, bound: id_after(to), takeovers: 0 }
    }
}

impl Forwarded {
    /// Returns whether a copy of the change has to be passed on up to `bound`, and notes that it is. Bounds
    /// are not signed, so a wider one is served once more, and a replay causes nothing beyond that.
    pub(crate) fn admit(&mut self, ring: &Ring, bound: NodeId) -> bool {
        let count = match self.0 {
            None => 1,
            Some((widest, count)) if count < MAX_FORWARDS && ring.is_before(widest, bound) => {
                count + 1
            }
            Some(_) => return false,
        };
        self.0 = Some((bound, count));
        true
    }
}

/// Returns the next id in the ring, which is the bound of a push that `node` does not pass on.
pub(crate) fn id_after(mut node: NodeId) -> NodeId {
    for byte in node.0.iter_mut().rev() {
        *byte = byte.wrapping_add(1);
        if *byte != 0 {
            break;
        }
    }
    node
}

/// How many further members of a range are tried. If they fail too, the sender is probably at fault.
const MAX_TAKEOVERS: u8 = 6;
/// How often a node passes one change on.
const MAX_FORWARDS: u8 = 2;

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, iter};

    use super::*;

    fn ring() -> Ring {
        Ring::new(NodeId([0; 32]), (1..64).map(|byte| NodeId([byte; 32])))
    }

    #[test]
    fn few_members_take_over_a_range() {
        let ring = ring();
        let last = ring.hops(NodeId([0; 32]), &View::default()).pop();
        let tried = iter::successors(last, |hop| ring.takeover(*hop));
        assert!(tried.map(|hop| hop.to.0[0]).eq(48..=54));
    }

    #[test]
    fn a_change_is_passed_on_again_only_once_and_for_a_wider_range() {
        let mut forwarded = Forwarded::default();
        let admitted = [8, 8, 4, 16, 32].map(|byte| forwarded.admit(&ring(), NodeId([byte; 32])));
        assert_eq!(admitted, [true, false, false, true, false]);
    }

    #[test]
    fn a_growing_ring_keeps_most_children_and_their_order() {
        let id = |index: u8| NodeId([index.wrapping_mul(157); 32]);
        let mut ring = Ring::new(id(0), iter::empty());
        let mut members = BTreeSet::new();
        let mut kept = BTreeSet::new();
        let mut exact = BTreeSet::new();
        for index in 1..=200 {
            members.insert(id(index));
            ring.set_members(members.iter().copied());
            assert!(ring.children.is_sorted_by(|one, next| one < next));
            kept.extend(ring.children.clone());
            exact.extend(Ring::new(id(0), members.iter().copied()).children);
        }
        assert!(2 * kept.len() < exact.len(), "{} and {}", kept.len(), exact.len());
    }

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
