//! Reads the list of members without copying it. A task that copies it regularly would cost a node more
//! with each member.

#[cfg(feature = "admin")]
use rumormill_endpoint::PeerStatus;
use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_transport_api::NodeId;

/// Returns a member of a list that is sorted by id.
pub(crate) fn find(members: &[MemberInfo], node: NodeId) -> Option<&MemberInfo> {
    members.binary_search_by_key(&node, |member| member.node).ok().map(|index| &members[index])
}

/// Returns the ids of the members that are wanted, in order.
pub(crate) fn member_ids(gossip: &Gossip, is_wanted: impl Fn(&MemberInfo) -> bool) -> Vec<NodeId> {
    gossip.read_members(|all| all.iter().filter(|it| is_wanted(it)).map(|it| it.node).collect())
}

/// Whether a conn to the member is open. Without one it is known only if no address leads to the
/// member: those that were not needed yet may do so.
#[cfg(feature = "admin")]
pub(crate) fn is_reachable(member: &MemberInfo, peer: &PeerStatus) -> Option<bool> {
    let has_failed = |addr| peer.failures.iter().any(|(failed, _)| failed == addr);
    if peer.route.is_some() {
        Some(true)
    } else {
        member.addresses.iter().all(has_failed).then_some(false)
    }
}
