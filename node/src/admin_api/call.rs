//! Calls a named protocol for a client of the admin API.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use rumormill_protocol::{CallError, ErrorKind};
use rumormill_transport_api::{NodeId, excerpt};

use super::node_api::NodeApi;
use crate::admin::response::HttpError;

/// Calls `protocol` of the node `to`, and returns the reply. Errors name that node as `name`.
pub(super) async fn call<N: NodeApi>(
    node: &N,
    (to, name): (NodeId, &str),
    protocol: &str,
    request: Bytes,
    deadline: Duration,
) -> Result<Bytes, HttpError> {
    let reply = node.protocols().call_bytes(to, protocol, request).timeout(deadline).await;
    reply.map_err(|error| {
        let (protocol, name, reason) = (excerpt(protocol), excerpt(name), reason(&error));
        let text = format!("the call of '{protocol}' at {name} failed: {reason}");
        HttpError::new(status(error.kind()), text)
    })
}

/// Says why a call has failed, and whether it is safe to repeat it.
fn reason(error: &CallError) -> String {
    match (error, error.kind()) {
        (CallError::Failed(bytes), _) => match std::str::from_utf8(bytes) {
            Ok(text) => {
                let start: String = text.chars().take(MAX_ERROR_CHARS).collect();
                let rest = if start.len() < text.len() { "…" } else { "" };
                format!("the handler returned the error {start:?}{rest}")
            }
            Err(_) => format!("the handler returned an error of {} bytes, no text", bytes.len()),
        },
        (_, Some(kind @ (ErrorKind::InvalidReply | ErrorKind::Panicked))) => kind.to_string(),
        (_, Some(kind)) if kind.may_have_run() => format!("{kind} (the handler may have run)"),
        (_, Some(kind)) => format!("{kind} (no handler has run)"),
        (_, None) => error.to_string(),
    }
}

/// Returns the status for the kind of an error, or for the handler's own error.
fn status(kind: Option<ErrorKind>) -> StatusCode {
    match kind {
        None => StatusCode::UNPROCESSABLE_ENTITY,
        Some(ErrorKind::Busy | ErrorKind::Closed) => StatusCode::SERVICE_UNAVAILABLE,
        Some(ErrorKind::InvalidRequest) => StatusCode::BAD_REQUEST,
        Some(ErrorKind::NotSent | ErrorKind::Timeout) => StatusCode::GATEWAY_TIMEOUT,
        Some(ErrorKind::TooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        Some(ErrorKind::UnknownProtocol) => StatusCode::NOT_FOUND,
        Some(_) => StatusCode::BAD_GATEWAY,
    }
}

/// The characters of a handler's error that a response has.
const MAX_ERROR_CHARS: usize = 1000;
