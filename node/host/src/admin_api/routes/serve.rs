//! The routes with which a client serves a protocol. They take POST, so the token that only reads cannot serve.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyper::StatusCode;
use rumormill_protocol::{Forwarded, ServeError};
use rumormill_transport_api::{NodeId, excerpt};

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, empty_response},
    admin_api::{
        event_stream::{Feed, StreamState},
        served::{Offer, OfferError},
    },
};

/// Serves a protocol while the conn lasts, and streams its calls.
pub(super) async fn serve(mut request: Request<'_>) -> Reply {
    let protocol = request.query.required("protocol")?;
    let worker = request.query.optional("worker");
    let callers = request.query.optional("from").filter(|text| text != "any");
    let callers = callers.as_deref().map(node_ids).transpose()?;
    let concurrency = request.query.number("concurrency", DEFAULT_CONCURRENCY)?;
    if !(1..=MAX_CONCURRENCY).contains(&concurrency) {
        return Err(HttpError::bad_request(format!("concurrency is 1 to {MAX_CONCURRENCY}")));
    }
    let node = request.node()?;
    let permit = request.acquire(|limits| &limits.subscriptions).await?;
    let offer = Offer { protocol, worker, callers, concurrency, socket: request.conn.socket };
    request.handler.served.check_rivals(&offer).await;
    let server = request.handler.served.serve(&node, offer).map_err(serve_error)?;
    Ok(StreamState::new(&request, Feed::Calls(server), permit).into_response())
}

/// Completes a call. It needs no permit, since each open call has only one reply.
pub(super) async fn reply(mut request: Request<'_>) -> Reply {
    let id = request.query.required("id")?;
    let id =
        id.parse().map_err(|_| HttpError::bad_request("id is the number of a `call` event"))?;
    let outcome: fn(Bytes) -> Forwarded = match request.query.optional("status").as_deref() {
        None | Some("ok") => Forwarded::Reply,
        Some("error") => Forwarded::Error,
        Some("aborted") => |body| Forwarded::Aborted(text(&body)),
        Some("invalid_request") => |body| Forwarded::InvalidRequest(text(&body)),
        Some("unavailable") => |body| Forwarded::Unavailable(text(&body)),
        Some(_) => {
            let text = "status is ok, error, aborted, invalid_request or unavailable";
            return Err(HttpError::bad_request(text));
        }
    };
    let node = request.node()?;
    let not_open = || {
        let text = "no call with this id is open: it has its reply, its deadline has passed, or its stream has ended";
        HttpError::new(StatusCode::NOT_FOUND, text)
    };
    let call = request.handler.served.take_call(id).ok_or_else(not_open)?;
    match request.read_body(node.endpoint().max_message()).await {
        Ok(body) => call.send(outcome(body)).map_err(|_| not_open())?,
        Err(error) => {
            let cause = format!("the node has refused the handler's reply: {}", error.text());
            drop(call.send(Forwarded::Aborted(cause)));
            return Err(error);
        }
    }
    Ok(empty_response())
}

/// Gives a client no further calls, and lets it finish those that the node has accepted.
pub(super) fn stop(mut request: Request<'_>) -> Reply {
    let protocol = request.query.required("protocol")?;
    let worker = request.query.optional("worker");
    if request.handler.served.stop(&request.node()?, &protocol, worker.as_deref()) {
        Ok(empty_response())
    } else {
        let text =
            format!("no client of this API serves '{}' as this `worker`", excerpt(&protocol));
        Err(HttpError::new(StatusCode::NOT_FOUND, text))
    }
}

/// Parses whole ids. Names and tags are what a member says about itself, so they are no permission.
fn node_ids(list: &str) -> Result<BTreeSet<NodeId>, HttpError> {
    let ids = list.split(',').map(str::parse).collect::<Result<_, _>>();
    ids.map_err(|error| {
        HttpError::bad_request(format!(
            "from is `any`, or whole ids with commas between them: {error}"
        ))
    })
}

fn text(body: &[u8]) -> String {
    String::from_utf8_lossy(body).trim().into()
}

fn serve_error(error: OfferError) -> HttpError {
    match error {
        OfferError::Serve(ServeError::Closed) => HttpError::node_ended(),
        OfferError::Serve(ServeError::InvalidName { .. }) => HttpError::bad_request(error),
        _ => HttpError::new(StatusCode::CONFLICT, error),
    }
}

/// The calls that a client has at a time. Further ones wait in the node, where callers take turns.
const DEFAULT_CONCURRENCY: usize = 16;
const MAX_CONCURRENCY: usize = 1024;
