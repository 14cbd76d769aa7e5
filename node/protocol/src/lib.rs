//! Named protocols between nodes: calls with handlers, streams and queries.
//!
//! Programs use this as `rumormill::protocol`, whose docs have an introduction.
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
pub use attempts::Attempts;
pub use call::PendingCall;
pub use caller::Caller;
pub use error::{CallError, Error, ErrorKind, ServeError};
pub use forwarded::Forwarded;
pub use interceptor::nest;
pub use interceptor::{Denial, Handled, Handling, Incoming, Interceptor};
#[cfg(feature = "typed")]
pub use items::{ItemSender, Items, PendingItems, StreamCall};
pub use metadata::{MAX_METADATA, Metadata, MetadataError, Propagator};
pub use open::PendingOpen;
pub use protocol::Protocol;
pub use protocols::Protocols;
pub use protocols::internals::ProtocolsInternals;
pub use query::{Query, QuorumError};
#[cfg(feature = "typed")]
pub use rumormill_codec::{Codec, CodecError, LimitedCodec};
pub use rumormill_compression::Compression;
#[cfg(feature = "tower")]
pub use service_client::ServiceDiscover;
pub use service_client::{Candidate, CandidateSender};
pub use service_client::{Hedging, ServiceClient};
pub use stats::{CallStats, ProtocolStats, Stats};
pub use stream::{Stream, incoming::IncomingStream};
pub use tasks::UnfinishedWork;
#[cfg(feature = "tower")]
pub use tower::{CallRequest, Client};
#[cfg(feature = "typed")]
pub use typed::{Call, Never};
pub use wire::MAX_NAME;
pub use wire::{REVOCATIONS_PROTOCOL, TICKETS_PROTOCOL};
pub use wire::{recode, recode_item};
