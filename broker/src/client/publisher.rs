//! Publishers.

use std::sync::Arc;

use tokio::time::timeout;

use super::{
    handle::ClientHandle,
    outbox::WhenFull,
    publish_ack::{PublishAckFuture, Receipt},
    publish_batch::PublishBatch,
    topic_queue::PublishAckMode,
};
use crate::{PublishError, TopicName};

/// Publishes to one topic. Cheap to clone. All publishers of a client to the same topic share one
/// order.
#[derive(Clone, Debug)]
pub struct Publisher {
    handle: Arc<ClientHandle>,
    topic: TopicName,
    queue_index: usize,
}

impl Publisher {
    pub(super) fn new(handle: Arc<ClientHandle>, topic: TopicName) -> Self {
        let queue_index = handle.inner().outbox().queue_index(&topic);
        Self { handle, topic, queue_index }
    }

    /// Returns the topic.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// Publishes a message without a receipt. The message is copied. This never waits: the message
    /// is sent as soon as possible, together with others that are published in the meantime. Only
    /// [`events`](crate::Client::events) and [`stats`](crate::Client::stats) show what happens to
    /// it.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let publisher = client.publisher("events".parse()?);
    /// match publisher.publish("hello") {
    ///     Err(PublishError::Full) => println!("the broker is slow or away"),
    ///     published => published?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`PublishError::Full`], [`TooLarge`](PublishError::TooLarge),
    /// [`Refused`](PublishError::Refused) and [`Closed`](PublishError::Closed). The message was not
    /// accepted.
    pub fn publish(&self, message: impl AsRef<[u8]>) -> Result<(), PublishError> {
        self.handle
            .inner()
            .publish(self.queue_index, message.as_ref(), PublishAckMode::Nothing, WhenFull::Fail)
            .map(drop)
    }

    /// Publishes a message like [`publish`](Self::publish), but waits for room in the
    /// [buffer](crate::ClientConfig::buffer).
    ///
    /// It may wait as long as there is no broker. Cancel-safe: the message was not accepted.
    ///
    /// # Errors
    /// Those of `publish`, except `Full`.
    pub async fn publish_when_room(&self, message: impl AsRef<[u8]>) -> Result<(), PublishError> {
        self.when_room(message.as_ref(), PublishAckMode::Nothing).await.map(drop)
    }

    /// Publishes the messages of a batch, in order and without receipts, like
    /// [`publish`](Self::publish). The batch is empty after this, and can be filled again.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [("events".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let publisher = client.publisher("events".parse()?);
    /// let mut batch = PublishBatch::default();
    /// for reading in 0..1000_u32 {
    ///     batch.push(reading.to_be_bytes());
    /// }
    /// publisher.publish_batch(&mut batch)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of `publish`. With [`PublishError::Full`], the messages that were accepted are not in
    /// the batch any more, and the others still are. With other errors, none was accepted.
    pub fn publish_batch(&self, batch: &mut PublishBatch) -> Result<(), PublishError> {
        self.handle.inner().publish_batch(self.queue_index, batch, WhenFull::Fail)
    }

    /// Publishes a batch like [`publish_batch`](Self::publish_batch), but waits while the buffer is
    /// full, or has 256 KiB of this topic. So a publisher that is faster than its conn does
    /// not fill the buffer, which costs latency, and time for memory that no cache holds.
    ///
    /// It may wait as long as there is no broker. Cancel-safe: messages that were not accepted are
    /// still in the batch.
    ///
    /// # Errors
    /// Those of `publish_batch`, except `Full`.
    pub async fn publish_batch_when_room(
        &self,
        batch: &mut PublishBatch,
    ) -> Result<(), PublishError> {
        let inner = self.handle.inner();
        let publish = |when_full| inner.publish_batch(self.queue_index, batch, when_full);
        inner.when_room(MAX_UNSENT_BYTES, publish).await
    }

    /// Publishes a message with a receipt. This never waits, so any number of messages may be in
    /// flight. Returns a future of the [`Receipt`].
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let publisher = client.publisher("tasks".parse()?);
    /// let receipts = [publisher.submit("one")?, publisher.submit("two")?];
    /// for receipt in receipts {
    ///     println!("queued as number {}", receipt.await?.seq);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`publish`](Self::publish). The future has the later ones.
    pub fn submit(&self, message: impl AsRef<[u8]>) -> Result<PublishAckFuture, PublishError> {
        let inner = self.handle.inner();
        let submitted = inner.publish(
            self.queue_index,
            message.as_ref(),
            PublishAckMode::Receipt,
            WhenFull::Fail,
        )?;
        submitted.ok_or(PublishError::Closed)
    }

    /// Publishes a message like [`submit`](Self::submit), but waits for room in the
    /// [buffer](crate::ClientConfig::buffer).
    ///
    /// It may wait as long as there is no broker. Cancel-safe: the message was not accepted.
    ///
    /// # Errors
    /// Those of `submit`, except `Full`.
    pub async fn submit_when_room(
        &self,
        message: impl AsRef<[u8]>,
    ) -> Result<PublishAckFuture, PublishError> {
        self.when_room(message.as_ref(), PublishAckMode::Receipt).await?.ok_or(PublishError::Closed)
    }

    /// Publishes a message and waits for its receipt, at most twice as long as
    /// [`ClientConfig::acknowledge`](crate::ClientConfig::acknowledge).
    ///
    /// Not cancel-safe: if the future is dropped, it is not known whether the message is published.
    ///
    /// # Errors
    /// [`PublishError`]. Only with [`Uncertain`](PublishError::Uncertain) it is not known whether
    /// the message is published.
    pub async fn publish_acknowledged(
        &self,
        message: impl AsRef<[u8]>,
    ) -> Result<Receipt, PublishError> {
        let submitted = self.submit(message)?;
        let max_wait = 2 * self.handle.inner().config.acknowledge;
        timeout(max_wait, submitted).await.unwrap_or(Err(PublishError::Uncertain))
    }

    async fn when_room(
        &self,
        message: &[u8],
        ack_mode: PublishAckMode,
    ) -> Result<Option<PublishAckFuture>, PublishError> {
        let inner = self.handle.inner();
        let publish = |when_full| inner.publish(self.queue_index, message, ack_mode, when_full);
        inner.when_room(u64::MAX, publish).await
    }
}

/// While this many bytes of its topic wait to be sent, [`Publisher::publish_batch_when_room`] waits.
const MAX_UNSENT_BYTES: u64 = 256 << 10;
