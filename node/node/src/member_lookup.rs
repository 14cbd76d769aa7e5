//! Reads the list of members without copying it. A task that copies it regularly would cost a node more
//! with each member.

use std::time::Duration;

use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_transport_api::NodeId;

/// Returns a member of a list that is sorted by id.
pub fn find(members: &[MemberInfo], node: NodeId) -> Option<&MemberInfo> {
    members.binary_search_by_key(&node, |member| member.node).ok().map(|index| &members[index])
}

/// Returns the ids of the members that are wanted, in order.
pub fn member_ids(gossip: &Gossip, is_wanted: impl Fn(&MemberInfo) -> bool) -> Vec<NodeId> {
    gossip.read_members(|all| all.iter().filter(|it| is_wanted(it)).map(|it| it.node).collect())
}

/// Failures of members that are further apart have different causes.
pub const MAX_FAILURE_SPREAD: Duration = Duration::from_secs(120);
