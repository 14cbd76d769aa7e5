//! Named protocols between nodes: calls with handlers, streams and queries.
//!
//! A node serves any number of [`Protocol`]s. Each has a name, a handler, and its own bounded
//! queue, so a backlog in one protocol does not stall the others. A handler that blocks its thread
//! can still delay them. Use [`Protocols`] to add and remove protocols, and to call those of other
//! nodes or of this node. A `rumormill::Node` has the same methods.
//!
//! ```
//! use rumormill::{Protocol, protocol::Protocols, transport::bytes::Bytes};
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

#[cfg(feature = "typed")]
pub use rumormill_protocol::{
    Call, Codec, CodecError, ItemSender, Items, LimitedCodec, Never, PendingItems, StreamCall,
};
pub use rumormill_protocol::{
    CallError, CallStats, Caller, Compression, Denial, Error, ErrorKind, Handled, Handling,
    Hedging, Incoming, IncomingStream, Interceptor, MAX_METADATA, Metadata, MetadataError,
    PendingCall, PendingOpen, Propagator, Protocol, ProtocolStats, Protocols, Query, QuorumError,
    ServeError, ServiceClient, Stats, Stream,
};
#[cfg(feature = "tower")]
pub use rumormill_protocol::{CallRequest, Client, ServiceDiscover};
