//! Changes the tags of the node.

use std::collections::BTreeMap;

use hyper::{Response, StatusCode};
use rumormill_state::{ClusterState, StateError};

use super::members_json::tags_of;
use crate::admin::response::{Body, HttpError, json_response};

/// Applies a JSON merge patch (RFC 7396) to the tags, and returns all of them.
pub(super) fn patch(state: &ClusterState, body: &[u8]) -> Result<Response<Body>, HttpError> {
    let patch: BTreeMap<String, Option<String>> = serde_json::from_slice(body).map_err(|_| {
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
    match updated {
        Ok(()) => Ok(json_response(&tags_of(Some(&state.local())))),
        Err(StateError::Closed) => Err(HttpError::node_ended()),
        Err(error @ StateError::TooLarge { .. }) => {
            Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error))
        }
        Err(error) => Err(HttpError::bad_request(error)),
    }
}

/// The longest body, which is enough for a state that has nothing but tags.
pub(super) const MAX_PATCH: usize = 256 << 10;
