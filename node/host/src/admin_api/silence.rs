//! Tells members that have failed from a node that is cut off from them.
//!
//! Gossip declares silent members failed in both cases. But if none answers, the fault is more likely that of the
//! one node than of all others, and its list of members must not be acted on.
//!
//! A firewall that rejects this node's packets refuses its dials, as the host of a process that has ended does. But
//! only such a host has closed the streams of that process before.

use rumormill_endpoint::Rejection;
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_node::member_lookup::{MAX_FAILURE_SPREAD, find};
use rumormill_transport_api::{IpProtocol, NodeId};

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
        let has_closed = has_closed_last(node, &members);
        let mut ends: Vec<_> =
            troubled.map(|it| (age(it), is_silent(node, it, has_closed))).collect();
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
    let members = node.gossip().members();
    let member = find(&members, id).filter(|it| it.status() == MemberStatus::Failed);
    member.is_some_and(|it| is_silent(node, it, has_closed_last(node, &members)))
}

/// Whether a member that is not alive has neither left, nor a host that reports the end of its process.
fn is_silent(node: &Node, member: &MemberInfo, has_closed_last: bool) -> bool {
    let rejection = node.endpoint().peer_status(member.node).and_then(|status| status.rejection);
    // Other transports have no stream that a host closes. If its own firewall rejects a datagram, the send fails.
    let has_tcp = member.addresses.iter().any(|addr| {
        let info = node.core().registry().describe_addr(addr);
        info.is_ok_and(|info| info.ip_protocol() == Some(IpProtocol::Tcp))
    });
    let has_ended = rejection == Some(Rejection::NoListener) && (has_closed_last || !has_tcp);
    member.status() != MemberStatus::Left && !has_ended
}

/// Whether a member has closed its last stream about when this node last heard any of them.
fn has_closed_last(node: &Node, members: &[MemberInfo]) -> bool {
    let peers: Vec<_> =
        members.iter().filter_map(|it| node.endpoint().peer_status(it.node)).collect();
    let since_heard = peers.iter().filter_map(|peer| peer.last_heard).min();
    let since_close = peers.iter().filter_map(|peer| peer.since_close).min();
    let margin = node.operator().settings().gossip.probe_interval;
    since_close.zip(since_heard).is_some_and(|(close, heard)| close <= heard + margin)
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
    let reach = node.gossip().internals().watch_reach().borrow().count(node.id(), live());
    reach > 0 && live().any(is_heard)
}

/// For how many probe intervals a message shows that its sender answers. No suspicion is over so soon.
const WITNESS_INTERVALS: u32 = 3;
