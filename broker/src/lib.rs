//! A broker for publish and subscribe over any transport, and its client.
//!
//! A broker delivers each message that is published to a topic to all subscribers
//! ([`Routing::Fanout`]) or to one of them ([`Routing::Queue`]). It can listen on any number of
//! transports of a registry at once.
//!
//! ```
//! # mod rumormill { pub use {rumormill_broker as broker, rumormill_registry::Registry}; }
//! use std::{sync::Arc, time::Duration};
//!
//! use rumormill::{Registry, broker::{Broker, Config, SubscriptionEvent, TopicConfig}};
//! # use rumormill_transport_tcp as _;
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
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(not(feature = "nats"), expect(dead_code, reason = "only NATS has sinks and bridges"))]

mod broker;
mod client;

#[cfg(feature = "nats")]
pub mod nats;
#[doc(hidden)]
pub mod wire;

mod backoff;
mod config;
mod error;
mod proof;
mod report;
mod stats;
mod topic_name;

mod handover;
mod memory;
mod server;
mod topic;

pub use backoff::Backoff;
pub use broker::Broker;
pub use client::{
    AckPolicy, Client, ClientConfig, ClientError, ClientEvent, ClientReport, ClientStats,
    ConnectAttemptError, ConnectError, Delivery, DeliveryBatch, DeliveryRef, DeliveryRefs,
    DisconnectReason, Ended, Gap, HeaderError, Headers, Message, PublishAckFuture, PublishBatch,
    PublishBuilder, PublishError, Publisher, Receipt, RequestBuilder, RequestError, Requester,
    SubscribeBuilder, SubscribeError, Subscription, SubscriptionBatch, SubscriptionEvent, connect,
};
#[doc(hidden)]
pub use client::{ClusterBrokers, Membership};
pub use config::{
    Access, Config, GroupPermission, Limits, OverflowPolicy, Principal, Retention, Routing,
    TopicConfig,
};
pub use error::{ConfigError, ConfigFault, ListenError, ServeError};
#[doc(hidden)]
pub use proof::{Side, proof_digest};
pub use report::{Changes, ConnStats, CutReason, Discarded, Stats, StopReport, Undelivered};
#[doc(hidden)]
pub use server::ClusterMembers;
pub use server::{ParkedJob, QueueError};
pub use stats::{ConnId, Dropped, TopicStats, Traffic, UndeliveredRange, UndeliveredState};
pub use topic_name::{NameError, TopicName};
#[doc(inline)]
pub use wire::{EndReason, GapReason, Malformed, RefusedWhy, StartAt};
