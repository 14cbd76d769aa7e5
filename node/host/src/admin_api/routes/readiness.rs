//! The routes that decide whether the node takes work: the drain of an operator, and the health of its service.

use std::time::Duration;

use hyper::StatusCode;
use rumormill_transport_api::with_causes;
use tokio::task::spawn_blocking;

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::{served::Reporter, synced_members::check_has_cluster},
    json,
    node::{Node, NotReady},
};

pub(super) async fn drain(request: Request<'_>) -> Reply {
    let node = request.node()?;
    set_drained(&node, true, "the node drains, but a restart would end that").await?;
    readiness_set(&node)
}

/// Ends a drain. A node that is degraded, or whose service is unhealthy, stays so.
pub(super) async fn ready(request: Request<'_>) -> Reply {
    let node = request.node()?;
    set_drained(&node, false, "the node still drains").await?;
    if node.operator().why_not_ready() == Some(NotReady::Leaving) {
        return Err(HttpError::new(StatusCode::CONFLICT, "the node drains because it leaves"));
    }
    if node.core().join_status().has_joined() {
        // A first node is about to found its cluster. The reply has the reason if it does not.
        check_has_cluster(&node).await.unwrap_or_default();
    }
    readiness_set(&node)
}

pub(super) fn health(mut request: Request<'_>) -> Reply {
    let ttl = request.query.duration("ttl", MAX_TTL, "1d")?;
    let is_healthy = !request.query.has("healthy") || request.query.boolean("healthy")?;
    let reporter = match request.query.optional("protocol") {
        None => Reporter::AllWorkers,
        Some(name) if name.is_empty() => Reporter::Other,
        Some(name) => Reporter::WorkersOf(name),
    };
    let node = request.node()?;
    let ttl = if is_healthy {
        let text = "ttl is missing; write ?ttl=10s, or start the node with node.health_ttl";
        let ttl = ttl.or_else(|| node.operator().settings().node.health_ttl);
        ttl.ok_or_else(|| HttpError::bad_request(text))?
    } else {
        Duration::ZERO
    };
    request.handler.served.report_health(&node, reporter, ttl);
    readiness_set(&node)
}

async fn set_drained(node: &Node, is_drained: bool, consequence: &str) -> Result<(), HttpError> {
    let node = node.clone();
    let saved = spawn_blocking(move || node.set_drained(is_drained)).await;
    saved.map_err(|_| HttpError::node_ended())?.map_err(|error| {
        HttpError::new(StatusCode::CONFLICT, format!("{consequence}: {}", with_causes(&error)))
    })
}

/// Returns the readiness that the node has now.
fn readiness_set(node: &Node) -> Reply {
    let readiness = node.state().local().readiness();
    let not_ready = node.operator().why_not_ready().map(|reason| reason.to_string());
    Ok(json_response(&json::ReadinessSet { readiness: readiness.to_string(), not_ready }))
}

const MAX_TTL: Duration = Duration::from_secs(24 * 3600);
