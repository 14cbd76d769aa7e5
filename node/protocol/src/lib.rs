//! Named protocols between nodes: calls with handlers, streams and queries.
//!
//! A node serves any number of [`Protocol`]s. Each has a name, a handler, and its own bounded
//! queue, so a backlog in one protocol does not stall the others. A handler that blocks its thread
//! can still delay them. Use [`Protocols`] to add and remove protocols, and to call those of other
//! nodes or of this node. A `rumormill::Node` has the same methods.
//!
//! ```
//! # mod rumormill { pub use {rumormill_protocol::Protocol, rumormill_protocol as protocol}; }
//! use bytes::Bytes;
//! use rumormill::{Protocol, protocol::Protocols};
//! # use rumormill_transport_api::NodeId;
//!
//! # async fn example(protocols: Protocols, member: NodeId) -> Result<(), Box<dyn std::error::Error>> {
//! protocols.serve(Protocol::bytes("echo/1", (), async |(), _caller, bytes: Bytes| Ok(bytes)))?;
//! assert_eq!(protocols.call_bytes(member, "echo/1", "hello").await?, "hello");
//! # Ok(())
//! # }
//! ```
//!
//! A call runs at most once, and [`Error::may_have_run`] says whether it is safe to repeat it. A
//! [`Stream`] delivers all bytes in order, or ends with an error.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod protocol;
mod protocols;

#[cfg(feature = "typed")]
mod attempts;
mod call;
mod caller;
mod compression;
mod forwarded;
mod interceptor;
#[cfg(feature = "typed")]
mod items;
mod metadata;
mod open;
mod query;
mod service_client;
mod stream;
#[cfg(feature = "tower")]
mod tower;
#[cfg(feature = "typed")]
mod typed;

mod called;
mod error;
mod stats;

mod call_queue;
mod dispatcher;
mod handlers;
mod link;
mod overload;
mod send_queue;
mod service;
mod tasks;
mod time_limit;
mod unavailable;
mod wire;

#[cfg(feature = "typed")]
#[doc(hidden)]
pub use attempts::Attempts;
pub use call::PendingCall;
pub use caller::Caller;
pub use error::{CallError, Error, ErrorKind, ServeError};
#[doc(hidden)]
pub use forwarded::Forwarded;
#[doc(hidden)]
pub use interceptor::nest;
pub use interceptor::{Denial, Handled, Handling, Incoming, Interceptor};
#[cfg(feature = "typed")]
pub use items::{ItemSender, Items, PendingItems, StreamCall};
pub use metadata::{MAX_METADATA, Metadata, MetadataError, Propagator};
pub use open::PendingOpen;
pub use protocol::Protocol;
pub use protocols::Protocols;
#[doc(hidden)]
pub use protocols::internals::ProtocolsInternals;
pub use query::{Query, QuorumError};
#[cfg(feature = "typed")]
pub use rumormill_codec::{Codec, CodecError, LimitedCodec};
pub use rumormill_compression::Compression;
#[cfg(feature = "tower")]
pub use service_client::ServiceDiscover;
#[doc(hidden)]
pub use service_client::{Candidate, CandidateSender};
pub use service_client::{Hedging, ServiceClient};
pub use stats::{CallStats, ProtocolStats, Stats};
pub use stream::{Stream, incoming::IncomingStream};
#[doc(hidden)]
pub use tasks::UnfinishedWork;
#[cfg(feature = "tower")]
pub use tower::{CallRequest, Client};
#[cfg(feature = "typed")]
pub use typed::{Call, Never};
pub use wire::MAX_NAME;
#[doc(hidden)]
pub use wire::{REVOCATIONS_PROTOCOL, TICKETS_PROTOCOL};
#[doc(hidden)]
pub use wire::{recode, recode_item};
