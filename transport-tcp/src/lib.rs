//! Messages over TCP: scheme `tcp`, addresses `tcp://host:port`.
//!
//! Messages are framed as `rumormill-transport-api` defines it: the length in four big-endian
//! bytes, then the payload. There is no handshake beyond that of TCP. Nothing is encrypted and no
//! peer proves its identity, so a [`Target::expect`] other than `Any` is refused.
//!
//! - **Dialling** resolves a name at each dial and tries its addresses as Happy Eyeballs does (RFC
//!   8305): families alternate, the next address is tried after 250 ms or when the one before has
//!   failed, and the first that accepts wins.
//! - **Listening** on `tcp://[::]:port` accepts IPv6 only, whatever the system's default, so that
//!   another listener can use `tcp://0.0.0.0:port`. With port 0 the system chooses one. The address
//!   is free again as soon as the listener is dropped.
//! - **Event loops**: with the option `loops`, a listener has threads of its own, and each connection stays
//!   in one of them, together with the task that serves it.
//! - **Closing**: each direction closes independently
//!   ([`End::Half`](rumormill_transport_api::End)). TCP cannot tell a dropped writer from a closed
//!   one. The peer sees a normal end of the stream in both cases, unless the writer was dropped in
//!   the middle of a message. If a reader is dropped with unread input, the kernel resets the
//!   connection when the writer is dropped too.
//!
//! The feature `tls` adds the scheme `tls`, which encrypts and authenticates: see the module `tls`.
//! Without the feature, no TLS code is compiled.
//!
//! The fields of [`Settings`] document all settings and their defaults. The same names are options
//! in addresses and configuration.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "tls")]
pub mod tls;

pub use rumormill_tcp_socket::{ProxyProtocol, Settings};

use std::{num::NonZeroUsize, sync::Arc};

use rumormill_tcp_socket::{Connected, ListeningSocket};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Counters, EventLoops, Factory,
    FrameReader, FrameWriter, IpProtocol, Listener, PathFault, Result, Target, Transport,
    inventory,
};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// The half of a TCP conn that receives.
pub type TcpReader = FrameReader<OwnedReadHalf>;
/// The half of a TCP conn that sends.
pub type TcpWriter = FrameWriter<OwnedWriteHalf>;
/// A TCP conn.
pub type TcpConn = Conn<TcpReader, TcpWriter>;

/// Registers this crate under the scheme `tcp`.
pub const FACTORY: Factory = Factory {
    scheme: "tcp",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps::STREAM,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        let event_loops = EventLoops::count(&context.options)?.flatten();
        let counters = context.counters.clone();
        let proxies = ProxyProtocol::default().overridden(&context.options)?;
        Ok(AnyTransport::new(Tcp { settings, event_loops, proxies, counters }))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

/// The TCP transport.
#[derive(Clone, Debug, Default)]
pub struct Tcp {
    settings: Settings,
    event_loops: Option<NonZeroUsize>,
    proxies: ProxyProtocol,
    counters: Arc<Counters>,
}

impl Tcp {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Lets the conns of each listener run in so many [event loops](EventLoops). `None`, the default:
    /// they run in the runtime that accepts them. The option `loops` in an address overrides it.
    #[must_use]
    pub fn with_event_loops(self, count: Option<NonZeroUsize>) -> Self {
        Self { event_loops: count, ..self }
    }

    /// Lets listeners read the PROXY protocol from these addresses. The option `proxy_protocol` in an
    /// address overrides it.
    #[must_use]
    pub fn with_proxy_protocol(self, proxies: ProxyProtocol) -> Self {
        Self { proxies, ..self }
    }

    async fn open(&self, target: &Target, fault: Option<PathFault>) -> Result<TcpConn> {
        target.refuse_expectation()?;
        target.refuse_from()?;
        let settings = self.settings.with(target.addr.options())?;
        SYNTAX.parse(&target.addr, AddrUse::Dial)?;
        conn(rumormill_tcp_socket::dial_around(&target.addr, settings, fault).await?, &settings)
    }
}

impl Transport for Tcp {
    type Reader = TcpReader;
    type Writer = TcpWriter;
    type Listener = TcpListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<TcpConn> {
        self.open(target, None).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<TcpConn> {
        self.open(target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<TcpListener> {
        let settings = self.settings.with(addr.options())?;
        SYNTAX.parse(addr, AddrUse::Listen)?;
        let event_loops = EventLoops::count(addr.options())?.unwrap_or(self.event_loops);
        let proxies = self.proxies.overridden(addr.options())?;
        TcpListener::bind(addr, settings, event_loops, proxies, self.counters.clone()).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Ok(SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Tcp))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }
}

/// The [`Listener`] of a [`Tcp`] transport.
#[derive(Debug)]
pub struct TcpListener {
    socket: ListeningSocket,
    settings: Settings,
}

impl TcpListener {
    pub(crate) async fn bind(
        at: &Addr,
        settings: Settings,
        event_loops: Option<NonZeroUsize>,
        proxies: ProxyProtocol,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let socket = ListeningSocket::bind(FACTORY.scheme, at, settings, counters)
            .await?
            .with_proxy_protocol(proxies);
        Ok(Self { socket: socket.with_event_loops(event_loops)?, settings })
    }
}

impl Listener for TcpListener {
    type Reader = TcpReader;
    type Writer = TcpWriter;

    fn addr(&self) -> &Addr {
        self.socket.addr()
    }

    async fn accept(&mut self) -> Result<TcpConn> {
        // Cancel-safe: `ListeningSocket::accept` is, and nothing is awaited after it.
        conn(self.socket.accept().await?, &self.settings)
    }
}

/// Returns the conn over a connected stream.
fn conn(connected: Connected, settings: &Settings) -> Result<TcpConn> {
    let info = connected.info(FACTORY.scheme, settings.caps())?;
    let event_loop = connected.event_loop;
    let (reader, writer) = connected.stream.into_split();
    Ok(TcpConn {
        info,
        reader: FrameReader::new(reader, settings.framing).in_event_loop(event_loop.clone()),
        writer: FrameWriter::new(writer, settings.framing).in_event_loop(event_loop),
    })
}
