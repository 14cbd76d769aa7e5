//! Chooses the children of a node in a ring, for the tree of broadcasts and for that of states.

use std::iter;

use rumormill_transport_api::NodeId;

/// Returns the members about 1, 2, 3, 4, 8, 12, 16, 32 … places behind a node, of those that follow it in this order.
///
/// A former child stays while it is near any of the places, or each join would cost every node new conns.
pub fn choose_children(members: &[NodeId], former: &[NodeId]) -> Vec<NodeId> {
    let child = |place: usize| {
        // Half of the way to the places before and behind, so that the children keep their order.
        let first = place - step_after(place - 1) / 2;
        let last = (place + (step_after(place) - 1) / 2).min(members.len());
        let kept = members[first - 1..last].iter().find(|member| former.contains(member));
        *kept.unwrap_or(&members[place - 1])
    };
    let children: Vec<_> = places(members.len()).map(child).collect();
    debug_assert_eq!(children.first(), members.first(), "invariant: no member is left out");
    children
}

/// Returns the places of the children among so many other members.
fn places(len: usize) -> impl Iterator<Item = usize> {
    iter::successors(Some(1), |place| Some(place + step_after(*place)))
        .take_while(move |it| *it <= len)
}

/// Returns the distance between the places of children from this place on: 1, 4, 16 and so on.
fn step_after(place: usize) -> usize {
    1 << (place.max(1).ilog2() & !1)
}
