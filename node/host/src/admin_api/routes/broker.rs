//! The routes about brokers.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use hyper::StatusCode;
use rumormill_broker::{Broker, wire::NONCE};

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::broker_json,
    json,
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

/// Proves the node's key to a broker of the cluster, for a client that acts for the node.
pub(super) async fn prove(mut request: Request<'_>) -> Reply {
    let broker = request.query.required("broker")?;
    let nonces = request.query.required("nonces")?;
    let node = request.node()?;
    let malformed = |text| HttpError::new(StatusCode::BAD_REQUEST, text);
    let broker = broker.parse().map_err(|_| malformed("'broker' is no node id"))?;
    let nonces = URL_SAFE_NO_PAD.decode(nonces).unwrap_or_default();
    let nonces =
        nonces.split_first_chunk().and_then(|(first, rest)| Some([*first, rest.try_into().ok()?]));
    let nonces: [[u8; NONCE]; 2] = nonces.ok_or_else(|| {
        malformed("'nonces' are not those of the Hello and the Welcome, in base64url")
    })?;
    // The broker would end the client's subscriptions for good, although the node may only restart.
    if node.core().is_leaving() {
        return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, "the node is leaving"));
    }
    // With nonces of zero, a client has reached no broker yet, and only asks whether the node signs.
    if nonces.as_flattened().iter().any(|byte| *byte != 0) && node.has_lost_its_rank(broker).await {
        let text = "the node of 'broker' has restarted; try the other brokers first";
        return Err(HttpError::new(StatusCode::CONFLICT, text));
    }
    let unknown =
        || HttpError::new(StatusCode::CONFLICT, "'broker' is no live member with a broker");
    let signature =
        URL_SAFE_NO_PAD.encode(node.sign_for_broker(broker, nonces).ok_or_else(unknown)?);
    Ok(json_response(&json::BrokerProof { node: node.id().to_string(), signature }))
}

pub(super) fn broker(request: &Request<'_>) -> Result<Broker, HttpError> {
    let text = "this node hosts no broker; set broker.listen in its configuration";
    request.target()?.broker().cloned().ok_or_else(|| HttpError::new(StatusCode::NOT_FOUND, text))
}
