//! The routes that show the node and its members, and that change who is a member.

use std::time::Duration;

use hyper::StatusCode;
use rumormill_gossip::{ForgetError, JoinError, MemberInfo};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::time::timeout;

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::{
        members_json, node_json,
        resolve::{self, ResolveError, find_member},
        synced_members::wait_for_tags,
    },
    json,
};

pub(super) fn node(request: &Request<'_>) -> Reply {
    Ok(json_response(&node_json::node(&request.node()?)))
}

pub(super) async fn list(request: Request<'_>) -> Reply {
    let node = request.node()?;
    wait_for_tags(&node).await;
    let handler = request.handler;
    handler.page(|| json_response(&members_json::of_node(&node, &handler.log))).await
}

/// Unlike [`list`], this does not wait for tags, so it asks no member for them.
pub(super) async fn routes(request: Request<'_>) -> Reply {
    let node = request.node()?;
    let handler = request.handler;
    handler.page(|| json_response(&members_json::of_node(&node, &handler.log))).await
}

pub(super) async fn status(request: Request<'_>) -> Reply {
    let node = request.node()?;
    request
        .handler
        .page(|| json_response(&node_json::status(&node, &node.operator().metrics())))
        .await
}

pub(super) async fn join(mut request: Request<'_>) -> Reply {
    let text = request.query.required("addr")?;
    let node = request.node()?;
    let addr = resolve::other_addr(&node, &text)?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    request.conn.set_timeout(None);
    let joined = timeout(JOIN_TIMEOUT, node.operator().join(&addr)).await;
    let joined = joined.map_err(|_| {
        HttpError::new(StatusCode::GATEWAY_TIMEOUT, format!("no node has answered at {addr}"))
    })?;
    match joined {
        Ok(id) => Ok(json_response(&named(id, &node.gossip().members()))),
        Err(error @ JoinError::Over) => Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error)),
        Err(error) => Err(HttpError::new(StatusCode::BAD_GATEWAY, with_causes(&error))),
    }
}

/// Forgets a member that has failed or left. A live one with the same name does not matter.
pub(super) async fn forget(mut request: Request<'_>) -> Reply {
    let text = request.query.required("node")?;
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    let members = node.gossip().members();
    let gone: Vec<_> =
        members.iter().filter(|member| !member.standing.is_live()).cloned().collect();
    let id = match resolve::find(&text, (node.id(), ""), &gone) {
        Err(ResolveError::NotFound { .. }) => find_member(&node, &text)?,
        found => found?,
    };
    node.gossip().forget(id).await.map_err(forget_error)?;
    Ok(json_response(&named(id, &members)))
}

fn named(id: NodeId, members: &[MemberInfo]) -> json::NamedNode {
    let name = members.iter().find(|member| member.node == id).map(|member| &*member.name);
    json::NamedNode { node: id.to_string(), name: name.unwrap_or_default().into() }
}

fn forget_error(error: ForgetError) -> HttpError {
    let status = match error {
        ForgetError::Live { .. } => StatusCode::CONFLICT,
        ForgetError::Unknown => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    HttpError::new(status, error)
}

const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
