//! Encrypted messages between nodes, over any transport.
//!
//! Programs use this as `rumormill::endpoint`, whose docs have an introduction.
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

mod admission;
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

pub use addressed::inbox::{AddressedInbox, AddressedMessage};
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
pub use endpoint::internals::EndpointInternals;
pub use endpoint::{
    CloseReport, Endpoint, Inboxes, PeerInfo,
    peer_sender::{PeerSender, TrySendError},
};
pub use endpoint::{
    check::{Evidence, Identify, Liveness},
    route_test::RouteReport,
};
pub use error::{Error, NoPeer, RequestError, SendError, SendToError, TransferError};
pub use features::Features;
#[doc(inline)]
pub use frame::{
    Class,
    message_batch::{Message, MessageBatch, MessageRef},
};
pub use inbox::Inbox;
pub use limits::queue::QueueLimits;
pub use peer::status::Rejection;
pub use peer::{Presence, report::PeerReport};
pub use peer::{
    status::PeerStatus,
    verdict::{FailedTransport, RouteFault, RouteVerdict},
};
pub use restraint::Restraint;
pub use rumormill_pool::{
    self as pool, ConnFailure, DialDenied, DialFailure, DialPolicy, Jitter, Pool, PooledConn,
    Retry, RetryBudget, TransportSnapshot,
};
#[doc(inline)]
pub use rumormill_primitives::Histogram;
pub use rumormill_transport_api::{IpNetwork, IpNetworkError};
#[doc(inline)]
pub use seal::Cluster;
pub use shared::{address_table::UnreachableAddr, inner::Event};
pub use stats::{ClassSnapshot, Dropped, LinksSnapshot, Rejected, Snapshot};
