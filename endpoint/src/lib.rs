//! Encrypted messages between nodes, over any transport.
//!
//! An [`Endpoint`] has a node's identity, its cluster, any number of transports and listeners, and
//! a table of peers. [`send`](Endpoint::send) queues a message for a peer and never waits; the
//! endpoint dials connections in the background, keeps them, and dials again when they break. Received
//! messages come out of one [`Inbox`] for each [`Class`], with the id of the node that has
//! verifiably sent them.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//!
//! use rumormill_endpoint::{Admission, Class, Config, Endpoint};
//! use rumormill_identity::SecretKey;
//! use rumormill_registry::Registry;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let registry = || Registry::of([rumormill_transport_tcp::FACTORY]).map(Arc::new);
//! let config = || Config::new("docs", Admission::Open);
//! let (a, _) = Endpoint::start(registry()?, SecretKey::generate(), config())?;
//! let (b, mut arriving) = Endpoint::start(registry()?, SecretKey::generate(), config())?;
//!
//! let addr = b.listen(&"tcp://127.0.0.1:0".parse()?).await?;
//! a.set_peer_addrs(b.node(), vec![addr])?;
//! a.send(b.node(), Class::Gossip, "a rumor")?;
//!
//! let message = arriving.gossip.recv().await.ok_or("closed")?;
//! assert_eq!((message.from, &*message.bytes), (a.node(), &b"a rumor"[..]));
//! a.close(Duration::from_secs(1)).await;
//! # Ok(())
//! # }
//! ```
//!
//! A gossip protocol that knows its peers by address starts with [`Endpoint::builder`] instead, and sends
//! with [`Endpoint::send_to`].
//!
//! # Guarantees
//!
//! - **Origin:** a message comes from the node that it names, and no other host can read it. Two nodes
//!   agree on a session key when they meet, and encrypt their frames with it. A frame that
//!   was replayed, altered, redirected, or sent before a restart is refused and counted
//!   ([`Rejected`]).
//! - **Delivery:** at most once. Over a stream, the messages of a class arrive in order as long as
//!   the conn lives, with two exceptions. Messages of up to 64 KiB pass longer ones that would hold
//!   them up for more than a quarter of a second, and an urgent message too long for packets may
//!   arrive after shorter ones. When a better conn takes over a class, its first messages may
//!   overtake the last ones on the other. A message that was accepted and never left the node is
//!   counted by reason ([`Dropped`]); one that a transport had accepted when its connection died is
//!   *uncertain*. A [`request`](Endpoint::request) is the acknowledged form.
//! - **Progress:** long messages travel in pieces, however slow the link is, and a new conn goes on
//!   where the last one has ended. That needs a peer with [`Features::PIECES`].
//! - **Bounds:** [`Config`] bounds every queue and table, and their overflow is counted.
//!
//! Nodes of version 0.1 sign their frames instead, which others on the path can read. With
//! [`Config::confidential`], an endpoint refuses them over transports that do not encrypt.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod config;
mod endpoint;
mod features;

mod addressed;
mod admission;
mod peer;

mod accept;
mod conn;
mod dial;
#[doc(hidden)]
pub mod flow;
#[doc(hidden)]
pub mod handshake;

mod inbox;
#[doc(hidden)]
pub mod named;
pub mod pool;
mod stats;

#[doc(hidden)]
pub mod ack;
#[doc(hidden)]
pub mod frame;
#[doc(hidden)]
pub mod seal;
#[doc(hidden)]
pub mod session;

mod deprecated;

pub use addressed::{
    UnreachableAddr,
    inbox::{AddressedInbox, AddressedMessage},
};
#[doc(hidden)]
pub use admission::text;
pub use admission::{
    Admission, Denied, MAX_NAME, MAX_REVOKED, Revocations, Ticket, Tickets,
    refusal::{Refusal, RefusalReason},
    refusal_log::RecentRefusal,
    secret::Secret,
    text::ParseError,
};
pub use config::{Config, Signing};
pub use deprecated::*;
#[doc(hidden)]
pub use dial::{
    check::{Evidence, Identify, Liveness},
    route_test::RouteReport,
};
pub use dial::{
    policy::{DialDenied, DialPolicy},
    retry::{Jitter, Retry, RetryBudget},
};
pub use endpoint::{
    CloseReport, Endpoint, Inboxes, PeerInfo,
    builder::{AdmitBy, EndpointBuilder},
    clock::{Clock, SystemClock},
    error::{Error, RequestError, RequestFailure, SendError, SendToError},
    inner::Event,
    peer_sender::{PeerSender, TrySendError},
};
pub use features::{Features, Unsupported};
#[doc(inline)]
pub use frame::Class;
pub use inbox::{
    Inbox,
    message_batch::{Message, MessageBatch, MessageRef},
};
pub use peer::{Presence, outbox::QueueLimits, status::PeerStatus};
pub use pool::{Pool, PooledConn};
pub use rumormill_transport_api::{IpNetwork, IpNetworkError};
#[doc(inline)]
pub use seal::Cluster;
pub use stats::{
    ClassSnapshot, Dropped, LinksSnapshot, Rejected, Snapshot,
    transport::{ConnFailure, DialFailure, TransportSnapshot},
};
