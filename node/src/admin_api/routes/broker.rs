//! The routes about brokers.

use hyper::StatusCode;
use rumormill_broker::Broker;

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::broker_json,
};

pub(super) async fn topics(request: Request<'_>) -> Reply {
    let broker = broker(&request)?;
    request.handler.page(|| json_response(&broker_json::topics(&broker.stats()))).await
}

pub(super) async fn conns(request: Request<'_>) -> Reply {
    let broker = broker(&request)?;
    request.handler.page(|| json_response(&broker_json::conns(&broker.conns()))).await
}

/// Lists the brokers that live members host.
pub(super) async fn list(request: Request<'_>) -> Reply {
    let node = request.node()?;
    request.handler.page(|| json_response(&broker_json::brokers(&node.brokers()))).await
}

fn broker(request: &Request<'_>) -> Result<Broker, HttpError> {
    let text = "this node hosts no broker; set broker.listen in its configuration";
    request.target()?.broker().cloned().ok_or_else(|| HttpError::new(StatusCode::NOT_FOUND, text))
}
