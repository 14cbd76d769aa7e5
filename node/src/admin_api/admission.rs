//! The requests that invite and remove members.

use std::time::Duration;

use hyper::{Response, StatusCode};
use rumormill_transport_api::{NodeId, excerpt, with_causes};

use super::resolve::{self, ResolveError};
use crate::{
    Node,
    admin::response::{Body, HttpError, json_response},
    json,
    node::RemoveError,
};

pub(super) fn invite(node: &Node, valid_for: Duration) -> Result<Response<Body>, HttpError> {
    let invitation =
        node.invite(valid_for).map_err(|it| HttpError::new(StatusCode::CONFLICT, it))?;
    let expires = invitation.expires().to_string();
    Ok(json_response(&json::Invited { invitation: invitation.reveal(), expires }))
}

pub(super) async fn remove(node: &Node, text: &str) -> Result<Response<Body>, HttpError> {
    let (id, name) = find(node, text).await?;
    node.remove(id).await.map_err(|error| refused(&error))?;
    let settings = node.settings();
    let has_secret = !settings.secrets.is_empty() || settings.secret_file.is_some();
    Ok(json_response(&json::Removed { node: id.to_string(), name, has_secret }))
}

/// Finds a member, or a node that the ledger knows by this name: it may have been away for long.
async fn find(node: &Node, text: &str) -> Result<(NodeId, String), HttpError> {
    let holders =
        node.admitter().holders_in_ledger(text).await.map_err(|error| refused(&error.into()))?;
    if let (Some(id), 1) = (holders.first(), holders.len()) {
        return Ok((*id, text.into()));
    }
    let (name, members) = (node.name(), node.members());
    let us = (node.id(), &*name);
    let candidates = resolve::without_false_claims(text, us.0, members.clone(), |id| {
        node.admitter().name_in_ticket(id)
    });
    match resolve::find(text, us, &candidates) {
        Ok(id) => {
            let member = members.iter().find(|member| member.node == id);
            Ok((id, member.map(|member| member.name.to_string()).unwrap_or_default()))
        }
        Err(ResolveError::NotFound { .. }) if !holders.is_empty() => {
            let ids: Vec<_> = holders.iter().map(NodeId::to_string).collect();
            Err(HttpError::bad_request(ResolveError::Ambiguous { text: excerpt(text), which: ids }))
        }
        Err(error @ ResolveError::NotFound { .. }) => {
            Err(HttpError::new(StatusCode::NOT_FOUND, error))
        }
        Err(error) => Err(HttpError::bad_request(error)),
    }
}

fn refused(error: &RemoveError) -> HttpError {
    HttpError::new(StatusCode::CONFLICT, with_causes(error))
}
