//! Tells members that have failed from a node that is cut off from them.
//!
//! Gossip declares silent members failed in both cases. But if none answers, the fault is more likely that of the
//! one node than of all others, and its list of members must not be acted on.

use rumormill_endpoint::Rejection;
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_node::member_lookup::MAX_FAILURE_SPREAD;
use rumormill_transport_api::NodeId;

use crate::node::Node;

/// Whether a node hears its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Silence {
    /// A member answers, or the last one has left or crashed, or there was none.
    None,
    /// The only other member is silent, which may be the fault of either side.
    OfOne,
    /// Several members have fallen silent together, and no other answers.
    OfAll,
}

impl Silence {
    pub(super) fn at(node: &Node) -> Self {
        let members = node.gossip().members();
        if has_witness(node, &members) {
            return Self::None;
        }
        let is_alive = |member: &MemberInfo| member.status() == MemberStatus::Alive;
        let troubled = members.iter().filter(|member| !is_alive(member));
        let age = |member: &MemberInfo| node.gossip().status_since(member.node).unwrap_or_default();
        let mut ends: Vec<_> = troubled.map(|it| (age(it), is_silent(node, it))).collect();
        ends.sort_unstable();
        // A leave or a crash shows that the network has worked after the earlier failures.
        let mut silent = ends.iter().take_while(|(_, is_silent)| *is_silent).map(|(age, _)| *age);
        match (silent.next(), silent.next()) {
            (None, _) => Self::None,
            (Some(last), Some(before)) if before <= last + MAX_FAILURE_SPREAD => Self::OfAll,
            // Members are probed one by one, so one can fail before the next is even suspected.
            (Some(last), _) if last <= MAX_FAILURE_SPREAD && members.iter().any(is_alive) => {
                Self::OfAll
            }
            (Some(_), _) => Self::OfOne,
        }
    }
}

/// Whether a member is listed as failed only because it does not answer.
pub(super) fn has_failed_silently(node: &Node, id: NodeId) -> bool {
    let member =
        node.gossip().read_members(|all| rumormill_node::member_lookup::find(all, id).cloned());
    member.is_some_and(|it| it.status() == MemberStatus::Failed && is_silent(node, &it))
}

/// Whether a member that is not alive has neither left, nor a host that reports the end of its process.
fn is_silent(node: &Node, member: &MemberInfo) -> bool {
    let rejection = node.endpoint().peer_status(member.node).and_then(|status| status.rejection);
    member.status() != MemberStatus::Left && rejection != Some(Rejection::NoListener)
}

/// Whether a live member answers. Its status does not show that, since members are probed one by one.
fn has_witness(node: &Node, members: &[MemberInfo]) -> bool {
    let live = || members.iter().filter(|it| it.status().is_live()).map(|it| it.node);
    let limit = node.operator().settings().gossip.probe_interval * WITNESS_INTERVALS;
    let is_heard = |id| {
        let silence = node.endpoint().peer_status(id).and_then(|status| status.last_heard);
        silence.is_some_and(|silence| silence <= limit)
    };
    // A node whose own packets are lost still hears members, but its sweep gets no reply.
    let reach = node.gossip().watch_reach().borrow().count(node.id(), live());
    reach > 0 && live().any(is_heard)
}

/// For how many probe intervals a message shows that its sender answers. No suspicion is over so soon.
const WITNESS_INTERVALS: u32 = 3;
