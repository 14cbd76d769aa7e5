//! Encrypted messages between nodes, over any transport.
//!
//! An [`Endpoint`] has a node's identity, its cluster, any number of transports and listeners, and
//! a table of peers. [`send_to`](Endpoint::send_to) queues a message for an address and never waits; the
//! endpoint dials connections in the background, keeps them, and dials again when they break. Received
//! messages come out of an inbox, with the id of the node that has verifiably sent them.
//!
//! ```
//! # mod rumormill { pub use {rumormill_endpoint::Secret, rumormill_endpoint as endpoint}; }
//! use rumormill::{Secret, endpoint::Endpoint};
//! # use rumormill_transport_tcp as _;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let secret = Secret::generate();
//! let start = || Endpoint::builder("docs", secret.clone()).listen("tcp://127.0.0.1:0").start();
//! let (alice, _inbox) = start().await?;
//! let (bob, mut inbox) = start().await?;
//!
//! alice.send_to(&bob.addresses()[0], "a rumor")?;
//! let message = inbox.recv().await.ok_or("closed")?;
//! assert_eq!((message.from, &*message.bytes), (alice.node(), &b"a rumor"[..]));
//! # Ok(())
//! # }
//! ```
//!
//! A program that knows its peers by id begins with [`Endpoint::start`] instead. It sends with
//! [`Endpoint::send`] and [`Endpoint::request`], and gets one [`Inbox`] for each [`Class`].
//!
//! # Guarantees
//!
//! - **Origin:** a message comes from the node that it names, and no other host can read it. Two nodes
//!   agree on a session key when they meet, and encrypt their frames with it. A frame that
//!   was replayed, altered, redirected, or sent before a restart is refused and counted
//!   ([`Rejected`]).
//! - **Delivery:** at most once. Over a stream, the messages of a class arrive in order as long as
//!   the conn lives, with these exceptions. Messages of up to 64 KiB pass longer ones that would hold
//!   them up for more than a quarter of a second, and an urgent message too long for packets may
//!   arrive after shorter ones. Short messages of `send_to` also pass a queue that has stood for
//!   seconds. When a better conn takes over a class, its first messages may
//!   overtake the last ones on the other. A message that was accepted and never left the node is
//!   counted by reason ([`Dropped`]); one that a transport had accepted when its connection died is
//!   *uncertain*. A [`request`](Endpoint::request) and a [`transfer`](Endpoint::transfer) are the acked forms.
//! - **Progress:** long messages travel in pieces, however slow the link is, and a new conn goes on
//!   where the last one has ended.
//! - **Bounds:** [`Config`] bounds every queue and table, and their overflow is counted.
//!
//! Nodes with [`Signing::Always`] sign their frames instead, which others on the path can read. With
//! [`Config::confidential`], an endpoint refuses them over transports that do not encrypt.
#![cfg_attr(docsrs, feature(doc_cfg))]

// The docs of `Endpoint` list its methods in the order of these modules.
mod builder;

mod addressed;

mod endpoint;
#[doc(hidden)]
pub mod named;

mod accept;
mod conn;
mod dial;
#[doc(hidden)]
pub mod handshake;
mod shared;

mod config;
mod inbox;
mod link;
mod peer;
pub mod pool;

mod admission;
mod connect;
mod error;
#[doc(hidden)]
pub mod flow;
mod limits;
#[doc(hidden)]
pub mod session;
mod stats;
mod tasks;

#[doc(hidden)]
pub mod ack;
#[doc(hidden)]
pub mod frame;
#[doc(hidden)]
pub mod handshake_message;
mod opened_frame;
#[doc(hidden)]
pub mod seal;

mod clock;
mod features;
mod restraint;
mod retry;

pub use addressed::inbox::{AddressedInbox, AddressedMessage};
#[doc(hidden)]
pub use admission::text;
#[doc(inline)]
pub use admission::text::ParseError;
pub use admission::{
    Admission, Denied, MAX_NAME, MAX_REVOKED, Revocations, Ticket, Tickets,
    refusal::{Refusal, RefusalReason},
    refusal_log::RecentRefusal,
    secret::Secret,
};
pub use builder::{AdmitBy, EndpointBuilder};
pub use clock::{Clock, SystemClock};
pub use config::{Config, Signing};
pub use connect::policy::{DialDenied, DialPolicy};
pub use endpoint::{
    CloseReport, Endpoint, Inboxes, PeerInfo,
    peer_sender::{PeerSender, TrySendError},
};
#[doc(hidden)]
pub use endpoint::{
    check::{Evidence, Identify, Liveness},
    route_test::RouteReport,
};
pub use error::{Error, NoPeer, RequestError, SendError, SendToError, TransferError};
#[doc(hidden)]
pub use features::Features;
#[doc(inline)]
pub use frame::{
    Class,
    message_batch::{Message, MessageBatch, MessageRef},
};
pub use inbox::Inbox;
pub use limits::queue::QueueLimits;
#[doc(hidden)]
pub use peer::status::Rejection;
#[doc(hidden)]
pub use peer::{Presence, report::PeerReport};
pub use peer::{
    status::PeerStatus,
    verdict::{FailedTransport, RouteFault, RouteVerdict},
};
pub use pool::{Pool, PooledConn};
#[doc(hidden)]
pub use restraint::Restraint;
pub use retry::{Jitter, Retry, RetryBudget};
#[doc(inline)]
pub use rumormill_primitives::Histogram;
pub use rumormill_transport_api::{IpNetwork, IpNetworkError};
#[doc(inline)]
pub use seal::Cluster;
pub use shared::{address_table::UnreachableAddr, inner::Event};
pub use stats::{
    ClassSnapshot, Dropped, LinksSnapshot, Rejected, Snapshot,
    transport::{ConnFailure, DialFailure, TransportSnapshot},
};
