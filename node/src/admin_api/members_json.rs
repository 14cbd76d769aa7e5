//! The members and how the node reaches them, as JSON.

use std::{collections::BTreeMap, time::Duration};

use rumormill_endpoint::PeerStatus;
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_state::MemberState;
use rumormill_transport_api::{Addr, NodeId};

use super::node_api::{MemberReach, NodeInfo};
use crate::json::{AddressFailure, Member, Payload, texts};

/// All members by id, including the node itself. All have the same fields.
pub(super) fn members(
    info: &NodeInfo,
    others: &[MemberInfo],
    reach: impl Fn(NodeId) -> MemberReach,
) -> Vec<Member> {
    let own = Member {
        node: info.node.to_string(),
        name: info.name.to_string(),
        status: member_status(MemberStatus::Alive),
        is_self: true,
        addresses: texts(info.addresses()),
        advertised: Some(texts(&info.advertised)),
        ..Member::default()
    };
    let index = others.partition_point(|member| member.node < info.node);
    let (before, after) = others.split_at(index);
    let other = |it: &MemberInfo| member(it, &reach(it.node));
    let rows = before.iter().map(other).chain([own]).chain(after.iter().map(other));
    rows.collect()
}

/// Adds the tags and the readiness to the rows of [`members`].
pub(super) fn with_states(
    mut members: Vec<Member>,
    state_of: impl Fn(NodeId) -> Option<MemberState>,
) -> Vec<Member> {
    for member in &mut members {
        let state = member.node.parse().ok().and_then(&state_of);
        member.tags = tags_of(state.as_ref());
        member.readiness = state.map(|state| state.readiness().to_string());
    }
    members
}

pub(super) fn tags_of(state: Option<&MemberState>) -> BTreeMap<String, String> {
    let tags = state.into_iter().flat_map(MemberState::tags);
    tags.map(|(name, value)| (name.into(), value.into())).collect()
}

/// Returns the number of live members that this node cannot reach.
pub(super) fn count_unreachable(
    others: &[MemberInfo],
    reach: impl Fn(NodeId) -> MemberReach,
) -> usize {
    let live = others.iter().filter(|member| member.standing.is_live());
    let is_unreachable = |member: &&MemberInfo| {
        let peer = reach(member.node).peer.unwrap_or_default();
        is_reachable(member, &peer) == Some(false)
    };
    live.filter(is_unreachable).count()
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
        tags: BTreeMap::new(),
        readiness: None,
        started_ms: Some(member.version.epoch),
        version: Some(member.version.n.into()),
        status_seconds: seconds(reach.status_age),
        reported_by: reach.reported_by.map(|node| node.to_string()),
        reachable: is_reachable(member, &peer),
        transport: route.map(|route| route.scheme().into()),
        route: route.map(ToString::to_string),
        through: route.filter(|_| peer.is_relayed).map(|route| route.rest().into()),
        round_trip_seconds: seconds(peer.round_trip),
        silent_seconds: seconds(peer.last_heard),
        refused: Some(peer.is_refused),
        failures: peer.failures.iter().map(failure).collect(),
    }
}

/// Whether a conn to the member is open. Without one it is known only if no address leads to the
/// member: those that were not needed yet may do so.
fn is_reachable(member: &MemberInfo, peer: &PeerStatus) -> Option<bool> {
    let has_failed = |addr| peer.failures.iter().any(|(failed, _)| failed == addr);
    if peer.route.is_some() {
        Some(true)
    } else {
        member.addresses.iter().all(has_failed).then_some(false)
    }
}
