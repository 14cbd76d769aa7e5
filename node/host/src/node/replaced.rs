//! Finds the failed members that another node has replaced under their name, as a new pod does.
//!
//! They raise no alert. Gossip still dials them, since a partition looks the same from one side.

use std::{collections::BTreeMap, time::Duration};

use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_transport_api::NodeId;

use super::Node;

/// Returns the replaced ones among the members of a node, each with its successor.
pub(crate) fn successors(node: &Node, members: &[MemberInfo]) -> BTreeMap<NodeId, NodeId> {
    let name = node.name();
    find((node.id(), &name), members, |id| node.gossip().status_since(id).unwrap_or_default())
}

fn find(
    (own_id, own_name): (NodeId, &str),
    members: &[MemberInfo],
    status_age: impl Fn(NodeId) -> Duration,
) -> BTreeMap<NodeId, NodeId> {
    let named = || members.iter().filter(|member| !member.name.is_empty());
    let rank = |member: &MemberInfo| (member.status().is_live(), member.version.epoch);
    let mut latest = BTreeMap::new();
    for member in named() {
        let known = latest.entry(&*member.name).or_insert(member);
        if rank(member) > rank(known) {
            *known = member;
        }
    }
    let successor = |failed: &MemberInfo| {
        if &*failed.name == own_name {
            return Some(own_id);
        }
        let next = latest.get(&*failed.name).filter(|next| next.node != failed.node)?;
        // A successor that has gone since does not bring the failure back, as when a set shrinks.
        let has_outlived = || status_age(next.node) <= status_age(failed.node) + MAX_DETECTION_TIME;
        (next.status().is_live() || has_outlived()).then_some(next.node)
    };
    let failed = named().filter(|member| member.status() == MemberStatus::Failed);
    failed.filter_map(|member| Some((member.node, successor(member)?))).collect()
}

/// How much later a failure may be known than the end of the successor. A member that fails even later
/// has outlived its namesake, and is not replaced.
const MAX_DETECTION_TIME: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use rumormill_gossip::{
        MemberStatus::{Alive, Failed, Left, Suspected},
        Version,
    };

    use super::*;

    /// Takes members in the order of their starts, with name, status and its age in minutes. They have
    /// the numbers from 1, and the node itself has 0.
    fn replaced(members: &[(&str, MemberStatus, u64)]) -> Vec<(u8, u8)> {
        let info = |(&(name, standing, _), number): (&(&str, MemberStatus, u64), u8)| {
            MemberInfo::new(
                NodeId([number; 32]),
                name.into(),
                Vec::new(),
                standing,
                None,
                Version { epoch: number.into(), n: 0 },
            )
        };
        let infos: Vec<_> = members.iter().zip(1..).map(info).collect();
        let age = |node: NodeId| Duration::from_secs(60 * members[usize::from(node.0[0]) - 1].2);
        let found = find((NodeId([0; 32]), "own"), &infos, age);
        found.into_iter().map(|(old, new)| (old.0[0], new.0[0])).collect()
    }

    #[test]
    fn a_failed_member_is_replaced_by_a_live_one_with_its_name() {
        assert_eq!(replaced(&[("a", Failed, 9), ("a", Alive, 1), ("b", Failed, 9)]), [(1, 2)]);
        assert_eq!(replaced(&[("a", Suspected, 1), ("a", Failed, 9)]), [(2, 1)]);
        assert_eq!(replaced(&[("own", Failed, 9), ("own", Left, 9)]), [(1, 0)]);
        assert_eq!(replaced(&[("", Failed, 9), ("", Alive, 1)]), []);
    }

    #[test]
    fn only_the_last_end_of_a_name_counts() {
        assert_eq!(replaced(&[("a", Failed, 9), ("a", Left, 1)]), [(1, 2)]);
        assert_eq!(replaced(&[("a", Failed, 9), ("a", Failed, 1)]), [(1, 2)]);
        assert_eq!(replaced(&[("a", Left, 9), ("a", Failed, 1)]), []);
        assert_eq!(replaced(&[("a", Failed, 1), ("a", Left, 9)]), [], "the first one ran longer");
    }
}
