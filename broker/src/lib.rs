//! A broker for publish and subscribe over any transport, and its client.
//!
//! Programs use this as `rumormill::broker`, whose docs have an introduction.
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
pub use client::{ClusterBrokers, Membership};
pub use config::{
    Access, Config, GroupPermission, Limits, OverflowPolicy, Principal, Retention, Routing,
    TopicConfig,
};
pub use error::{ConfigError, ConfigFault, ListenError, ServeError};
pub use proof::{Side, proof_digest};
pub use report::{Changes, ConnStats, CutReason, Discarded, Stats, StopReport, Undelivered};
pub use server::ClusterMembers;
pub use server::{ParkedJob, QueueError};
pub use stats::{ConnId, Dropped, TopicStats, Traffic, UndeliveredRange, UndeliveredState};
pub use topic_name::{NameError, TopicName};
#[doc(inline)]
pub use wire::{EndReason, GapReason, Malformed, RefusedWhy, StartAt};
