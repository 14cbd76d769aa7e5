//! Accepts WebSocket conns.

use std::{io, net::SocketAddr, sync::Arc};

use rumormill_tcp_socket::{Connected, ListeningSocket};
use rumormill_transport_api::{
    Addr, Counters, Error, Handshakes, Listener, Result,
    bytes::{Buf, BytesMut},
};
use rumormill_web_listener::RefusedPages;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{
    FACTORY, Settings, WsConn, WsReader, WsWriter,
    answer::{Refusal, answer},
    conn,
    frame::Role,
    head::{HeadError, is_request_start, read_head},
    in_event_loop, with_path,
};

/// The [`Listener`] of a [`Ws`](crate::Ws) transport.
#[derive(Debug)]
pub struct WsListener {
    socket: ListeningSocket,
    addr: Addr,
    /// A health check ends without a conn.
    handshakes: Handshakes<Option<WsConn>>,
    rules: Arc<Rules>,
}

/// What the handshakes of a listener share.
#[derive(Debug)]
pub(crate) struct Rules {
    pub(crate) settings: Settings,
    /// The scheme of pages that the listener's port would serve.
    page_scheme: &'static str,
    refused_pages: RefusedPages,
}

impl WsListener {
    pub(crate) async fn bind(
        at: &Addr,
        settings: Settings,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let socket =
            ListeningSocket::bind(FACTORY.scheme, at, settings.tcp, counters.clone()).await?;
        let socket = socket.with_event_loops(settings.event_loops)?;
        let addr = with_path(socket.addr(), &settings.path, at)?;
        let socket = socket.with_proxy_protocol(settings.proxy_protocol.clone());
        let handshakes = Handshakes::new(settings.handshakes.get(), settings.handshake, counters);
        Ok(Self { socket, addr, handshakes, rules: Arc::new(Rules::new(settings, "http")) })
    }

    fn start(&mut self, connected: Connected) -> Result<()> {
        let mut info = connected.info(FACTORY.scheme, self.rules.settings.caps())?;
        // No request shows whether a proxy has passed it on.
        info.forwarded = true;
        let rules = self.rules.clone();
        let mut stream = connected.stream;
        self.handshakes.start(connected.peer.ip(), async move {
            let mut buffer = BytesMut::new();
            let response =
                receive_request(&mut stream, &mut buffer, &rules, connected.local, connected.peer)
                    .await?;
            Ok(async move {
                let Some(response) = response else { return Ok(None) };
                let written = stream.write_all(&response).await;
                written.map_err(|e| Error::io("accepting a WebSocket", e))?;
                let conn = conn(stream.into_split(), info, Role::Server, &rules.settings, buffer);
                Ok(Some(in_event_loop(conn, connected.event_loop)))
            })
        });
        Ok(())
    }
}

impl Listener for WsListener {
    type Reader = WsReader<tokio::net::tcp::OwnedReadHalf, tokio::net::tcp::OwnedWriteHalf>;
    type Writer = WsWriter<tokio::net::tcp::OwnedWriteHalf>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<WsConn> {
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

impl Rules {
    pub(crate) fn new(settings: Settings, page_scheme: &'static str) -> Self {
        Self { settings, page_scheme, refused_pages: RefusedPages::default() }
    }
}

/// Reads a dialer's request and returns the response that accepts it. Any other request is
/// answered here, and a health check returns `None`. What follows the request stays in `buffer`.
pub(crate) async fn receive_request<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    buffer: &mut BytesMut,
    rules: &Rules,
    local: SocketAddr,
    peer: SocketAddr,
) -> Result<Option<Vec<u8>>> {
    let refusal = match read_head(stream, buffer, is_request_start).await {
        Ok(len) => match answer(&buffer[..len], &rules.settings, local, rules.page_scheme) {
            Ok(response) => {
                buffer.advance(len);
                return Ok(Some(response));
            }
            Err(refusal) => refusal,
        },
        Err(HeadError::Io(error)) => return Err(Error::io("reading a dialer's request", error)),
        Err(HeadError::NotHttp) => Refusal::Malformed,
        Err(HeadError::TooLong) => Refusal::HeadTooLong,
    };
    if let Refusal::ForeignOrigin(origin) = &refusal {
        rules.refused_pages.log(origin, peer);
    }
    let refused = refuse(stream, &refusal).await;
    if refusal == Refusal::HealthCheck {
        return Ok(None);
    }
    refused.map_err(|e| Error::io("refusing a dialer", e))?;
    let status = refusal.status();
    Err(Error::protocol(format!("a dialer requests a WebSocket; it got the answer {status}")))
}

/// Sends the response and reads on for a while, since unread input would make the kernel reset the
/// stream and lose the response. The deadline of the handshake bounds the time.
async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    refusal: &Refusal,
) -> io::Result<()> {
    stream.write_all(refusal.response().as_bytes()).await?;
    stream.shutdown().await?;
    let mut discarded = stream.take(MAX_DISCARDED);
    tokio::io::copy(&mut discarded, &mut tokio::io::sink()).await.map(drop)
}

/// How many bytes behind a refused request are read.
const MAX_DISCARDED: u64 = 64 << 10;
