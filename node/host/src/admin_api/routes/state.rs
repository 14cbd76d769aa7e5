//! The routes that show the state of members, and that change the keys and the tags of the node.

use std::collections::BTreeMap;

use hyper::StatusCode;
use rumormill_state::{Edit, Member, StateError};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

use super::{Reply, Request};
use crate::{
    admin::{
        auth::Access,
        response::{HttpError, json_response},
    },
    admin_api::{
        members_json::tags_of,
        resolve::{ResolveError, find_member},
        synced_members::{SYNC_TIMEOUT, check_has_cluster},
    },
    json,
};

/// Returns the keys and values of all live members, or of one.
pub(super) async fn states(mut request: Request<'_>) -> Reply {
    let of = request.query.optional("node");
    let prefix = request.query.optional("prefix").unwrap_or_default();
    let node = request.node()?;
    let of = match of.map(|text| find_member(&node, &text)) {
        Some(Err(ResolveError::Myself { .. })) => Some(node.id()),
        found => found.transpose()?,
    };
    if of.is_none() {
        check_has_cluster(&node).await?;
    }
    if of != Some(node.id()) {
        // The states that are still missing then are null.
        timeout(SYNC_TIMEOUT, node.synced()).await.unwrap_or_default();
    }
    let view = node.state().view().filter(|member| of.is_none_or(|id| member.id() == id));
    if view.is_empty() {
        let text = "that member is not live, and so has no state";
        return Err(HttpError::new(StatusCode::NOT_FOUND, text));
    }
    // As in events, the data of programs need more than the token that only reads.
    let max_value = if request.grant.access >= Access::Service { usize::MAX } else { 0 };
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

/// Sets and removes keys of the node, all or none.
pub(super) async fn set(mut request: Request<'_>) -> Reply {
    let node = request.node()?;
    // Base64 and escapes make the values longer.
    let limit = 2 * node.operator().settings().state.max_size + MAX_TAGS_PATCH;
    let (body, _permit) = request.read_message(limit).await?;
    let invalid = || {
        HttpError::bad_request(
            r#"the body is no object of strings, payloads and nulls, as in {"a":"1","b":{"base64":"/w=="},"old":null}"#,
        )
    };
    let patch: BTreeMap<String, Value> = serde_json::from_slice(&body).map_err(|_| invalid())?;
    let mut changes = Edit::default();
    for (key, value) in &patch {
        match value {
            Value::Null => changes.remove(key),
            Value::String(text) => changes.set(key, text),
            _ => changes.set(key, payload_bytes(value).ok_or_else(invalid)?),
        };
    }
    node.state().update(|edit| *edit = changes).map_err(state_error)?;
    let local = node.state().local();
    let keys = local.iter().filter(|(key, _)| !key.starts_with("rumormill/")).count() as u64;
    Ok(json_response(&json::StateSet { keys }))
}

/// Applies a JSON merge patch (RFC 7396) to the tags, and returns all of them.
pub(super) async fn tags(mut request: Request<'_>) -> Reply {
    let node = request.node()?;
    let state = node.state();
    let body = request.read_body(MAX_TAGS_PATCH).await?;
    let patch: BTreeMap<String, Option<String>> = serde_json::from_slice(&body).map_err(|_| {
        HttpError::bad_request(
            r#"the body is no object of strings and nulls, as in {"role":"db","old":null}"#,
        )
    })?;
    let updated = state.update(|edit| {
        for (name, value) in &patch {
            match value {
                Some(value) => edit.set_tag(name, value),
                None => edit.remove_tag(name),
            };
        }
    });
    updated.map_err(state_error)?;
    Ok(json_response(&tags_of(Some(&state.local()))))
}

/// Decodes a payload. Any other object is refused, since a part of it would be lost.
fn payload_bytes(value: &Value) -> Option<Vec<u8>> {
    let is_payload = value.as_object()?.keys().all(|field| field == "text" || field == "base64");
    json::Payload::deserialize(value).ok().filter(|_| is_payload)?.bytes()
}

fn state_error(error: StateError) -> HttpError {
    match error {
        StateError::Closed => HttpError::node_ended(),
        StateError::Excluded(_) => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
        StateError::TooLarge { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        _ => HttpError::bad_request(error),
    }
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

/// The longest patch of tags, which is enough for a state that has nothing but tags.
const MAX_TAGS_PATCH: usize = 256 << 10;
/// The keys and values of one response, with [`ENTRY_COST`] for each. A longer one is refused, since making it
/// keeps a thread from other work.
const MAX_STATE_BYTES: usize = 16 << 20;
const ENTRY_COST: usize = 32;
