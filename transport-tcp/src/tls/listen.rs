//! Accepts TLS conns.
//!
//! A handshake gets a slot only when the whole ClientHello has arrived, so half of one is dropped
//! as cheaply as silence.

use std::{num::NonZeroUsize, sync::Arc};

use rumormill_tcp_socket::{Connected, ListeningSocket, ProxyProtocol, tls::TlsSocket};
use rumormill_transport_api::{
    Addr, Counters, Error, EventLoop, Handshakes, Info, Listener, Result,
};
use rustls::server::Acceptor;
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, server::StartHandshake};

use super::{FACTORY, PROTOCOL, Settings, TlsConfig, TlsConn, TlsReader, TlsWriter, conn};

/// The [`Listener`] of a [`Tls`](super::Tls) transport.
#[derive(Debug)]
pub struct TlsListener {
    socket: ListeningSocket,
    handshakes: Handshakes<TlsConn>,
    config: Arc<TlsConfig>,
    settings: Settings,
}

impl TlsListener {
    pub(super) async fn bind(
        at: &Addr,
        config: Arc<TlsConfig>,
        settings: Settings,
        event_loops: Option<NonZeroUsize>,
        proxies: ProxyProtocol,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let socket =
            ListeningSocket::bind(FACTORY.scheme, at, settings.tcp, counters.clone()).await?;
        let socket = socket.with_proxy_protocol(proxies);
        let handshakes = Handshakes::new(settings.handshakes.get(), settings.handshake, counters);
        Ok(Self { socket: socket.with_event_loops(event_loops)?, handshakes, config, settings })
    }

    fn start(&mut self, connected: Connected) -> Result<()> {
        let info = connected.info(FACTORY.scheme, self.settings.caps())?;
        let config = self.config.clone();
        let settings = self.settings;
        self.handshakes.start(connected.peer.ip(), async move {
            let hello = hello(connected.stream).await?;
            Ok(handshake(hello, config, info, settings, connected.event_loop))
        });
        Ok(())
    }
}

impl Listener for TlsListener {
    type Reader = TlsReader;
    type Writer = TlsWriter;

    fn addr(&self) -> &Addr {
        self.socket.addr()
    }

    async fn accept(&mut self) -> Result<TlsConn> {
        loop {
            // Cancel-safe: both are, and nothing is awaited after them.
            tokio::select! {
                biased;
                conn = self.handshakes.step() => if let Some(conn) = conn {
                    return Ok(conn);
                },
                accepted = self.socket.accept(), if self.handshakes.has_room() => {
                    self.start(accepted?)?;
                }
            }
        }
    }
}

/// Waits for the complete hello of a dialer. An incomplete one costs only a little memory.
async fn hello(stream: TcpStream) -> Result<StartHandshake<TlsSocket>> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), stream.into()).await;
    let hello = hello.map_err(|e| Error::io("reading a dialer's hello", e))?;
    // If a dialer offers protocols without ours, TLS itself refuses it later, with an alert.
    let has_alpn = hello.client_hello().alpn().is_some();
    has_alpn.then_some(hello).ok_or_else(no_protocol)
}

async fn handshake(
    hello: StartHandshake<TlsSocket>,
    config: Arc<TlsConfig>,
    mut info: Info,
    settings: Settings,
    event_loop: Option<EventLoop>,
) -> Result<TlsConn> {
    let watch = config.tls.watch();
    let result = hello.into_stream(config.server.clone()).await;
    let result = result.inspect_err(|error| config.tls.log_stream_refusal(&info.remote, error));
    let tls = result.map_err(|e| Error::io("shaking hands with a dialer", e))?;
    let (_, session) = tls.get_ref();
    if session.alpn_protocol() != Some(PROTOCOL) {
        return Err(no_protocol());
    }
    let certificates = session.peer_certificates().unwrap_or_default();
    info.proof = Some(config.tls.dialer_identity(certificates)?);
    Ok(conn(tls, info, watch, &settings, event_loop))
}

fn no_protocol() -> Error {
    Error::protocol("a dialer says that it speaks rumormill (ALPN)")
}
