//! The route that starts a stream of events.

use http_body_util::BodyExt;

use super::{Reply, Request, messages::topic_error};
use crate::{
    admin::{
        auth::Access,
        response::{HttpError, stream_response},
    },
    admin_api::{
        event_stream::{EventStream, FollowedTopic, StreamState},
        members_json, node_json,
    },
    json,
};

/// Follows the events of the node, or the messages of a topic.
pub(super) fn follow(mut request: Request<'_>) -> Reply {
    let history = request.query.number("history", 0)?;
    let max_payload = request.query.number("max_payload", usize::MAX)?;
    let topic = request.query.optional("topic");
    if topic.is_some() && history > 0 {
        return Err(HttpError::bad_request("a topic keeps no history; leave history out"));
    }
    let node = request.node()?;
    let topic =
        topic.map(|name| FollowedTopic::new(&node, name)).transpose().map_err(topic_error)?;
    let Request { handler, grant, .. } = request;
    let permit = handler.acquire_stream()?;
    // Before the members are read, so that no change between the two is missed.
    let log = handler.log.clone();
    let position = log.borrow().last(history);
    let head = json::Snapshot {
        info: node_json::node(&node),
        members: members_json::of_node(&node, &log),
    };
    let state = StreamState {
        head: Some(head),
        log,
        position,
        max_payload: if grant.access == Access::Full { max_payload } else { 0 },
        grant: grant.clone(),
        topic,
        counters: handler.counters.clone(),
        _permits: (permit, handler.counters.stream()),
        is_over: false,
    };
    Ok(stream_response(EventStream::new(state).boxed_unsync()))
}
