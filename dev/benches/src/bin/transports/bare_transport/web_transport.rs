//! WebTransport with `wtransport`: a session with one stream for each conn.

use std::{
    io,
    net::SocketAddr,
    path::Path,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use wtransport::{
    ClientConfig, Connection, Endpoint, Identity, ServerConfig, VarInt,
    endpoint::{IncomingSession, endpoint_side},
    stream::BiStream,
};

use super::BareTransport;
use crate::case::Case;

pub(crate) struct WebTransport {
    client: Endpoint<endpoint_side::Client>,
}

impl BareTransport for WebTransport {
    type Listener = Endpoint<endpoint_side::Server>;
    type Accepted = IncomingSession;
    type Stream = Stream;

    fn new(_: Case) -> io::Result<Self> {
        let config = ClientConfig::builder().with_bind_address(LOOPBACK).with_no_cert_validation();
        Ok(Self { client: Endpoint::client(config.build())? })
    }

    async fn listen(&self, _dir: &Path) -> io::Result<(Self::Listener, String)> {
        let identity = Identity::self_signed(["localhost"]).map_err(io::Error::other)?;
        let config = ServerConfig::builder().with_bind_address(LOOPBACK).with_identity(identity);
        let endpoint = Endpoint::server(config.build())?;
        let addr = endpoint.local_addr()?.to_string();
        Ok((endpoint, addr))
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<IncomingSession> {
        Ok(listener.accept().await)
    }

    async fn handshake(&self, accepted: IncomingSession) -> io::Result<Stream> {
        let request = accepted.await.map_err(io::Error::other)?;
        let connection = request.accept().await.map_err(io::Error::other)?;
        let stream = connection.accept_bi().await.map_err(io::Error::other)?;
        Ok(Stream { io: BiStream::join(stream), _connection: connection })
    }

    async fn connect(&self, to: &str) -> io::Result<Stream> {
        let connected = self.client.connect(format!("https://{to}/")).await;
        let connection = connected.map_err(io::Error::other)?;
        let opening = connection.open_bi().await.map_err(io::Error::other)?;
        let stream = opening.await.map_err(io::Error::other)?;
        Ok(Stream { io: BiStream::join(stream), _connection: connection })
    }

    async fn shutdown(&self, listener: Option<Self::Listener>) {
        match listener {
            Some(listener) => {
                listener.close(VarInt::from_u32(0), b"");
                listener.wait_idle().await;
            }
            None => {
                self.client.close(VarInt::from_u32(0), b"");
                self.client.wait_idle().await;
            }
        }
    }
}

/// Both directions of a stream, and its connection, which ends when its last handle is dropped.
pub(crate) struct Stream {
    io: BiStream,
    _connection: Connection,
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

const LOOPBACK: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);
