//! Messages as frames in one bidirectional QUIC stream.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use iroh::endpoint::{
    Connection, ConnectionError, QuicTransportConfig, RecvStream, SendStream, Side, StoppedError,
    VarInt,
};
use rumormill_transport_api::{Caps, FrameReader, FrameWriter, Framing, OptionSpec, Result};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{
    mode::Mode,
    settings::{HANDSHAKE_TIMEOUT, RELAY},
    socket::SocketRef,
};

/// The stream of a connection, which closes when both halves are dropped.
pub(crate) struct Streams {
    send: SendStream,
    recv: RecvStream,
}

impl Mode for Streams {
    type Reader = FrameReader<RecvHalf>;
    type Writer = FrameWriter<SendHalf>;

    const SCHEME: &str = "iroh";
    const ALPN: &[u8] = b"rumormill/stream/1";
    const CAPS: Caps = Caps { secure: true, tells_cuts: true, ..Caps::STREAM };
    const OPTIONS: &[OptionSpec] = &[HANDSHAKE_TIMEOUT, Framing::MAX_MESSAGE, RELAY];

    fn caps(framing: Framing) -> Caps {
        Self::CAPS.with_max_message(framing.max_message)
    }

    fn quic_config() -> QuicTransportConfig {
        QuicTransportConfig::builder()
            .max_concurrent_bidi_streams(VarInt::from_u32(1))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .datagram_receive_buffer_size(None)
            .build()
    }

    async fn open(quic: Connection) -> Result<Self> {
        let stream = match quic.side() {
            Side::Client => quic.open_bi().await,
            Side::Server => quic.accept_bi().await,
        };
        let (send, recv) = stream.map_err(io::Error::other)?;
        Ok(Self { send, recv })
    }

    fn split(self, socket: SocketRef, framing: Framing) -> (Self::Reader, Self::Writer) {
        let recv = RecvHalf { stream: self.recv, _socket: socket.clone() };
        let send = SendHalf { stream: self.send, state: SendState::Open, _socket: socket };
        (FrameReader::new(recv, framing), FrameWriter::new(send, framing))
    }
}

/// The bytes from the peer.
pub(crate) struct RecvHalf {
    stream: RecvStream,
    _socket: SocketRef,
}

impl AsyncRead for RecvHalf {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        AsyncRead::poll_read(Pin::new(&mut self.stream), cx, into)
    }
}

/// The bytes to the peer, which sees a regular end only after a shutdown.
pub(crate) struct SendHalf {
    stream: SendStream,
    state: SendState,
    _socket: SocketRef,
}

enum SendState {
    Open,
    Closing(Pin<Box<dyn Future<Output = io::Result<()>> + Send>>),
    Closed,
}

impl AsyncWrite for SendHalf {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        AsyncWrite::poll_write(Pin::new(&mut self.stream), cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if matches!(self.state, SendState::Open) {
            self.stream.finish()?;
            self.state = SendState::Closing(Box::pin(acked(&self.stream)));
        }
        let SendState::Closing(acked) = &mut self.state else { return Poll::Ready(Ok(())) };
        let result = ready!(acked.as_mut().poll(cx));
        self.state = SendState::Closed;
        Poll::Ready(result)
    }
}

impl Drop for SendHalf {
    fn drop(&mut self) {
        // iroh would finish the stream, which looks like a regular end.
        if !matches!(self.state, SendState::Closed) {
            _ = self.stream.reset(VarInt::from_u32(1));
        }
    }
}

/// Waits until the peer has all bytes, since closing a connection discards those in flight. If the
/// peer is gone, QUIC's idle timeout ends the wait.
fn acked(stream: &SendStream) -> impl Future<Output = io::Result<()>> + use<> {
    let stopped = stream.stopped();
    async {
        match stopped.await {
            Ok(_) => Ok(()),
            // A peer that has read the end may close before it acks.
            Err(StoppedError::ConnectionLost(ConnectionError::ApplicationClosed(_))) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
