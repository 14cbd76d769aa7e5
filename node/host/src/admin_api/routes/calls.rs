//! The routes that call a protocol: of one member, of a service, of the owner of a key, or of many members.

use hyper::StatusCode;
use rumormill_protocol::CallError;
use rumormill_state::Selector;
use rumormill_transport_api::excerpt;
use tokio::time::Instant;

use super::{Reply, Request, owners::Key};
use crate::{
    admin::response::{BYTES, HttpError, MAX_ERROR_BYTES, bytes_response, line},
    admin_api::{
        call_results::{QueryResults, failure, status},
        event_stream::{Feed, StreamState},
        query::Query,
        resolve::{ResolveError, find_member},
        silence::Silence,
        synced_members::{SyncedMembers, check_admitted, within},
    },
    json::ErrorReply,
};

/// Where a call goes.
enum Destination {
    Member(String),
    Owner(Key),
    Service(Selector),
}

pub(super) async fn call(mut request: Request<'_>) -> Reply {
    let protocol = request.query.required("protocol")?;
    let deadline = request.query.deadline()?;
    let metadata = request.query.metadata(request.headers)?;
    let is_idempotent = request.query.boolean("idempotent")?;
    let destination = Destination::read(&mut request.query)?;
    if is_idempotent && matches!(destination, Destination::Member(_)) {
        let text = "idempotent repeats a call at another member; leave it out, or write ?among= in place of ?to=";
        return Err(HttpError::bad_request(text));
    }
    let node = request.node()?;
    let _call = request.begin_call()?;
    let owners = |key: &Key| request.handler.owners.get(node.state(), key.placement(node.state()));
    let callee = match &destination {
        Destination::Member(text) => format!("to {text}"),
        Destination::Owner(key) => match owners(key).current().owners(&key.key) {
            [first, ..] => format!("to {first}"),
            [] => "without an owner".into(),
        },
        Destination::Service(selector) => format!("among {selector}"),
    };
    // With the protocol, the calls that a worker makes do not wait behind those that wait for that worker.
    let (body, _permit) = request.read_call(&format!("{protocol} {callee}"), deadline).await?;
    let call = match &destination {
        Destination::Member(text) => match find_member(&node, text) {
            Err(ResolveError::Myself { .. }) => node.call_bytes(node.id(), &protocol, body),
            found => node.call_bytes(found?, &protocol, body),
        },
        Destination::Owner(key) => owners(key).call_bytes(&key.key, &protocol, body),
        Destination::Service(selector) => {
            node.service(selector.clone()).call_bytes(&protocol, body)
        }
    };
    let call = metadata.iter().fold(call, |call, (key, value)| call.metadata(key, value));
    let reply = call.idempotent(is_idempotent).timeout(deadline).await;
    let reply = reply.map_err(|error| destination.http_error(&protocol, &error))?;
    Ok(bytes_response(StatusCode::OK, BYTES, reply))
}

/// Calls all live members that match, whether they are ready or not, and streams their results.
pub(super) async fn query(mut request: Request<'_>) -> Reply {
    let protocol = request.query.required("protocol")?;
    let deadline = request.query.deadline()?;
    let metadata = request.query.metadata(request.headers)?;
    let selector = request.query.selector()?.unwrap_or_default();
    let node = request.node()?;
    let _call = request.begin_call()?;
    let (body, permit) = request.read_call(&format!("{protocol} all {selector}"), deadline).await?;
    check_admitted(&node)?;
    let end = Instant::now() + deadline;
    let synced = SyncedMembers::of(&node);
    let members = within(&node, deadline, synced.view()).await?.select(&selector);
    if Silence::at(&node) == Silence::OfAll {
        let text = "no other member answers, so this node seems to be cut off; check its network, or \
                    `rumormill forget` the members that are gone for good";
        return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    }
    if members.is_empty() {
        let text = format!("no live member matches '{selector}'; `rumormill members` lists all");
        return Err(HttpError::new(StatusCode::NOT_FOUND, text));
    }
    let remaining = end.saturating_duration_since(Instant::now());
    let query = node.query_bytes(members.ids(), &protocol, body).timeout(remaining);
    let query = metadata.iter().fold(query, |query, (key, value)| query.metadata(key, value));
    let feed = Feed::Results(Box::new(QueryResults { query, members, _call }));
    Ok(StreamState::new(&request, feed, permit).into_response())
}

impl Destination {
    fn read(query: &mut Query<'_>) -> Result<Self, HttpError> {
        if query.has("to") {
            query.required("to").map(Self::Member)
        } else if query.has("placement") || query.has("key") {
            Key::read(query).map(Self::Owner)
        } else {
            let text = "to is missing; write ?to=NODE, ?among=SELECTOR or ?placement=NAME&key=KEY";
            query.selector()?.map(Self::Service).ok_or_else(|| HttpError::bad_request(text))
        }
    }

    fn http_error(&self, protocol: &str, error: &CallError) -> HttpError {
        let callee = match self {
            Self::Member(text) => excerpt(text),
            Self::Owner(key) => format!("the owner of '{}'", excerpt(&key.key)),
            Self::Service(selector) => format!("the service '{}'", excerpt(&selector.to_string())),
        };
        let failure = failure(error);
        let text =
            format!("the call of '{}' at {callee} failed: {}", excerpt(protocol), failure.error);
        let mut reply = ErrorReply { error: text, ..failure };
        if line(&reply).len() > MAX_ERROR_BYTES {
            reply.payload = None;
        }
        HttpError::with_reply(status(error), reply)
    }
}
