//! The members and how the node reaches them, as JSON.

use std::time::Duration;

use rumormill_endpoint::PeerStatus;
use rumormill_gossip::MemberInfo;
use rumormill_transport_api::NodeId;
use serde_json::{Value, json};

use super::{
    json,
    node_api::{MemberReach, NodeInfo},
};

/// All members by id, including the node itself. All have the same fields.
pub(super) fn members(
    info: &NodeInfo,
    others: &[MemberInfo],
    reach: impl Fn(NodeId) -> MemberReach,
) -> Value {
    let own = json!({
        "node": info.node.to_string(),
        "name": info.name,
        "standing": "alive",
        "addresses": json::texts(info.addresses()),
        "advertised": json::texts(&info.advertised),
        "self": true,
        "metadata": null,
        "started_ms": null,
        "version": null,
        "status_seconds": null,
        "reachable": null,
        "transport": null,
        "route": null,
        "through": null,
        "round_trip_seconds": null,
        "silent_seconds": null,
        "reported_by": null,
        "refused": null,
        "failures": [],
    });
    let index = others.partition_point(|member| member.node < info.node);
    let (before, after) = others.split_at(index);
    let other = |it: &MemberInfo| member(it, &reach(it.node));
    let rows = before.iter().map(other).chain([own]).chain(after.iter().map(other));
    rows.collect()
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

fn member(member: &MemberInfo, reach: &MemberReach) -> Value {
    let peer = reach.peer.clone().unwrap_or_default();
    let failures = peer.failures.iter();
    let failures =
        failures.map(|(addr, why)| json!({ "address": addr.to_string(), "reason": why }));
    let relay = peer.route.as_ref().filter(|_| peer.is_relayed).map(|route| route.rest());
    let seconds = |duration: Option<Duration>| duration.map(|duration| duration.as_secs_f64());
    json!({
        "node": member.node.to_string(),
        "name": member.name,
        "standing": json::member_status(member.standing),
        "addresses": json::texts(&member.addresses),
        "advertised": null,
        "self": false,
        "metadata": member.metadata.as_ref().map(|bytes| json::payload(bytes)),
        "started_ms": member.version.epoch,
        "version": member.version.n,
        "status_seconds": seconds(reach.status_age),
        "reachable": is_reachable(member, &peer),
        "transport": peer.route.as_ref().map(|route| route.scheme()),
        "route": peer.route.as_ref().map(ToString::to_string),
        "through": relay,
        "round_trip_seconds": seconds(peer.round_trip),
        "silent_seconds": seconds(peer.last_heard),
        "reported_by": reach.reported_by.map(|node| node.to_string()),
        "refused": peer.is_refused,
        "failures": failures.collect::<Value>(),
    })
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
