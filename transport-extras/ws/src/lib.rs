//! Messages over WebSocket (RFC 6455): scheme `ws`, addresses `ws://host:port/path`.
//!
//! Browsers can connect, and so can programs behind a reverse proxy that speaks HTTP. Each message is
//! a binary frame. Nothing is encrypted and no peer proves its identity, so a [`Target::expect`]
//! other than `Any` is refused.
//!
//! - **Dialling and listening** over TCP are the same as for the scheme `tcp`. Both sides need the
//!   same path, which is `/` by default. The default port is 80.
//! - **Dialers use the proxy in `HTTPS_PROXY`**, but not for the hosts in `NO_PROXY` and not for this
//!   machine: see [`HttpProxy`].
//! - **Pages of other sites are refused.** A browser lets any page connect to any address, even to
//!   `localhost`. A listener accepts pages of its own host and port, and those in the option
//!   `origins`. Clients other than browsers send no origin, and are accepted.
//! - **Other requests get an answer** with a status: 426 for a request without an upgrade, 404 for
//!   another path, 403 for a page that may not connect. A health check at `/health` or `/healthz` gets
//!   200.
//! - **The subprotocol is `rumormill`.** A client may also offer no subprotocol, but is refused if
//!   it offers only others.
//! - **Closing** ends both directions ([`End::Whole`](rumormill_transport_api::End)): the peer's
//!   writer returns `Closed` as soon as its reader has seen the end. The reader returns
//!   [`Cut`](rumormill_transport_api::Error) if the peer has left without a close frame, or has
//!   closed with an error code.
//! - **Pings are answered while `recv` is pending.** During that time, this side also sends a ping
//!   after every 4 s of silence, so that proxies keep an idle connection open.
//! - **Behind a proxy**, all dialers have the address of the proxy, and share the limits that apply to
//!   an address, unless the proxy sends the [PROXY protocol](ProxyProtocol). The header `X-Forwarded-For` is not used, because any dialer can send it.
//!
//! The feature `wss` adds the scheme `wss`, which encrypts: see the module `wss`. Without the feature,
//! no TLS code is compiled.
//!
//! The fields of [`Settings`] document all settings and their defaults. The same names are options
//! in addresses and configuration.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod dial;
mod http_proxy;
mod listen;
mod settings;

#[cfg(feature = "wss")]
pub mod wss;

mod keep_alive;
mod reader;
mod writer;

mod encoder;
mod output;

mod frame;

mod answer;
mod head;

pub use http_proxy::HttpProxy;
pub use listen::WsListener;
pub use reader::WsReader;
pub use rumormill_tcp_socket::ProxyProtocol;
pub use rumormill_web_listener::{Origins, UrlPath};
pub use settings::Settings;
pub use writer::WsWriter;

use std::sync::Arc;

use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Counters, EventLoop, Factory,
    Info, IpProtocol, PathFault, Result, Target, Transport, bytes::BytesMut, inventory,
};
use tokio::{
    io::AsyncRead,
    net::tcp::{OwnedReadHalf, OwnedWriteHalf},
};

use crate::{frame::Role, output::SharedOutput};

/// A WebSocket conn over TCP.
pub type WsConn = Conn<WsReader<OwnedReadHalf, OwnedWriteHalf>, WsWriter<OwnedWriteHalf>>;

/// Registers this crate under the scheme `ws`.
pub const FACTORY: Factory = Factory {
    scheme: "ws",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Ws { settings, counters: context.counters.clone() }))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::Url { default_port: 80 };

/// The WebSocket transport.
#[derive(Clone, Debug, Default)]
pub struct Ws {
    settings: Settings,
    counters: Arc<Counters>,
}

impl Ws {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self { settings, counters: Arc::default() }
    }

    async fn open(&self, target: &Target, fault: Option<PathFault>) -> Result<WsConn> {
        target.refuse_expectation()?;
        target.refuse_from()?;
        // The shared socket code takes the default port from the scheme, and a program may register another one.
        let target = &Target { addr: target.addr.with_scheme(FACTORY.scheme)?, ..target.clone() };
        dial::dial(target, &self.settings.for_addr(&target.addr)?, fault).await
    }
}

impl Transport for Ws {
    type Reader = WsReader<OwnedReadHalf, OwnedWriteHalf>;
    type Writer = WsWriter<OwnedWriteHalf>;
    type Listener = WsListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<WsConn> {
        self.open(target, None).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<WsConn> {
        self.open(target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<WsListener> {
        let addr = &addr.with_scheme(FACTORY.scheme)?;
        let settings = self.settings.for_addr(addr)?;
        WsListener::bind(addr, settings, self.counters.clone()).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Ok(SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Tcp))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.for_addr(addr)?;
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }
}

/// Returns the conn over the halves of a stream. `buffer` has what arrived behind the handshake.
fn conn<R: AsyncRead + Unpin + Send + 'static, W>(
    (read, write): (R, W),
    info: Info,
    role: Role,
    settings: &Settings,
    buffer: BytesMut,
) -> Conn<WsReader<R, W>, WsWriter<W>> {
    let framing = settings.tcp.framing;
    let output = SharedOutput::new(write, role, framing.buffer.get());
    Conn {
        info,
        writer: WsWriter::new(output.clone(), framing.max_message),
        reader: WsReader::new(read, output, role, framing, buffer).with_pings(settings.ping),
    }
}

/// Notes in which loop the stream of a conn is registered, and keeps that loop running.
fn in_event_loop<R, W>(
    Conn { info, reader, writer }: Conn<WsReader<R, W>, WsWriter<W>>,
    event_loop: Option<EventLoop>,
) -> Conn<WsReader<R, W>, WsWriter<W>> {
    let reader = reader.in_event_loop(event_loop.clone());
    Conn { info, reader, writer: writer.in_event_loop(event_loop) }
}

/// Returns `addr` with `path` in the form in which `given` has it: behind the port, or as an option.
fn with_path(addr: &Addr, path: &UrlPath, given: &Addr) -> Result<Addr> {
    match path.as_str() {
        "/" => Ok(addr.clone()),
        path if given.rest().ends_with(path) => format!("{addr}{path}").parse(),
        path => format!("{addr}?path={path}").parse(),
    }
}

/// What the fuzz targets call.
#[doc(hidden)]
pub mod __fuzz {
    use std::net::SocketAddr;

    use rumormill_transport_api::{Framing, bytes::BytesMut};

    use crate::{Settings, WsReader, answer, frame::Role, output::SharedOutput};

    /// Returns the listener's response to a request, whether it opens a conn or not.
    pub fn answer(head: &[u8]) -> Vec<u8> {
        let local = SocketAddr::from(([127, 0, 0, 1], 80));
        let response = answer::answer(head, &Settings::default(), local, "http");
        response.unwrap_or_else(|refusal| refusal.response().into())
    }

    /// Returns the listener's reader of what follows a request.
    pub fn reader<R, W>(read: R, write: W, framing: Framing) -> WsReader<R, W>
    where
        R: tokio::io::AsyncRead + Unpin + Send + 'static,
    {
        let output = SharedOutput::new(write, Role::Server, framing.buffer.get());
        WsReader::new(read, output, Role::Server, framing, BytesMut::new())
    }
}

/// The protocol above WebSocket, which a dialer offers and a listener confirms.
const SUBPROTOCOL: &str = "rumormill";
