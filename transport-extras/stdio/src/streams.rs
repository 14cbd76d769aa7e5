//! The byte streams from and to another process.
//!
//! Pipes and sockets are read as they become ready. tokio's own standard streams are threads, which
//! take several times as long for a round trip; only files, which have no readiness, use them.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::process::ExitReceiver;

/// The byte stream from the other process.
pub(crate) struct Input(Box<dyn AsyncRead + Send + Unpin>);

impl Input {
    pub(crate) fn new(stream: impl AsyncRead + Send + Unpin + 'static) -> Self {
        Self(Box::new(stream))
    }
}

impl AsyncRead for Input {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Input")
    }
}

/// The byte stream to the other process. A shutdown closes it, since pipes have no other end.
pub struct Output {
    stream: Option<Box<dyn AsyncWrite + Send + Unpin>>,
    /// Keeps the program from being ended while the writer is in use.
    _exit: Option<ExitReceiver>,
}

impl Output {
    pub(crate) fn new(
        stream: impl AsyncWrite + Send + Unpin + 'static,
        exit: Option<ExitReceiver>,
    ) -> Self {
        Self { stream: Some(Box::new(stream)), _exit: exit }
    }

    fn stream(&mut self) -> io::Result<Pin<&mut (dyn AsyncWrite + Send + Unpin)>> {
        match &mut self.stream {
            Some(stream) => Ok(Pin::new(&mut **stream)),
            None => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
}

impl AsyncWrite for Output {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.is_write_vectored())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.stream.is_some() {
            let shut = ready!(self.stream()?.poll_shutdown(cx));
            self.stream = None;
            shut?;
        }
        Poll::Ready(Ok(()))
    }
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("is_open", &self.stream.is_some()).finish_non_exhaustive()
    }
}
