//! A broker for publish and subscribe over any transport, and its client.
//!
//! A broker delivers each message that is published to a topic to all subscribers
//! ([`Routing::Fanout`]) or to one of them ([`Routing::Queue`]). It can listen on any number of
//! transports of a registry at once.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//!
//! use rumormill::{Registry, broker::{Broker, Config, SubscriptionEvent, TopicConfig}};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let registry = Arc::new(Registry::linked()?);
//! let topics = [("events".parse()?, TopicConfig::default())].into();
//! let config = Config { topics, ..Config::default() };
//! let broker = Broker::start(registry, None, config)?;
//! let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
//!
//! let client = rumormill::broker::connect(addr.to_string()).await?;
//! let mut events = client.subscribe_to("events").await?;
//! let receipt = client.publish_to("events", "hello").await?;
//! assert_eq!(receipt.subscribers, 1);
//! match events.next().await {
//!     Some(SubscriptionEvent::Message(message)) => assert_eq!(message.payload, "hello"),
//!     Some(SubscriptionEvent::Gap(gap)) => println!("{} to {} are missing", gap.from, gap.to),
//!     None => println!("the subscription has ended: {:?}", events.ended()),
//! }
//!
//! assert_eq!(client.close(Duration::from_secs(1)).await.unsent, 0);
//! assert!(broker.stop(Duration::from_secs(1)).await.left.is_empty());
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "nats")]
pub mod nats;

pub use rumormill_broker::{
    Access, AckPolicy, Backoff, Broker, Changes, Client, ClientConfig, ClientError, ClientEvent,
    ClientReport, ClientStats, Config, ConfigError, ConfigFault, ConnId, ConnStats,
    ConnectAttemptError, ConnectError, CutReason, Delivery, DeliveryBatch, DeliveryRef,
    DeliveryRefs, Discarded, DisconnectReason, Dropped, EndReason, Ended, Gap, GapReason,
    GroupPermission, HeaderError, Headers, Limits, ListenError, Malformed, Message, NameError,
    OverflowPolicy, ParkedJob, Principal, PublishAckFuture, PublishBatch, PublishBuilder,
    PublishError, Publisher, QueueError, Receipt, RefusedWhy, RequestBuilder, RequestError,
    Requester, Retention, Routing, ServeError, StartAt, Stats, StopReport, SubscribeBuilder,
    SubscribeError, Subscription, SubscriptionBatch, SubscriptionEvent, TopicConfig, TopicName,
    TopicStats, Traffic, Undelivered, UndeliveredRange, UndeliveredState, connect,
};
