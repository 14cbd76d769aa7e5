//! The requests about topics of the cluster: publishing a message, and following a topic.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Response, StatusCode};
use rumormill_gossip::{Subscription, TopicError};
use tokio::time::timeout;

use super::node_api::NodeApi;
use crate::{
    admin::response::{Body, HttpError, json_response},
    json::{EventKind, Published},
};

/// The topic that an event stream follows.
pub(super) struct FollowedTopic {
    name: String,
    subscription: Subscription,
}

/// How long a message waits for the quota of the node.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn publish(
    node: &impl NodeApi,
    topic: String,
    message: Bytes,
) -> Result<Response<Body>, HttpError> {
    let (handle, bytes) = (node.topic(&topic).map_err(topic_error)?, message.len() as u64);
    let published = timeout(PUBLISH_TIMEOUT, handle.publish(message)).await.map_err(|_| {
        let text = "this node has used up its quota of topic messages; try again";
        HttpError::retry_later(StatusCode::TOO_MANY_REQUESTS, text, PUBLISH_TIMEOUT)
    })?;
    published.map_err(topic_error)?;
    Ok(json_response(&Published { topic, bytes }))
}

impl FollowedTopic {
    pub(super) fn new(node: &impl NodeApi, name: String) -> Result<Self, HttpError> {
        let subscription = node.topic(&name).map_err(topic_error)?.subscribe();
        Ok(Self { name, subscription })
    }

    /// Waits for the next event. Returns `None` once membership has ended.
    pub(super) async fn next(&mut self, max_payload: usize) -> Option<EventKind> {
        let event = self.subscription.recv().await?;
        Some(EventKind::of_topic(&self.name, &event, max_payload))
    }
}

fn topic_error(error: TopicError) -> HttpError {
    match error {
        TopicError::Ended => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
        TopicError::TooLong { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        _ => HttpError::bad_request(error),
    }
}
