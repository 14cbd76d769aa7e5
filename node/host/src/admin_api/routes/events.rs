//! The routes that start a stream of events, or of lists of members.

use super::{Reply, Request, messages::topic_error};
use crate::{
    admin::{auth::Access, response::HttpError},
    admin_api::{
        event_stream::{Feed, FollowedTopic, StreamState},
        member_watch::MemberWatch,
        members_json, node_json,
        synced_members::wait_for_tags,
    },
    json,
};

/// Follows the events of the node, or the messages of a topic.
pub(super) async fn follow(mut request: Request<'_>) -> Reply {
    let history = request.query.number("history", 0)?;
    let max_payload = request.query.number("max_payload", usize::MAX)?;
    let topic = request.query.optional("topic");
    if topic.is_some() && history > 0 {
        return Err(HttpError::bad_request("a topic keeps no history; leave history out"));
    }
    let node = request.node()?;
    let log = &request.handler.log;
    let mut state = if let Some(name) = topic {
        let topic = FollowedTopic::new(&node, name).map_err(topic_error)?;
        let permit = request.acquire(|limits| &limits.subscriptions).await?;
        StreamState::new(&request, Feed::Topic(topic), permit)
    } else {
        let permit = request.acquire(|limits| &limits.events).await?;
        // Before the members are read, so that no change between the two is missed.
        let position = log.borrow().last(history);
        wait_for_tags(&node).await;
        StreamState::new(&request, Feed::Log(position), permit)
    };
    let members = members_json::of_node(&node, log);
    state.head = Some(json::Snapshot { info: node_json::node(&node), members });
    state.max_payload = if request.grant.access >= Access::Service { max_payload } else { 0 };
    Ok(state.into_response())
}

/// Follows the list of the ready members that match.
pub(super) async fn watch(mut request: Request<'_>) -> Reply {
    let selector = request.query.selector()?.unwrap_or_default();
    let node = request.node()?;
    let permit = request.acquire(|limits| &limits.subscriptions).await?;
    let feed =
        Feed::Members(Box::new(MemberWatch::new(&node, selector, request.handler.discovery_end)));
    Ok(StreamState::new(&request, feed, permit).into_response())
}
