//! The contract between rumormill and its transports, and code that all transports share.
//!
//! A transport sends and receives whole messages. It implements four small traits and exports a
//! [`Factory`], and the program then chooses it by name at run time. No other code depends on it.
//!
//! | trait | required methods | methods with a default |
//! |---|---|---|
//! | [`Transport`] | `dial`, `listen`, `caps` | `dial_with_request`, `redial`, `describe_addr`, `prefers_resolved_addrs`, `check_addr`, `check_files` |
//! | [`Listener`] | `accept`, `addr` | |
//! | [`Reader`] | `recv` | `recv_batch`, `runtime` |
//! | [`Writer`] | `send`, `close` | `packet_range` |
//!
//! The rest of the contract is what these traits take and return:
//!
//! | subject | types |
//! |---|---|
//! | where to dial or listen | [`Addr`], [`AddrInfo`], [`Options`], [`Target`], [`Expect`] |
//! | an open connection | [`Conn`], [`Info`], [`Caps`], [`PeerIdentity`], [`Renewal`] |
//! | messages | [`Batch`], [`ReceivedBatch`], [`Idempotent`] |
//! | failures | [`Error`] |
//! | choice at run time | [`Factory`], [`Context`], [`submit!`], [`AnyTransport`] |
//!
//! The crate has its own version, which changes only if the contract breaks. So a transport keeps working with later
//! releases of rumormill.
//!
//! All other items are [helpers](#helpers), which a transport may use or ignore.
//!
//! # Three rules
//!
//! 1. **An error closes one direction.** A connection has two *halves*, a [`Reader`] and a
//!    [`Writer`]. After a half has returned an error, it is closed, and returns [`Error::Closed`]
//!    from then on. The other half keeps working. The exception is [`Error::TooLarge`]: `send`
//!    returns it before it takes any message, and the writer stays open. An error never closes a
//!    transport, and only [`Error::Finished`] closes a listener.
//! 2. **Every future is cancel-safe.** Dropping it at any await must not lose, repeat or reorder
//!    messages. So a reader keeps partial messages in `self`, and a writer moves the batch into
//!    `self` before its first await. Dropping a future may also stop its work, and the next call on
//!    that half resumes it. Only dropping the half itself loses its pending messages.
//! 3. **The caller sets the timeouts.** Because of rule 2, it can wrap any future in a timeout
//!    without losing messages. A transport runs only the timers that its protocol needs:
//!    retransmissions, the delay between attempts to connect to several addresses, a listener's
//!    deadline for handshakes, and simulated time.
//!
//! The docs of each item have the details, and those of the traits say what a caller may rely on.
//! The crate `rumormill-transport-conformance` tests that a transport keeps the contract: one macro
//! runs all checks against any transport.
//!
//! # Many small messages
//!
//! Allocating memory for a message costs more than sending 64 bytes. [`Batch::push_slice`] copies a
//! message into a buffer that the batch shares with the writer, and [`Reader::recv_batch`] returns
//! messages as slices of the buffer into which they were read. Neither allocates anything per
//! message. [`Batch::push`] and [`Reader::recv`] pass messages as [`Bytes`](bytes::Bytes), which is
//! better for messages that are large, shared or kept for long. You can mix these methods, because
//! they send and receive the same messages.
//!
//! # Helpers
//!
//! | job | items |
//! |---|---|
//! | a transport that wraps another one | [`Wrapper`] |
//! | messages over a byte stream | [`FrameReader`], [`FrameWriter`], [`Framing`] |
//! | hosts and IP addresses | [`HostPort`], [`race`], [`IpNetwork`], [`canonical`], [`source_of`] |
//! | settings and their options | [`option_table!`] |
//! | socket options that a system may refuse | [`request_option`], [`request_buffer_size`] |
//! | accepting within bounds | [`AcceptErrors`], [`Handshakes`], [`EventLoops`] |
//! | a server for any transport | [`serve`], [`accept_next`] |
//! | text for users | [`excerpt`], [`with_causes`] |
//!
//! # Writing a transport
//!
//! The crates `bytes` and `inventory` are re-exported, so that a plug-in can use the same versions.
//!
//! 1. For a protocol that is a byte stream, return [`FrameReader`] and [`FrameWriter`] around its
//!    halves. They provide framing, batching, limits and rule 2. For other protocols, implement
//!    [`Reader`] and [`Writer`]. If your API is based on completions instead of readiness, run it
//!    in its own task, and talk to that task over bounded channels. That satisfies rule 2.
//! 2. Implement [`Transport`] and [`Listener`] with `async fn`s. Parse the address with
//!    an [`AddrSyntax`] or with code of your own, call [`Target::refuse_from`] in `dial` unless you can
//!    dial from a listener's socket, report a verified peer in [`Info::proof`], and convert [`Options`] to a
//!    struct of settings once. If an address is not a `host:port` that this machine resolves,
//!    implement [`Transport::describe_addr`].
//! 3. Export a [`Factory`] as a `const`, and [`submit!`] it.
//! 4. Run the conformance tests: call the macro `suite!` in `tests/conformance.rs`.
//!
//! Your crate needs to depend only on `rumormill-transport-api`, which `rumormill` re-exports as
//! `rumormill::transport`.
//!
//! ```
//! # mod rumormill { pub use {rumormill_transport_api::Addr, rumormill_transport_api as transport}; }
//! use std::io::ErrorKind;
//!
//! use rumormill::{
//!     Addr,
//!     transport::{
//!         AcceptErrors, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Error, Factory,
//!         FrameReader, FrameWriter, Framing, Info, Listener, Result, Target, Transport,
//!     },
//! };
//! # mod net {
//! #     use std::{io, net::SocketAddr};
//! #     use tokio::io::DuplexStream;
//! #     pub struct Socket;
//! #     pub async fn connect(_: &rumormill_transport_api::HostPort) -> io::Result<(DuplexStream, DuplexStream)> {
//! #         Err(io::ErrorKind::ConnectionRefused.into())
//! #     }
//! #     pub async fn bind(_: &rumormill_transport_api::HostPort) -> io::Result<(Socket, SocketAddr)> {
//! #         Ok((Socket, SocketAddr::from(([127, 0, 0, 1], 1))))
//! #     }
//! #     impl Socket {
//! #         pub async fn accept(&mut self) -> io::Result<(DuplexStream, DuplexStream, SocketAddr)> {
//! #             Err(io::ErrorKind::Other.into())
//! #         }
//! #     }
//! # }
//! # use tokio::io::DuplexStream as Half;
//!
//! /// The factory of this transport, which the registry finds by its scheme.
//! pub const FACTORY: Factory = Factory {
//!     scheme: "example",
//!     provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
//!     caps: Caps::STREAM,
//!     options: &[],
//!     build: |context| {
//!         context.options.check(FACTORY.options)?;
//!         Ok(AnyTransport::new(Example))
//!     },
//! };
//! rumormill::transport::submit! { FACTORY }
//!
//! const SYNTAX: AddrSyntax = AddrSyntax::HostPort;
//!
//! struct Example;
//!
//! impl Transport for Example {
//!     type Reader = FrameReader<Half>;
//!     type Writer = FrameWriter<Half>;
//!     type Listener = ExampleListener;
//!
//!     fn caps(&self) -> Caps {
//!         FACTORY.caps
//!     }
//!
//!     async fn dial(&self, target: &Target) -> Result<Conn<Self::Reader, Self::Writer>> {
//!         target.refuse_from()?;
//!         target.addr.options().check(FACTORY.options)?;
//!         let host_port = SYNTAX.parse(&target.addr, AddrUse::Dial)?;
//!         let halves = net::connect(&host_port).await.map_err(|source| match source.kind() {
//!             ErrorKind::ConnectionRefused => Error::no_listener(&target.addr, source),
//!             _ => Error::Unreachable { addr: target.addr.clone(), source },
//!         })?;
//!         Ok(conn(halves, Addr::new("example", "")?, target.addr.clone()))
//!     }
//!
//!     async fn listen(&self, addr: &Addr) -> Result<ExampleListener> {
//!         addr.options().check(FACTORY.options)?;
//!         let bound = net::bind(&SYNTAX.parse(addr, AddrUse::Listen)?).await;
//!         let (socket, local) = bound.map_err(|e| Error::io(format!("binding {addr}"), e))?;
//!         Ok(ExampleListener { socket, addr: Addr::new("example", &local.to_string())? })
//!     }
//!
//!     fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
//!         SYNTAX.describe(addr)
//!     }
//!
//!     fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
//!         addr.options().check(FACTORY.options)?;
//!         SYNTAX.parse(addr, purpose).map(drop)
//!     }
//! }
//!
//! struct ExampleListener {
//!     socket: net::Socket,
//!     addr: Addr,
//! }
//!
//! impl Listener for ExampleListener {
//!     type Reader = FrameReader<Half>;
//!     type Writer = FrameWriter<Half>;
//!
//!     fn addr(&self) -> &Addr {
//!         &self.addr
//!     }
//!
//!     async fn accept(&mut self) -> Result<Conn<Self::Reader, Self::Writer>> {
//!         let mut errors = AcceptErrors::default();
//!         let (read, write, from) = loop {
//!             match self.socket.accept().await {
//!                 Ok(accepted) => break accepted,
//!                 // A peer that has left. Other errors are returned, and the caller backs off.
//!                 Err(error) if errors.concerns_conn(&error) => (),
//!                 Err(error) => return Err(Error::io("accepting", error)),
//!             }
//!         };
//!         Ok(conn((read, write), self.addr.clone(), Addr::new("example", &from.to_string())?))
//!     }
//! }
//!
//! fn conn((read, write): (Half, Half), local: Addr, remote: Addr) -> Conn<FrameReader<Half>, FrameWriter<Half>> {
//!     Conn {
//!         info: Info::new(local, remote, FACTORY.caps),
//!         reader: FrameReader::new(read, Framing::default()),
//!         writer: FrameWriter::new(write, Framing::default()),
//!     }
//! }
//! ```
#![cfg_attr(docsrs, feature(doc_cfg))]

mod transport;

mod addr;
mod addr_info;
mod addr_syntax;
mod caps;
mod conn;
mod error;
mod local_fault;
mod node_id;
mod options;
#[cfg(feature = "serde")]
mod serde_text;

mod batch;
mod received;

mod erased;
mod factory;
mod wrapper;

mod parts;

pub use bytes;
pub use inventory;

// The contract.
pub use addr::{Addr, AddrUse};
pub use addr_info::{AddrInfo, IpProtocol, NameLookup};
pub use addr_syntax::AddrSyntax;
pub use batch::{Batch, Message};
pub use caps::{Caps, Delivery, End};
pub use conn::{Conn, Expect, Info, PathFault, PeerIdentity, Renewal, Target};
pub use erased::{AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter};
pub use error::{Error, Result, excerpt};
pub use factory::{Context, Counter, Counters, Credentials, Extensions, Factory};
pub use local_fault::LocalFault;
pub use node_id::NodeId;
pub use options::{OptionSpec, Options};
pub use received::{ReceivedBatch, ReceivedMessage, ReceivedMessages};
#[doc(inline)]
pub use rumormill_primitives::with_causes;
pub use transport::{Idempotent, Listener, MAX_RECV, Reader, Transport, Writer};

// Parts that transports are built from.
pub use parts::{
    accept_errors::AcceptErrors,
    event_loops::{EventLoop, EventLoops},
    frame::{FrameReader, FrameWriter, Framing},
    handshakes::Handshakes,
    host_port::{HostPort, bind_error, interface_error, unspecified_to_loopback},
    ip::{canonical, source_of},
    ip_network::{IpNetwork, IpNetworkError},
    option_table,
    presets::{Buffers, Timeouts},
    race,
    serve::{
        Backoff, Limits, Server, ServerStats, accept_next, serve, warn_if_descriptors_are_exhausted,
    },
    tuning::{request_buffer_size, request_option},
};
pub use wrapper::Wrapper;
