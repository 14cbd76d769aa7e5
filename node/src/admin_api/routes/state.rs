//! The routes for the operator of a service: readiness, the state of members, and the owners of keys.

use std::time::Duration;

use hyper::StatusCode;
use rumormill_state::{Member, Placement, Readiness, View};
use rumormill_transport_api::NodeId;
use tokio::time::timeout;

use super::{Reply, Request};
use crate::{
    admin::{
        auth::Access,
        response::{HttpError, json_response},
    },
    admin_api::{
        query::Query,
        resolve::{ResolveError, find_member},
    },
    json,
};

/// Sets the readiness of the node, and returns the one that it has then. A degraded node stays so.
pub(super) fn set_readiness(request: &Request<'_>, readiness: Readiness) -> Reply {
    let node = request.node()?;
    let state = node.state();
    state.set_readiness(readiness).map_err(|_| HttpError::node_ended())?;
    let actual = state.local().readiness();
    if actual == Readiness::Draining && readiness != actual {
        return Err(HttpError::new(StatusCode::CONFLICT, "the node drains because it leaves"));
    }
    let not_ready = node.operator().why_not_ready().map(|reason| reason.to_string());
    Ok(json_response(&json::ReadinessSet { readiness: actual.to_string(), not_ready }))
}

/// Returns the keys and values of all live members, or of one.
pub(super) async fn states(mut request: Request<'_>) -> Reply {
    let of = request.query.optional("node");
    let prefix = request.query.optional("prefix").unwrap_or_default();
    let node = request.node()?;
    let of = match of.map(|text| find_member(&node, &text)) {
        Some(Err(ResolveError::Myself { .. })) => Some(node.id()),
        found => found.transpose()?,
    };
    // The states that are still missing then are null.
    timeout(SYNC_TIMEOUT, node.synced()).await.unwrap_or_default();
    let view = node.state().view().filter(|member| of.is_none_or(|id| member.id() == id));
    if view.is_empty() {
        let text = "that member is not live, and so has no state";
        return Err(HttpError::new(StatusCode::NOT_FOUND, text));
    }
    // As in events, the data of programs need the full token.
    let max_value = if request.grant.access == Access::Full { usize::MAX } else { 0 };
    let entries = view.iter().filter_map(Member::state).flat_map(|it| it.with_prefix(&prefix));
    let mut room = MAX_STATE_BYTES;
    for (key, value) in entries {
        room = room.checked_sub(ENTRY_COST + key.len() + value.len().min(max_value)).ok_or_else(|| {
            let text = format!("these keys have more than {MAX_STATE_BYTES} bytes; name a member, or a longer prefix");
            HttpError::bad_request(text)
        })?;
    }
    let states = || Vec::from_iter(view.iter().map(|member| state_of(member, &prefix, max_value)));
    request.handler.page(|| json_response(&states())).await
}

/// Returns the owners of a key: by the rules of the program if it follows the placement and the request has
/// none, and otherwise by those of the request.
pub(super) async fn owners(mut request: Request<'_>) -> Reply {
    let name = request.query.required("placement")?;
    let key = request.query.required("key")?;
    let has_rules = !request.query.is_empty();
    let placement = placement(&name, &mut request.query)?;
    let node = request.node()?;
    let state = node.state();
    timeout(SYNC_TIMEOUT, state.tags_synced()).await.map_err(|_| {
        let text = "the node has not joined yet, or lacks the tags of members; try again";
        HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, text, SYNC_TIMEOUT)
    })?;
    let view = state.view();
    let followed = state.followed_ownership(&name).filter(|_| !has_rules);
    let (partition, owners) = match &followed {
        Some(ownership) => (ownership.partition(&key), ownership.owners(&key).to_vec()),
        None => state.locate(&placement, key.as_bytes()),
    };
    let owners = owners.into_iter().map(|owner| named(owner, &view)).collect();
    Ok(json_response(&json::KeyOwners { followed: followed.is_some(), partition, owners }))
}

/// Reads the rules of a placement. Each parameter is named after its step.
fn placement(name: &str, query: &mut Query<'_>) -> Result<Placement, HttpError> {
    let mut placement = Placement::new(name);
    if let Some(selector) = query.optional("among") {
        placement = placement.among(selector.parse().map_err(HttpError::bad_request)?);
    }
    if let Some(partitions) = query.optional_number("partitions")? {
        placement = placement.partitions(u32::try_from(partitions).unwrap_or(u32::MAX));
    }
    if let Some(replicas) = query.optional_number("replicas")? {
        placement = placement.replicas(replicas);
    }
    if let Some(members) = query.optional_number("min_members")? {
        placement = placement.min_members(members);
    }
    if let Some(tag) = query.optional("spread_by") {
        placement = placement.spread_by(&tag);
    }
    if let Some(tag) = query.optional("weight_by") {
        placement = placement.weight_by(&tag);
    }
    if query.boolean("by_name")? {
        placement = placement.by_name();
    }
    if query.boolean("one_per_name")? {
        placement = placement.one_per_name();
    }
    if query.boolean("fall_back_to_degraded")? {
        placement = placement.fall_back_to_degraded();
    }
    Ok(placement)
}

fn state_of(member: &Member, prefix: &str, max_value: usize) -> json::MemberState {
    let entry = |(key, value): (&str, &[u8])| {
        (key.into(), json::Payload::new(&value[..value.len().min(max_value)]))
    };
    json::MemberState {
        node: member.id().to_string(),
        name: member.name().into(),
        readiness: member.readiness().map(|readiness| readiness.to_string()),
        keys: member.state().map(|state| state.with_prefix(prefix).map(entry).collect()),
    }
}

fn named(node: NodeId, view: &View) -> json::NamedNode {
    let name = view.get(node).map(Member::name).unwrap_or_default();
    json::NamedNode { node: node.to_string(), name: name.into() }
}

/// How long a request waits for the states of members. A node fetches them only from their first use on.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// The keys and values of one response, with [`ENTRY_COST`] for each. A longer one is refused, since making it
/// keeps a thread from other work.
const MAX_STATE_BYTES: usize = 16 << 20;
const ENTRY_COST: usize = 32;
