//! Messages, requests and subscriptions that take options, and start when they are awaited.

use std::{mem::DropGuard, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::timeout;

use super::{
    AckPolicy, ClientError, Delivery, Message, PublishError, Receipt, RequestError, Subscription,
    config::SubscribeOptions, handle::ClientHandle, replies::Replies,
};
use crate::{NameError, TopicName, wire::StartAt};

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

    async fn publish(self) -> Result<Receipt, ClientError> {
        let inner = self.handle.inner();
        let message = self.message?;
        let max_wait = 2 * inner.config.acknowledge;
        let (name, block) = message.encode();
        let (mut receipt, ticket) =
            inner.with_outbox(|outbox, _| outbox.publish_named_or_wait(&name, block))?;
        if let Some(ticket) = ticket {
            // Cancel-safe: the guard withdraws a message that still waits.
            let withdraw = || inner.with_outbox(|outbox, _| outbox.withdraw(ticket));
            let _guard = DropGuard::new((), |()| {
                withdraw();
            });
            match timeout(max_wait, &mut receipt).await {
                Ok(outcome) => return Ok(outcome?),
                Err(_) if withdraw() => return Err(PublishError::Full.into()),
                Err(_) => (),
            }
        }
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

/// A request from [`Client::request`](crate::Client::request). Awaiting it publishes the request and
/// returns the first reply.
#[derive(Debug)]
#[must_use = "the request is published when this is awaited"]
pub struct RequestBuilder {
    replies: Arc<Replies>,
    request: PublishBuilder,
    timeout: Duration,
}

impl RequestBuilder {
    pub(super) fn new(replies: Arc<Replies>, request: PublishBuilder) -> Self {
        Self { replies, request, timeout: REQUEST_TIMEOUT }
    }

    /// Appends a header. There may be several of the same name.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self { request: self.request.header(name, value), ..self }
    }

    /// Sets how long the reply may take; 10 s by default.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    async fn request(self) -> Result<Delivery, ClientError> {
        let mut reply = self.replies.expect().await.map_err(ClientError::Replies)?;
        if self.request.reply_to(reply.topic()).publish().await?.subscribers == 0 {
            return Err(RequestError::NoResponders.into());
        }
        Ok(reply.recv().await.ok_or(RequestError::Missed)?)
    }
}

impl IntoFuture for RequestBuilder {
    type Output = Result<Delivery, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let max_wait = self.timeout;
        Box::pin(async move {
            timeout(max_wait, self.request()).await.map_err(|_| RequestError::Timeout(max_wait))?
        })
    }
}

/// The options of a subscription, from [`Client::subscribe_to`](crate::Client::subscribe_to).
/// Awaiting it subscribes.
#[derive(Debug)]
#[must_use = "the client subscribes when this is awaited"]
pub struct SubscribeBuilder {
    handle: Arc<ClientHandle>,
    topic: Result<TopicName, NameError>,
    group: Option<Result<TopicName, NameError>>,
    start: Option<StartAt>,
    options: SubscribeOptions,
    joins_batches: bool,
}

impl SubscribeBuilder {
    pub(super) fn new(handle: Arc<ClientHandle>, topic: &str) -> Self {
        let options = SubscribeOptions::default();
        Self {
            handle,
            topic: topic.parse(),
            group: None,
            start: None,
            options,
            joins_batches: false,
        }
    }

    /// Joins a group. Each message goes to one member of the group, and slow members get fewer.
    /// Other groups and subscribers get it, too.
    ///
    /// Groups are named as topics are; those of different topics or patterns have nothing in common.
    /// The broker refuses groups of a queue, where each message goes to one subscriber anyway.
    pub fn group(self, group: impl AsRef<str>) -> Self {
        Self { group: Some(group.as_ref().parse()), ..self }
    }

    /// Begins with messages that a fanout topic [keeps](crate::Retention). Those that it does not
    /// have any more show as a gap. This has no effect for a queue, and is an error for patterns and
    /// groups, which begin with new messages.
    pub fn start(self, start: StartAt) -> Self {
        Self { start: Some(start), ..self }
    }

    /// Sets how messages of a queue are acked. Without it, a subscription to a queue fails with
    /// [`SubscribeError::NoAckPolicy`](crate::SubscribeError::NoAckPolicy).
    pub fn ack_policy(mut self, policy: AckPolicy) -> Self {
        self.options.ack_policy = Some(policy);
        self
    }

    /// Sets the bytes that may be in flight or unacked;
    /// [`ClientConfig::window`](crate::ClientConfig::window) by default. With 1, each message is sent
    /// after the one before is acked.
    pub fn window(mut self, bytes: u32) -> Self {
        self.options.window = Some(bytes);
        self
    }

    /// Lets [`next_batch`](Subscription::next_batch) join messages of a queue that were published
    /// singly. A batch that fails comes back in parts of up to 64, and those that fail again are
    /// not joined. No redelivery is if the broker has a `max_deliveries` below 5.
    ///
    /// Use it if a batch costs about as much as one message, as with a commit. A batch may have thousands
    /// of messages, and all are redelivered if it takes longer than the ack timeout.
    ///
    /// ```
    /// # use rumormill_broker::*;
    /// # async fn work(client: Client) -> Result<(), ClientError> {
    /// let mut rows = client.subscribe_to("rows").ack_policy(AckPolicy::Manual).join_batches().await?;
    /// let batch = rows.next_batch().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn join_batches(self) -> Self {
        Self { joins_batches: true, ..self }
    }

    async fn subscribe(self) -> Result<Subscription, ClientError> {
        let topic = self.topic?;
        let group = self.group.transpose()?;
        if self.start.is_some() && (topic.is_pattern() || group.is_some()) {
            return Err(ClientError::Start);
        }
        let mut subscription =
            Subscription::open(self.handle, topic, group.as_ref(), self.start, self.options)
                .await?;
        subscription.joins_batches = self.joins_batches;
        Ok(subscription)
    }
}

impl IntoFuture for SubscribeBuilder {
    type Output = Result<Subscription, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.subscribe())
    }
}

/// Parses the name of a topic that can get messages.
pub(super) fn single_topic(text: &str) -> Result<TopicName, ClientError> {
    let topic: TopicName = text.parse()?;
    if topic.is_pattern() { Err(ClientError::Pattern { topic }) } else { Ok(topic) }
}

/// How long a reply may take by default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
