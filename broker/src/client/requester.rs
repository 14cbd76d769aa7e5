//! Requests and their replies.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout_at};

use super::{
    Delivery, Message, RequestError, SubscribeError, Subscription, SubscriptionEvent,
    handle::ClientHandle, replies::subscribe_to_replies,
};
use crate::{TopicName, wire::GapReason};

/// Publishes requests and receives the replies.
///
/// A request is a message with a topic for replies. Any number of subscribers may get it and reply.
/// The broker needs a pattern in its configuration that covers the topics for replies, such as
/// `_INBOX.>`.
#[derive(Debug)]
pub struct Requester {
    handle: Arc<ClientHandle>,
    replies: Subscription,
    /// What the topics for replies begin with. Each request has one of its own.
    prefix: Box<str>,
    last: u64,
}

impl Requester {
    pub(super) async fn open(handle: Arc<ClientHandle>) -> Result<Self, SubscribeError> {
        let (prefix, replies) = subscribe_to_replies(Arc::clone(&handle)).await?;
        Ok(Self { handle, replies, prefix: prefix.into(), last: 0 })
    }

    /// Publishes a request and waits for the first reply. Further ones are returned by
    /// [`next_reply`](Self::next_reply), until the next request.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [(">".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let mut requester = client.requester().await?;
    /// let request = Message::new("time".parse()?, "now?");
    /// match requester.request(request, Duration::from_secs(1)).await {
    ///     Ok(reply) => println!("{:?}", reply.payload),
    ///     Err(RequestError::NoResponders) => println!("no clock is there"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If the future is dropped, the request may be published.
    ///
    /// # Errors
    /// [`RequestError`]; at once if there are no subscribers.
    pub async fn request(
        &mut self,
        request: Message,
        max_wait: Duration,
    ) -> Result<Delivery, RequestError> {
        let deadline = deadline(max_wait);
        self.last += 1;
        let Ok(reply_to) = self.reply_topic().parse::<TopicName>() else {
            return Err(RequestError::Missed);
        };
        let receipt = self.handle.inner().publish_message(&request.with_reply_to(reply_to))?;
        let receipt = timeout_at(deadline, receipt).await;
        match receipt.map_err(|_| RequestError::Timeout(max_wait))?? {
            receipt if receipt.subscribers == 0 => Err(RequestError::NoResponders),
            _ => match self.arrived_reply() {
                Some(reply) => reply,
                None => self.reply_until(deadline).await.ok_or(RequestError::Timeout(max_wait))?,
            },
        }
    }

    /// Returns the reply that came before the receipt, if there is one. If a conn was lost until then,
    /// it was an earlier one: the receipt comes over the conn of the request.
    fn arrived_reply(&mut self) -> Option<Result<Delivery, RequestError>> {
        loop {
            match self.replies.try_next()? {
                SubscriptionEvent::Gap(gap) if gap.reason == GapReason::Restarted => (),
                event => {
                    if let Some(reply) = self.reply(event) {
                        return Some(reply);
                    }
                }
            }
        }
    }

    /// Returns another reply to the last request. `None` if none comes in time, or if the conn is
    /// lost.
    ///
    /// Cancel-safe: a reply that has arrived waits for the next call.
    pub async fn next_reply(&mut self, max_wait: Duration) -> Option<Delivery> {
        self.reply_until(deadline(max_wait)).await?.ok()
    }

    async fn reply_until(&mut self, deadline: Instant) -> Option<Result<Delivery, RequestError>> {
        loop {
            let event = timeout_at(deadline, self.replies.next()).await.ok()?;
            let Some(event) = event else { return Some(Err(RequestError::Missed)) };
            if let Some(reply) = self.reply(event) {
                return Some(reply);
            }
        }
    }

    /// Returns a reply to the last request, or that it may be missed. Replies to earlier requests may
    /// still come, and are ignored.
    fn reply(&self, event: SubscriptionEvent) -> Option<Result<Delivery, RequestError>> {
        match event {
            SubscriptionEvent::Message(reply) => {
                (self.replies.last_topic().as_str() == self.reply_topic()).then_some(Ok(reply))
            }
            SubscriptionEvent::Gap(_) => Some(Err(RequestError::Missed)),
        }
    }

    fn reply_topic(&self) -> String {
        format!("{}.{}", self.prefix, self.last)
    }
}

fn deadline(max_wait: Duration) -> Instant {
    Instant::now() + max_wait.min(MAX_WAIT)
}

/// Stands for all longer times, which have no end that could be calculated.
const MAX_WAIT: Duration = Duration::from_secs(365 * 24 * 60 * 60);
