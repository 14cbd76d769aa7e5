//! Connections that carry whole messages, over any transport.
//!
//! The [registry](crate::registry()) dials a [`Target`], and listens at an [`Addr`]. A [`Conn`] has a [`Reader`] and a
//! [`Writer`], and [`serve`] replies to all messages that arrive at a [`Listener`]. Each future is cancel-safe, and has no
//! timeout unless you add one.
//!
//! To write a transport, implement [`Transport`] in a crate that depends on
//! [rumormill-transport-api](rumormill_transport_api). Its docs have the rules and an example, and its version outlasts
//! the releases of rumormill.

pub use rumormill_transport_api::{
    AcceptErrors, Addr, AddrInfo, AddrSyntax, AddrUse, AnyConn, AnyListener, AnyReader,
    AnyTransport, AnyWriter, Backoff, Batch, Buffers, Caps, Conn, Context, Counter, Counters,
    Credentials, Delivery, End, Error, EventLoop, EventLoops, Expect, Extensions, Factory,
    FrameReader, FrameWriter, Framing, Handshakes, HostPort, Idempotent, Info, IpNetwork,
    IpNetworkError, IpProtocol, Limits, Listener, LocalFault, MAX_RECV, Message, NameLookup,
    NodeId, OptionSpec, Options, PathFault, PeerIdentity, Reader, ReceivedBatch, ReceivedMessage,
    ReceivedMessages, Renewal, Result, Server, ServerStats, Target, Timeouts, Transport, Wrapper,
    Writer, accept_next, bind_error, canonical, excerpt, interface_error, option_table, race,
    request_buffer_size, request_option, serve, source_of, submit, unspecified_to_loopback,
    warn_if_descriptors_are_exhausted, with_causes, wrapper_options,
};
#[doc(no_inline)]
pub use rumormill_transport_api::{bytes, inventory};
