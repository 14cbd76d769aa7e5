//! Accepts WebSocket conns over TLS.

use std::{net::SocketAddr, sync::Arc};

use rumormill_tcp_socket::{
    Connected, ListeningSocket,
    tls::{ReadHalf, TlsSocket, WriteHalf, split},
};
use rumormill_transport_api::{
    Addr, Counters, Error, Handshakes, Info, Listener, Result, bytes::BytesMut,
};
use rumormill_web_listener::WebCertificate;
use rustls::server::Acceptor;
use tokio::io::AsyncWriteExt;
use tokio_rustls::{LazyConfigAcceptor, server::StartHandshake};

use super::{FACTORY, HTTP, NODES, Settings, TlsConfig, WssConn};
use crate::{
    WsReader, WsWriter, conn,
    frame::Role,
    in_event_loop,
    listen::{Rules, receive_request},
    with_path,
};

/// The [`Listener`] of a [`Wss`](super::Wss) transport.
#[derive(Debug)]
pub struct WssListener {
    socket: ListeningSocket,
    addr: Addr,
    /// A health check ends without a conn.
    handshakes: Handshakes<Option<WssConn>>,
    shared: Arc<Shared>,
}

/// What the handshakes of a listener share.
#[derive(Debug)]
struct Shared {
    config: Arc<TlsConfig>,
    web: Option<WebCertificate>,
    rules: Rules,
}

impl WssListener {
    pub(super) async fn bind(
        at: &Addr,
        config: Arc<TlsConfig>,
        settings: Settings,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        // With mutual TLS, the certificate for browsers would admit dialers that show none.
        let web = settings.web.clone().filter(|_| !config.nodes.tls.is_mutual());
        let web = web.map(|files| WebCertificate::load(files, HTTP)).transpose()?;
        let web = web.map(|web| web.monitored_by(&config.expiry));
        let ws = settings.ws;
        let socket = ListeningSocket::bind(FACTORY.scheme, at, ws.tcp, counters.clone()).await?;
        let socket = socket.with_event_loops(ws.event_loops)?;
        let addr = with_path(socket.addr(), &ws.path, at)?;
        let socket = socket.with_proxy_protocol(ws.proxy_protocol.clone());
        let handshakes = Handshakes::new(ws.handshakes.get(), ws.handshake, counters);
        let shared = Arc::new(Shared { config, web, rules: Rules::new(ws, "https") });
        Ok(Self { socket, addr, handshakes, shared })
    }

    fn start(&mut self, connected: Connected) -> Result<()> {
        let shared = self.shared.clone();
        let max_message = shared.rules.settings.tcp.framing.max_message;
        let info = connected.info(FACTORY.scheme, FACTORY.caps.with_max_message(max_message))?;
        let local = connected.local;
        let peer = connected.peer;
        self.handshakes.start(peer.ip(), async move {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), connected.stream.into()).await;
            let hello = hello.map_err(|e| Error::io("reading a dialer's hello", e))?;
            Ok(async move {
                let conn = shared.handshake(hello, info, local, peer).await?;
                Ok(conn.map(|conn| in_event_loop(conn, connected.event_loop)))
            })
        });
        Ok(())
    }
}

impl Shared {
    async fn handshake(
        &self,
        hello: StartHandshake<TlsSocket>,
        mut info: Info,
        local: SocketAddr,
        peer: SocketAddr,
    ) -> Result<Option<WssConn>> {
        let is_node = hello.client_hello().alpn().is_some_and(|mut it| it.any(|it| it == NODES));
        // Without a certificate for browsers, all clients need one themselves.
        let web = self.web.as_ref().filter(|_| !is_node);
        let server = web.map_or_else(|| self.config.server.clone(), WebCertificate::server);
        let watch = self.config.nodes.tls.watch();
        let tls = hello.into_stream(server).await;
        let tls =
            tls.inspect_err(|error| self.config.nodes.tls.log_stream_refusal(&info.remote, error));
        let mut tls = tls.map_err(|e| Error::io("shaking hands with a dialer", e))?;
        if web.is_none() {
            let certificates = tls.get_ref().1.peer_certificates().unwrap_or_default();
            info.proof = Some(self.config.nodes.tls.dialer_identity(certificates)?);
        }
        let mut buffer = BytesMut::new();
        let response = receive_request(&mut tls, &mut buffer, &self.rules, local, peer).await?;
        let Some(response) = response else { return Ok(None) };
        // No request shows whether a proxy has passed it on.
        info.forwarded = true;
        let failed = |e| Error::io("accepting a WebSocket", e);
        tls.write_all(&response).await.map_err(failed)?;
        tls.flush().await.map_err(failed)?;
        let halves = split(tls, true);
        halves.0.watch(watch);
        Ok(Some(conn(halves, info, Role::Server, &self.rules.settings, buffer)))
    }
}

impl Listener for WssListener {
    type Reader = WsReader<ReadHalf, WriteHalf>;
    type Writer = WsWriter<WriteHalf>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<WssConn> {
        loop {
            // Cancel-safe: both are, and nothing is awaited after them.
            tokio::select! {
                biased;
                conn = self.handshakes.step() => if let Some(Some(conn)) = conn {
                    return Ok(conn);
                },
                accepted = self.socket.accept(), if self.handshakes.has_room() => {
                    self.start(accepted?)?;
                }
            }
        }
    }
}
