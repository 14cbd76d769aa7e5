//! The options of a subscription.

use std::{pin::Pin, sync::Arc};

use super::{AckPolicy, ClientError, SubscribeOptions, Subscription, handle::ClientHandle};
use crate::{NameError, TopicName, wire::StartAt};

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
}

impl SubscribeBuilder {
    pub(super) fn new(handle: Arc<ClientHandle>, topic: &str) -> Self {
        let options = SubscribeOptions::default();
        Self { handle, topic: topic.parse(), group: None, start: None, options }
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

    /// Sets how messages of a queue are acked; [`AckPolicy::Auto`] by default.
    pub fn ack_policy(mut self, policy: AckPolicy) -> Self {
        self.options.settle = policy;
        self
    }

    /// Sets the bytes that may be in flight or unacked;
    /// [`ClientConfig::window`](crate::ClientConfig::window) by default. With 1, each message is sent
    /// after the one before is acked.
    pub fn window(mut self, bytes: u32) -> Self {
        self.options.window = Some(bytes);
        self
    }

    async fn subscribe(self) -> Result<Subscription, ClientError> {
        let (topic, group) = (self.topic?, self.group.transpose()?);
        if self.start.is_some() && (topic.is_pattern() || group.is_some()) {
            return Err(ClientError::Start);
        }
        Ok(Subscription::open(self.handle, topic, group.as_ref(), self.start, self.options).await?)
    }
}

impl IntoFuture for SubscribeBuilder {
    type Output = Result<Subscription, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.subscribe())
    }
}
