//! An open stream over a pipe, whose directions end separately.
//!
//! A pipe has no half-close. Its data are messages that are read as a stream, and an empty message ends a direction, as
//! the Go package `go-winio` does it.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    os::windows::io::{AsRawHandle, RawHandle},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::windows::named_pipe::{NamedPipeClient, NamedPipeServer},
    runtime::Handle,
    time::timeout,
};

/// A stream over a pipe.
#[derive(Debug)]
pub struct PipeStream {
    reader: PipeReader,
    writer: PipeWriter,
}

/// The half of a [`PipeStream`] that reads.
#[derive(Debug)]
pub struct PipeReader {
    pipe: Arc<Pipe>,
    is_at_end: bool,
}

/// The half of a [`PipeStream`] that writes. Dropping it ends its direction.
#[derive(Debug)]
pub struct PipeWriter {
    pipe: Arc<Pipe>,
    is_ended: bool,
}

/// One end of a pipe.
#[derive(Debug)]
pub(crate) enum Pipe {
    Client(NamedPipeClient),
    Server(NamedPipeServer),
}

impl PipeStream {
    pub(crate) fn new(pipe: Pipe) -> Self {
        let pipe = Arc::new(pipe);
        Self {
            reader: PipeReader { pipe: pipe.clone(), is_at_end: false },
            writer: PipeWriter { pipe, is_ended: false },
        }
    }

    /// Splits the stream into halves, which can be used in different tasks.
    pub fn into_split(self) -> (PipeReader, PipeWriter) {
        (self.reader, self.writer)
    }
}

impl AsRawHandle for PipeStream {
    fn as_raw_handle(&self) -> RawHandle {
        match &*self.reader.pipe {
            Pipe::Client(pipe) => pipe.as_raw_handle(),
            Pipe::Server(pipe) => pipe.as_raw_handle(),
        }
    }
}

impl AsyncRead for PipeStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().reader).poll_read(cx, buffer)
    }
}

impl AsyncWrite for PipeStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().writer).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().writer).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().writer).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.writer.is_write_vectored()
    }
}

impl AsyncRead for PipeReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_at_end || buffer.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        self.is_at_end = ready!(self.pipe.poll_read(cx, buffer))? == 0;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PipeWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// The system has all bytes that `poll_write` took.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_ended {
            ready!(self.pipe.poll_end(cx))?;
            self.is_ended = true;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.is_ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let Some(first) = slices.iter().find(|slice| !slice.is_empty()) else {
            // An empty write would be the end.
            return Poll::Ready(Ok(0));
        };
        if slices.iter().map(|slice| slice.len()).sum::<usize>() <= MAX_WRITE {
            self.pipe.poll_write(cx, slices)
        } else {
            self.pipe.poll_write(cx, &[IoSlice::new(&first[..first.len().min(MAX_WRITE)])])
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}

impl Drop for PipeWriter {
    fn drop(&mut self) {
        if !self.is_ended
            && would_block(&self.pipe.try_end())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(end_later(self.pipe.clone()));
        }
    }
}

impl Pipe {
    fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<usize>> {
        loop {
            let read = match self {
                Self::Client(pipe) => {
                    ready!(pipe.poll_read_ready(cx))?;
                    pipe.try_read_buf(buffer)
                }
                Self::Server(pipe) => {
                    ready!(pipe.poll_read_ready(cx))?;
                    pipe.try_read_buf(buffer)
                }
            };
            if !would_block(&read) {
                return Poll::Ready(read);
            }
        }
    }

    fn poll_write(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.poll_write_ready(cx))?;
            let written = match self {
                Self::Client(pipe) => pipe.try_write_vectored(slices),
                Self::Server(pipe) => pipe.try_write_vectored(slices),
            };
            if !would_block(&written) {
                return Poll::Ready(written);
            }
        }
    }

    /// Ends this direction, when the system has all that was written before.
    fn poll_end(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.poll_write_ready(cx))?;
            let ended = self.try_end();
            if !would_block(&ended) {
                return Poll::Ready(ended);
            }
        }
    }

    fn try_end(&self) -> io::Result<()> {
        match self {
            Self::Client(pipe) => pipe.try_write(&[]).map(drop),
            Self::Server(pipe) => pipe.try_write(&[]).map(drop),
        }
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Client(pipe) => pipe.poll_write_ready(cx),
            Self::Server(pipe) => pipe.poll_write_ready(cx),
        }
    }
}

impl From<NamedPipeClient> for Pipe {
    fn from(pipe: NamedPipeClient) -> Self {
        Self::Client(pipe)
    }
}

impl From<NamedPipeServer> for Pipe {
    fn from(pipe: NamedPipeServer) -> Self {
        Self::Server(pipe)
    }
}

/// Ends the direction of a dropped writer, whose peer has not read everything yet. A listener's end of the pipe is
/// closed by force if the peer goes on not to read, and no reader is left here.
async fn end_later(pipe: Arc<Pipe>) {
    let ended = timeout(END_TIMEOUT, poll_fn(|cx| pipe.poll_end(cx))).await;
    if let (Err(_), Pipe::Server(server), 1) = (ended, &*pipe, Arc::strong_count(&pipe)) {
        // If the peer has left meanwhile, there is nothing to close.
        let _ = server.disconnect();
    }
}

fn would_block<T>(result: &io::Result<T>) -> bool {
    result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// tokio copies what is written, so this bounds the memory of a stream.
const MAX_WRITE: usize = 1 << 20;
const END_TIMEOUT: Duration = Duration::from_secs(30);
