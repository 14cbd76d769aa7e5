//! The TCP stream under TLS, which sends the handshake in small segments.
//!
//! With the shares of ML-KEM, the first flight of either side fills a segment. On a path that silently
//! drops large packets no dial would succeed, and only an open conn can find and avoid that fault.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// The stream on which to do a handshake of TLS.
#[derive(Debug)]
pub struct TlsSocket {
    pub(super) stream: TcpStream,
    /// Whether each write is one small segment. [`split`](super::split) ends that.
    pub(super) has_small_segments: bool,
}

impl From<TcpStream> for TlsSocket {
    fn from(stream: TcpStream) -> Self {
        // Nagle's algorithm would delay the second segment by a round trip.
        Self { has_small_segments: stream.nodelay().unwrap_or(false), stream }
    }
}

impl AsyncRead for TlsSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for TlsSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !self.has_small_segments {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        }
        let bytes = slices.iter().flat_map(|slice| slice.iter().copied());
        let segment: Vec<u8> = bytes.take(MAX_SEGMENT).collect();
        poll_write_segment(&mut self.stream, cx, &segment)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Marks the end of the segment. Otherwise Linux merges the writes that wait behind a packet in its queue.
#[cfg(target_os = "linux")]
fn poll_write_segment(
    stream: &mut TcpStream,
    cx: &mut Context<'_>,
    segment: &[u8],
) -> Poll<io::Result<usize>> {
    use rustix::net::{SendFlags, send};

    loop {
        std::task::ready!(stream.poll_write_ready(cx))?;
        let write = || Ok(send(&*stream, segment, SendFlags::EOR | SendFlags::NOSIGNAL)?);
        match stream.try_io(tokio::io::Interest::WRITABLE, write) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => (),
            written => return Poll::Ready(written),
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn poll_write_segment(
    stream: &mut TcpStream,
    cx: &mut Context<'_>,
    segment: &[u8],
) -> Poll<io::Result<usize>> {
    Pin::new(stream).poll_write(cx, segment)
}

/// As long as the messages of the handshake between nodes.
const MAX_SEGMENT: usize = 640;
