//! A message that is about to be published.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use tokio::time::timeout;

use super::{ClientError, Message, PublishError, Receipt, handle::ClientHandle};
use crate::TopicName;

/// A message from [`Client::publish_to`](crate::Client::publish_to). Awaiting it publishes the
/// message and returns its [`Receipt`].
#[derive(Debug)]
#[must_use = "the message is published when this is awaited"]
pub struct PublishBuilder {
    handle: Arc<ClientHandle>,
    message: Result<Message, ClientError>,
}

impl PublishBuilder {
    pub(super) fn new(handle: Arc<ClientHandle>, topic: &str, payload: Bytes) -> Self {
        Self { handle, message: single_topic(topic).map(|topic| Message::new(topic, payload)) }
    }

    /// Appends a header. There may be several of the same name.
    pub fn header(self, name: &str, value: &str) -> Self {
        let message = self.message.and_then(|message| Ok(message.with_header(name, value)?));
        Self { message, ..self }
    }

    /// Sets the topic to which subscribers may reply.
    pub fn reply_to(self, topic: impl AsRef<str>) -> Self {
        let topic = single_topic(topic.as_ref());
        Self { message: self.message.and_then(|message| Ok(message.with_reply_to(topic?))), ..self }
    }

    pub(super) async fn publish(self) -> Result<Receipt, ClientError> {
        let (inner, message) = (self.handle.inner(), self.message?);
        let max_wait = 2 * inner.config.acknowledge;
        let accepted = inner.when_room(u64::MAX, || inner.publish_message(&message));
        let receipt = timeout(max_wait, accepted).await.unwrap_or(Err(PublishError::Full))?;
        Ok(timeout(max_wait, receipt).await.unwrap_or(Err(PublishError::Uncertain))?)
    }
}

impl IntoFuture for PublishBuilder {
    type Output = Result<Receipt, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.publish())
    }
}

/// Parses the name of a topic that can get messages.
pub(super) fn single_topic(text: &str) -> Result<TopicName, ClientError> {
    let topic: TopicName = text.parse()?;
    if topic.is_pattern() { Err(ClientError::Pattern { topic }) } else { Ok(topic) }
}
