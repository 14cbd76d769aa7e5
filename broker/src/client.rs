//! A client of a broker. It publishes and subscribes over one conn, and reconnects when it is lost.

mod config;
mod delivery;
mod delivery_batch;
mod error;
mod headers;
mod loss_log;
mod membership;
mod message;
mod report;

mod builders;
mod publish_batch;
mod publisher;
mod renewal;
mod replies;
mod requester;
mod subscription;

mod connection;
mod handle;
mod inner;

mod handshake;
mod outbox;
mod subscriptions;

mod inbox;
mod prefetch;
mod publish_ack;
mod redeliveries;
mod rounds;
mod topic_queue;
mod waits;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Addr;
use tokio::sync::broadcast;

pub use self::membership::{ClusterBrokers, Membership};
pub use self::{
    builders::{PublishBuilder, RequestBuilder, SubscribeBuilder},
    config::{AckPolicy, ClientConfig},
    delivery::{Delivery, Gap, SubscriptionEvent},
    delivery_batch::{DeliveryBatch, DeliveryRef, DeliveryRefs, SubscriptionBatch},
    error::{
        ClientError, ConnectAttemptError, ConnectError, DisconnectReason, Ended, PublishError,
        RequestError, SubscribeError,
    },
    headers::{HeaderError, Headers},
    message::Message,
    publish_ack::{PublishAckFuture, Receipt},
    publish_batch::PublishBatch,
    publisher::Publisher,
    report::{ClientEvent, ClientReport, ClientStats},
    requester::Requester,
    subscription::Subscription,
};
use self::{
    handle::ClientHandle,
    inner::{ClientInner, FIRST_CONN},
    replies::Replies,
};
use crate::TopicName;

/// Connects to the broker at an address, over any transport that the program links. The client
/// reconnects when its connection is lost.
///
/// ```no_run
/// # mod rumormill { pub use rumormill_broker as broker; }
/// # async fn example() -> Result<(), rumormill_broker::ClientError> {
/// let client = rumormill::broker::connect("tcp://127.0.0.1:4322").await?;
/// client.publish_to("events", "hello").await?;
/// # Ok(())
/// # }
/// ```
///
/// Over a transport that encrypts, the client uses a new key, and has to verify the broker unless that is
/// on the loopback: `tls://broker:4323?expect=node1…` names its id. [`Client::connect`] takes a key,
/// authorities, several addresses, and limits.
///
/// Cancel-safe: a connection that was opened is closed.
///
/// # Errors
/// [`ClientError::Address`], [`ClientError::Connect`] and [`ClientError::Registry`].
///
/// # Panics
/// Outside of a tokio runtime with time enabled.
pub async fn connect(addr: impl AsRef<str>) -> Result<Client, ClientError> {
    let addr = addr.as_ref().parse().map_err(ClientError::Address)?;
    let registry = Registry::linked()?.with_credentials(SecretKey::generate().credentials().into());
    Ok(Client::connect(Arc::new(registry), [addr], ClientConfig::default()).await?)
}

/// A client of a broker. It reconnects when its conn is lost. Cheap to clone.
///
/// [`connect`] returns one. [`publish_to`](Self::publish_to), [`subscribe_to`](Self::subscribe_to) and
/// [`request`](Self::request) are all that most programs need.
///
/// The client lives until [`close`](Self::close), or until all its clones, [`Publisher`]s and
/// [`Subscription`]s are dropped. In that case, messages that were not sent are lost.
///
/// While there is no conn, published messages wait in a buffer of the size
/// [`ClientConfig::buffer`]. The client keeps a queue for each topic that it has published to until
/// it ends.
#[derive(Clone, Debug)]
pub struct Client {
    handle: Arc<ClientHandle>,
    replies: Arc<Replies>,
}

impl Client {
    /// Connects to the first address at which a broker answers. Each address is tried once. When
    /// the conn is lost later, the client tries all addresses in turn until it is connected again.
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
    /// let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// client.publish_to("events", "hello").await?;
    /// assert_eq!(client.close(Duration::from_secs(5)).await, ClientReport::default());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Cancel-safe: a conn that was opened is closed.
    ///
    /// # Errors
    /// [`ConnectError`], with the failure at each address.
    ///
    /// # Panics
    /// Outside of a tokio runtime with time enabled.
    pub async fn connect(
        registry: Arc<Registry>,
        addrs: impl IntoIterator<Item = Addr>,
        config: ClientConfig,
    ) -> Result<Self, ConnectError> {
        let addrs: Vec<Addr> = addrs.into_iter().collect();
        let established = handshake::connect_any(&registry, &addrs, &config).await?;
        let inner = Arc::new(ClientInner::new(registry, addrs, config));
        inner.opened(&established, FIRST_CONN);
        let handle = Arc::new(ClientHandle::start(inner, established));
        Ok(Self { replies: Arc::new(Replies::new(Arc::clone(&handle))), handle })
    }

    /// Publishes a message, and waits until the broker has accepted it.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [(">".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry, None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = connect(addr.to_string()).await?;
    /// client.publish_to("events", "hello").await?;
    /// let receipt = client.publish_to("events", "again").header("Trace", "7").await?;
    /// assert_eq!(receipt.seq, 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Any number of these calls may wait at once. Those for one topic keep their order, and hold up no
    /// other topic. A call fails with [`PublishError::Full`] if the client's buffer has no room for it
    /// within twice [`ClientConfig::acknowledge`], and ends at the latest after as long again.
    ///
    /// If the future is dropped, the message may be published.
    ///
    /// # Errors
    /// [`ClientError`]. Only with [`PublishError::Uncertain`] it is not known whether the message is
    /// published.
    pub fn publish_to(&self, topic: impl AsRef<str>, payload: impl Into<Bytes>) -> PublishBuilder {
        PublishBuilder::new(Arc::clone(&self.handle), topic.as_ref(), payload.into())
    }

    /// Publishes the messages of a batch in order and without receipts, which is the fastest way to
    /// publish many. It waits while 256 KiB are not sent yet. The batch is empty after this.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [(">".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry, None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = connect(addr.to_string()).await?;
    /// let mut batch = PublishBatch::default();
    /// for reading in 0..1000_u32 {
    ///     batch.push(reading.to_be_bytes());
    /// }
    /// client.publish_batch_to("readings", &mut batch).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// [`events`](Self::events) and [`stats`](Self::stats) show what the broker refuses. There is no
    /// order between these messages and those of [`publish_to`](Self::publish_to).
    ///
    /// It may wait as long as there is no broker. Cancel-safe: messages that were not accepted are
    /// still in the batch.
    ///
    /// # Errors
    /// [`ClientError`]. Messages that were not accepted are still in the batch.
    pub async fn publish_batch_to(
        &self,
        topic: impl AsRef<str>,
        batch: &mut PublishBatch,
    ) -> Result<(), ClientError> {
        let publisher = self.publisher(builders::single_topic(topic.as_ref())?);
        Ok(publisher.publish_batch_when_room(batch).await?)
    }

    /// Subscribes to a topic, or to the fanout topics that a pattern covers, as soon as there is a
    /// conn. Waits for the broker's reply for up to
    /// [`Timeouts::read`](rumormill_transport_api::Timeouts::read). A subscription to a queue needs an
    /// [`ack_policy`](SubscribeBuilder::ack_policy).
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [(">".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry, None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = connect(addr.to_string()).await?;
    /// let events = client.subscribe_to("events").await?;
    /// let orders = client.subscribe_to("orders.>").group("mailers").await?;
    /// let prices = client.subscribe_to("prices").start(StartAt::Last).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Cancel-safe: no subscription is left behind.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn subscribe_to(&self, topic: impl AsRef<str>) -> SubscribeBuilder {
        SubscribeBuilder::new(Arc::clone(&self.handle), topic.as_ref())
    }

    /// Publishes a request, and waits for the first reply. Any number of requests may wait at once.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [(">".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry, None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = connect(addr.to_string()).await?;
    /// match client.request("time", "now?").timeout(Duration::from_secs(1)).await {
    ///     Ok(reply) => println!("{:?}", reply.payload),
    ///     Err(ClientError::Request(RequestError::NoResponders)) => println!("no clock is there"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If the future is dropped, the request may be published.
    ///
    /// # Errors
    /// [`ClientError`]; at once if no subscriber can get the request. The broker needs a pattern in its
    /// configuration that covers `_INBOX.>`.
    pub fn request(&self, topic: impl AsRef<str>, payload: impl Into<Bytes>) -> RequestBuilder {
        RequestBuilder::new(Arc::clone(&self.replies), self.publish_to(topic, payload))
    }

    /// Returns a publisher for a topic, whose calls need not wait. Whether the topic exists shows with the first message.
    pub fn publisher(&self, topic: TopicName) -> Publisher {
        Publisher::new(Arc::clone(&self.handle), topic)
    }

    /// Publishes a message to any topic, with headers and a topic for replies if it has them. This
    /// never waits. Returns a future of the [`Receipt`].
    ///
    /// For many messages to the same topic, a [`Publisher`] costs less. There is no order between its
    /// messages and these.
    ///
    /// # Errors
    /// [`PublishError`]. The message was not accepted. The future has the later ones.
    pub fn publish(&self, message: &Message) -> Result<PublishAckFuture, PublishError> {
        self.handle.inner().publish_message(message)
    }

    /// Returns a requester, which receives any number of replies to a request.
    ///
    /// # Errors
    /// [`SubscribeError`]. The broker needs a pattern in its configuration that covers `_INBOX.>`.
    pub async fn requester(&self) -> Result<Requester, SubscribeError> {
        Requester::open(Arc::clone(&self.handle)).await
    }

    /// Returns a receiver of the client's events from now on. A slow receiver misses the oldest
    /// events. While there is no receiver, the client logs refused and lost messages as warnings.
    pub fn events(&self) -> broadcast::Receiver<ClientEvent> {
        self.handle.inner().events.subscribe()
    }

    /// Returns the client's statistics so far.
    pub fn stats(&self) -> ClientStats {
        self.handle.inner().stats()
    }

    /// Closes the client. It accepts no new messages, and sends those that wait in its buffer or for
    /// room in it. Then it waits for the receipts that are still missing, and until the broker has
    /// accepted everything else, for which a full topic needs room.
    /// Subscriptions end; messages of fanout topics that they have received can still be taken.
    /// Prefetched messages of queues go to other consumers. So does the message that a subscription
    /// with [`AckPolicy::Auto`] has returned last, since the program may still work on it. To ack it, call
    /// [`Subscription::unsubscribe`] first.
    ///
    /// A publisher that still waits for room when the client ends gets [`PublishError::Closed`].
    ///
    /// The report counts each message since the client was created that the broker has refused, or is not
    /// known to have accepted. So it equals `ClientReport::default()` if none was lost on its way.
    ///
    /// If the future is dropped, the client goes on closing until its last handle is dropped.
    pub async fn close(&self, deadline: Duration) -> ClientReport {
        self.handle.close(deadline).await;
        self.handle.end()
    }
}
