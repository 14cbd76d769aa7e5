//! The two directions of a stream, as byte streams for the framing.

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
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::session::{REQUEST_CANCELLED, Session, is_closed};

/// The receiving side of a stream. Dropping it tells the peer to stop sending.
pub(crate) struct ByteReader {
    stream: RecvStream,
    session: Arc<Session>,
}

/// The sending side of a stream. If it is dropped before its shutdown is done, it resets the stream, so
/// that the peer reads a cut instead of an end.
pub(crate) struct ByteWriter {
    stream: SendStream,
    acknowledged: Option<Acknowledged>,
    is_shut: bool,
    _session: Arc<Session>,
}

type Acknowledged =
    Pin<Box<dyn Future<Output = Result<Option<VarInt>, StoppedError>> + Send + Sync>>;

impl ByteReader {
    pub(crate) fn new(stream: RecvStream, session: Arc<Session>) -> Self {
        Self { stream, session }
    }
}

impl ByteWriter {
    pub(crate) fn new(stream: SendStream, session: Arc<Session>) -> Self {
        Self { stream, acknowledged: None, is_shut: false, _session: session }
    }
}

impl AsyncRead for ByteReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.stream.poll_read_buf(cx, into) {
            Poll::Ready(read) => Poll::Ready(read.map_err(io::Error::from)),
            Poll::Pending => {
                ready!(self.session.poll_end(cx));
                let problem = "the peer has ended the session";
                Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionReset, problem)))
            }
        }
    }
}

impl AsyncWrite for ByteWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes).map_err(io::Error::from)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        poll_write_each(self, cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Ends the stream and waits until the peer has acknowledged all of it. Otherwise data in flight
    /// would be lost if the last half of the conn were dropped.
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
            Err(StoppedError::ConnectionLost(error)) if !is_closed(&error) => Err(error.into()),
            // With nothing left to send, it does not matter whether the peer has read everything.
            _ => Ok(()),
        })
    }
}

impl Drop for ByteWriter {
    fn drop(&mut self) {
        if !self.is_shut {
            // This fails only if the peer has stopped the stream. Then it needs no reset.
            let _ = self.stream.reset(REQUEST_CANCELLED);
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
