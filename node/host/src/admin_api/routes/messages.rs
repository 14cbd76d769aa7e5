//! The routes that send: broadcasts, messages and requests.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use rumormill_endpoint::{RequestError, SendError};
use rumormill_gossip::{BroadcastError, TopicError};
use tokio::time::timeout;

use super::{Reply, Request};
use crate::{
    admin::response::{BYTES, HttpError, bytes_response, json_response},
    admin_api::{limit::PERMIT_TIMEOUT, resolve::find_member, synced_members::check_admitted},
    json,
    node::Node,
};

/// Broadcasts a rumor, or publishes on a topic.
pub(super) async fn broadcast(mut request: Request<'_>) -> Reply {
    let topic = request.query.optional("topic");
    let node = request.node()?;
    let (message, _permit) = request.read_message(node.endpoint().max_message()).await?;
    if let Some(topic) = topic {
        return publish(&node, topic, message).await;
    }
    check_admitted(&node)?;
    let id = node.broadcast(message).await.map_err(broadcast_error)?;
    Ok(json_response(&json::RumorId::from(id)))
}

pub(super) async fn send(mut request: Request<'_>) -> Reply {
    let to = request.query.required("to")?;
    let node = request.node()?;
    let to = find_member(&node, &to)?;
    let (message, _permit) = request.read_message(node.endpoint().max_message()).await?;
    let bytes = message.len() as u64;
    node.send(to, message).map_err(send_error)?;
    Ok(json_response(&json::Sent { to: to.to_string(), bytes }))
}

pub(super) async fn request(mut request: Request<'_>) -> Reply {
    let to = request.query.required("to")?;
    let deadline = request.query.deadline()?;
    let node = request.node()?;
    let _call = request.begin_call()?;
    let to = find_member(&node, &to)?;
    let (body, _permit) = request.read_call(&to.to_string(), deadline).await?;
    let reply = node.endpoint().request(to, body, deadline).await;
    Ok(bytes_response(StatusCode::OK, BYTES, reply.map_err(request_error)?))
}

pub(super) fn topic_error(error: TopicError) -> HttpError {
    match error {
        TopicError::Ended | TopicError::Excluded(_) => {
            HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error)
        }
        TopicError::TooLong { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        _ => HttpError::bad_request(error),
    }
}

async fn publish(node: &Node, topic: String, message: Bytes) -> Reply {
    let handle = node.topic(&topic).map_err(topic_error)?;
    let bytes = message.len() as u64;
    let published = timeout(PUBLISH_TIMEOUT, handle.publish(message)).await.map_err(|_| {
        let text = "this node has used up its quota of topic messages; try again";
        HttpError::retry_later(StatusCode::TOO_MANY_REQUESTS, text, PUBLISH_TIMEOUT)
    })?;
    published.map_err(topic_error)?;
    Ok(json_response(&json::Published { topic, bytes }))
}

fn broadcast_error(error: BroadcastError) -> HttpError {
    match error {
        BroadcastError::Full { wait } => {
            HttpError::retry_later(StatusCode::TOO_MANY_REQUESTS, error, wait)
        }
        BroadcastError::TooLong { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        _ => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

fn send_error(error: SendError) -> HttpError {
    match error {
        SendError::Closed => HttpError::node_ended(),
        SendError::TooLarge { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        SendError::UnknownPeer => {
            let text = "no such member is known; `rumormill members` lists all";
            HttpError::new(StatusCode::NOT_FOUND, text)
        }
        _ => HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, error, PERMIT_TIMEOUT),
    }
}

fn request_error(error: RequestError) -> HttpError {
    match error {
        RequestError::NotSent(error) => send_error(error),
        RequestError::Unreachable => HttpError::new(StatusCode::BAD_GATEWAY, error),
        _ => HttpError::new(StatusCode::GATEWAY_TIMEOUT, error),
    }
}

/// How long a message waits for the quota of the node.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use hyper::header::RETRY_AFTER;

    use super::*;

    #[test]
    fn a_used_up_quota_says_when_to_try_again() {
        let error = broadcast_error(BroadcastError::Full { wait: Duration::from_millis(1500) });
        assert!(format!("{error:?}").contains("try again in 1.5s"), "{error:?}");
        let response = error.into_response();
        assert_eq!(response.status(), 429);
        assert_eq!(response.headers()[RETRY_AFTER], "2");
    }
}
