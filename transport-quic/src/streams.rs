//! The two directions of a stream, as byte streams for the framing, and the conn over them.

use std::{
    fmt,
    future::Future,
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use quinn::{RecvStream, SendStream, StoppedError, VarInt};
use rumormill_quic_socket::poll_write_each;
use rumormill_transport_api::{Addr, Conn, FrameReader, FrameWriter, Info, PeerIdentity};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{
    QuicConn, Settings,
    failure::{self, CUT},
    runtime::turn,
    shared_connection::SharedConnection,
};

/// The receiving side of a stream. Dropping it tells the peer to stop sending.
pub struct ByteReader {
    stream: RecvStream,
    connection: Arc<SharedConnection>,
}

/// The sending side of a stream. If it is dropped before its shutdown is done, it resets the
/// stream, so that the peer reads a cut instead of an end.
pub struct ByteWriter {
    stream: SendStream,
    acknowledged: Option<Acknowledged>,
    is_shut: bool,
    connection: Arc<SharedConnection>,
}

type Acknowledged =
    Pin<Box<dyn Future<Output = Result<Option<VarInt>, StoppedError>> + Send + Sync>>;

/// Returns the conn over a pair of streams of `connection`. The peer has a verified identity, unless the
/// handshake is not done yet.
pub(crate) fn conn(
    connection: &Arc<SharedConnection>,
    (send, recv): (SendStream, RecvStream),
    remote: Addr,
    proof: Option<PeerIdentity>,
    settings: &Settings,
) -> QuicConn {
    let info = Info::new(connection.local().clone(), remote, settings.caps());
    Conn {
        info: Info { early: proof.is_none(), proof, renewal: connection.renewal(), ..info },
        reader: FrameReader::new(ByteReader::new(recv, connection.clone()), settings.framing),
        writer: FrameWriter::new(ByteWriter::new(send, connection.clone()), settings.framing),
    }
}

impl ByteReader {
    pub(crate) fn new(stream: RecvStream, connection: Arc<SharedConnection>) -> Self {
        Self { stream, connection }
    }
}

impl ByteWriter {
    pub(crate) fn new(stream: SendStream, connection: Arc<SharedConnection>) -> Self {
        Self { stream, acknowledged: None, is_shut: false, connection }
    }
}

impl AsyncRead for ByteReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.stream.poll_read_buf(cx, into)).map_err(failure::of_read)?;
        self.connection.note_read();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ByteWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, connection, .. } = &mut *self;
        let write = || {
            turn::count_bytes(bytes.len());
            connection
                .poll_write(|| Pin::new(stream).poll_write(cx, bytes).map_err(failure::of_write))
        };
        if connection.take_read() { turn::run(write) } else { write() }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !self.connection.take_read() {
            return poll_write_each(self, cx, slices);
        }
        // One turn for all slices, so that they share packets.
        turn::run(|| poll_write_each(self, cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Ends the stream and waits until the peer has acknowledged all of it. Otherwise data in
    /// flight would be lost if the last half of the connection were dropped.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let acknowledged = this.acknowledged.get_or_insert_with(|| {
            // This fails only if the stream has already been finished or reset.
            let _ = this.stream.finish();
            Box::pin(this.stream.stopped())
        });
        let outcome = ready!(acknowledged.as_mut().poll(cx));
        this.is_shut = true;
        Poll::Ready(match outcome {
            // With nothing left to send, it does not matter whether the peer has read everything or
            // stopped reading.
            Ok(None | Some(_)) => Ok(()),
            Err(error) => failure::of_end(error),
        })
    }
}

impl Drop for ByteWriter {
    fn drop(&mut self) {
        if !self.is_shut {
            // This fails only if the peer has stopped the stream. Then it needs no reset.
            let _ = self.stream.reset(CUT);
        }
    }
}

impl fmt::Debug for ByteReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByteReader").field("stream", &self.stream.id()).finish_non_exhaustive()
    }
}

impl fmt::Debug for ByteWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByteWriter").field("stream", &self.stream.id()).finish_non_exhaustive()
    }
}
