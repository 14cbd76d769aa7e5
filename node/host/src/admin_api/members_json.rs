//! The members and how the node reaches them, as JSON.

use std::{collections::BTreeMap, time::Duration};

use rumormill_endpoint::{PeerStatus, RouteFault, RouteVerdict};
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_node::{member_lookup::find, routes};
use rumormill_state::{MemberState, Readiness};
use rumormill_transport_api::{Addr, HostPort, NodeId};
use tokio::sync::watch;

use super::event_log::EventLog;
use crate::{
    json::{self, AddressFailure, FailedTransport, Member, NamedNode, Payload, Routes, texts},
    node::{Node, Tags, replaced::successors},
};

/// How the node reaches a member, and for how long the member has had its status.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberReach {
    /// `None` if the endpoint does not know the member.
    pub(super) peer: Option<PeerStatus>,
    pub(super) verdict: Option<RouteVerdict>,
    pub(super) status_age: Option<Duration>,
    /// The member that has reported the suspicion or the failure of this one.
    pub(super) reported_by: Option<NodeId>,
    /// Its tags at the time of that report.
    pub(super) last_tags: Tags,
}

impl MemberReach {
    pub(super) fn of(node: &Node, member: NodeId) -> Self {
        let peer = node.endpoint().peer_status(member);
        let verdict = node.endpoint().route_verdict(member);
        Self { peer, verdict, status_age: node.gossip().status_since(member), ..Self::default() }
    }

    /// Whether a conn to the member is open. Without one it is known only if no address leads to the
    /// member: those that were not needed yet may do so.
    fn is_reachable(&self, member: &MemberInfo) -> Option<bool> {
        let peer = self.peer.clone().unwrap_or_default();
        let has_failed = |addr| peer.failures.iter().any(|(failed, _)| failed == addr);
        let is_lost = match &self.verdict {
            Some(verdict) if member.standing.is_live() => {
                verdict.fault == Some(RouteFault::Unreachable)
            }
            _ => member.addresses.iter().all(has_failed),
        };
        if peer.route.is_some() { Some(true) } else { is_lost.then_some(false) }
    }
}

/// The members of a node, each with the one that has reported it according to the log.
pub(super) fn of_node(node: &Node, log: &watch::Receiver<EventLog>) -> Vec<Member> {
    // Copied, so that no event has to wait.
    let reports = log.borrow().reports().clone();
    let reach = |id| MemberReach {
        reported_by: reports.reporter(id),
        last_tags: reports.tags(id),
        ..MemberReach::of(node, id)
    };
    members(node, &node.gossip().members(), reach)
}

/// All members by id, including the node itself. All have the same fields.
pub(super) fn members(
    node: &Node,
    others: &[MemberInfo],
    reach: impl Fn(NodeId) -> MemberReach,
) -> Vec<Member> {
    let own = Member {
        node: node.id().to_string(),
        name: node.name().into(),
        status: member_status(MemberStatus::Alive),
        is_self: true,
        addresses: texts(&own_addresses(node)),
        advertised: Some(texts(&node.operator().advertised())),
        ..Member::default()
    };
    let degraded = node.gossip().degraded_members();
    let with_state = |id, row| match node.state().internals().known_state(id) {
        Some(state) => Member {
            tags: tags_of(Some(&state)),
            readiness: Some(state.readiness().to_string()),
            ..row
        },
        None if degraded.contains(&id) => {
            Member { readiness: Some(Readiness::Degraded.to_string()), ..row }
        }
        None => row,
    };
    let successors = successors(node, others);
    let other = |other: &MemberInfo| {
        let replaced_by = successors.get(&other.node).map(ToString::to_string);
        with_state(other.node, Member { replaced_by, ..member(other, &reach(other.node)) })
    };
    let mut rows: Vec<_> = others.iter().map(other).collect();
    rows.insert(others.partition_point(|other| other.node < node.id()), with_state(node.id(), own));
    rows
}

/// The addresses at which the node listens. If one of them is unspecified, such as `0.0.0.0`, no
/// peer could dial it, so these are the advertised ones.
pub(super) fn own_addresses(node: &Node) -> Vec<Addr> {
    let is_unspecified = |addr: &Addr| match HostPort::parse(addr) {
        Ok(HostPort::Socket(socket)) => socket.ip().is_unspecified(),
        _ => false,
    };
    let listen = node.addresses();
    if listen.iter().any(is_unspecified) { node.operator().advertised() } else { listen }
}

pub(super) fn tags_of(state: Option<&MemberState>) -> BTreeMap<String, String> {
    let tags = state.into_iter().flat_map(MemberState::tags);
    tags.map(|(name, value)| (name.into(), value.into())).collect()
}

/// Returns the number of other members that are shown as degraded, by their status.
pub(super) fn count_degraded(node: &Node, others: &[MemberInfo]) -> BTreeMap<String, u64> {
    let degraded = node.gossip().degraded_members();
    let is_degraded = |member: &&MemberInfo| match node.state().internals().known_state(member.node)
    {
        Some(state) => member.standing.is_live() && state.readiness() == Readiness::Degraded,
        None => degraded.contains(&member.node),
    };
    let mut counts = BTreeMap::new();
    for member in others.iter().filter(is_degraded) {
        *counts.entry(member_status(member.standing)).or_default() += 1;
    }
    counts
}

/// Returns the number of live members that this node cannot reach.
pub(super) fn count_unreachable(
    others: &[MemberInfo],
    reach: impl Fn(NodeId) -> MemberReach,
) -> usize {
    let live = others.iter().filter(|member| member.standing.is_live());
    live.filter(|member| reach(member.node).is_reachable(member) == Some(false)).count()
}

/// Returns the members on a fallback by the transport that has failed, and the relayed ones.
pub(super) fn fallbacks(node: &Node, others: &[MemberInfo]) -> BTreeMap<String, Vec<NamedNode>> {
    let named = |id: &NodeId| NamedNode {
        node: id.to_string(),
        name: find(others, *id).map(|member| member.name.to_string()).unwrap_or_default(),
    };
    let by_transport = routes::fallbacks(&routes::faulty_routes(node.endpoint(), others));
    by_transport
        .into_iter()
        .map(|(transport, ids)| (transport, ids.iter().map(named).collect()))
        .collect()
}

pub(super) fn member_status(status: MemberStatus) -> String {
    let name = match status {
        MemberStatus::Alive => "alive",
        MemberStatus::Suspected => "suspected",
        MemberStatus::Failed => "failed",
        MemberStatus::Left => "left",
    };
    name.into()
}

fn member(member: &MemberInfo, reach: &MemberReach) -> Member {
    let peer = reach.peer.clone().unwrap_or_default();
    let failure = |(addr, reason): &(Addr, Box<str>)| AddressFailure {
        address: addr.to_string(),
        reason: reason.to_string(),
    };
    let route = peer.route.as_ref();
    let seconds = |duration: Option<Duration>| duration.map(|duration| duration.as_secs_f64());
    Member {
        node: member.node.to_string(),
        name: member.name.to_string(),
        status: member_status(member.standing),
        is_self: false,
        addresses: texts(&member.addresses),
        advertised: None,
        metadata: member.metadata.as_deref().map(Payload::new),
        tags: BTreeMap::clone(&reach.last_tags),
        readiness: None,
        started_ms: Some(member.version.epoch),
        version: Some(member.version.n.into()),
        status_seconds: seconds(reach.status_age),
        reported_by: reach.reported_by.map(|node| node.to_string()),
        replaced_by: None,
        reachable: reach.is_reachable(member),
        transport: route.map(|route| route.scheme().into()),
        route: route.map(ToString::to_string),
        through: route.filter(|_| peer.is_relayed).map(|route| route.rest().into()),
        round_trip_seconds: seconds(peer.round_trip),
        silent_seconds: seconds(peer.last_heard),
        refused: Some(peer.is_refused),
        failures: peer.failures.iter().map(failure).collect(),
        routes: reach.verdict.as_ref().filter(|_| member.standing.is_live()).map(routes_of),
    }
}

fn routes_of(verdict: &RouteVerdict) -> Routes {
    let fault = verdict.fault.map(|fault| match fault {
        RouteFault::Relayed => json::RouteFault::Relayed,
        RouteFault::Unreachable => json::RouteFault::Unreachable,
        _ => json::RouteFault::Fallback,
    });
    let failed = verdict.failed.iter().map(|failed| FailedTransport {
        transport: failed.scheme().into(),
        address: failed.addr.to_string(),
        reason: failed.reason.to_string(),
    });
    Routes {
        fault,
        calls: verdict.calls.as_deref().map(Into::into),
        probes: verdict.probes.as_deref().map(Into::into),
        relay: verdict.relay.map(|node| node.to_string()),
        failed: failed.collect(),
    }
}
