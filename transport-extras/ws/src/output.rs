//! The stream that a conn writes to. Both halves use it: the writer sends messages, and the reader
//! replies to pings and to the peer's close.
//!
//! Its lock is held only inside polls. TCP's half-close is used only after both close frames: a
//! proxy such as nginx ends both directions at the first half-close, and would lose messages in
//! flight.

use std::{
    any::Any,
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker, ready},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Batch, Error, Result};
use tokio::io::AsyncWrite;
use tungstenite::protocol::frame::coding::CloseCode;

use crate::{
    encoder::{Encoder, MAX_IO_SLICES},
    frame::{Role, Violation},
};

/// The output of a conn, which its halves share. Each locks it for the duration of a poll.
#[derive(Debug)]
pub(crate) struct SharedOutput<W>(Arc<Mutex<Output<W>>>);

#[derive(Debug)]
pub(crate) struct Output<W> {
    /// `None` after the writer was dropped or has failed.
    stream: Option<W>,
    pub(crate) encoder: Encoder,
    is_flushed: bool,
    state: State,
    /// The tasks that wait until the stream takes more. A stream keeps only one waker.
    read_waker: Option<Waker>,
    write_waker: Option<Waker>,
    /// What a dropped reader has left, to be dropped with the writer.
    pub(crate) unread_input: Option<Box<dyn Any + Send>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// The peer has closed the conn, or has broken the protocol.
    Ended,
    /// `close` was called, and is not done.
    Closing,
    /// The writer is finished.
    Finished,
}

/// The half that polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Half {
    Reader,
    Writer,
}

impl<W> SharedOutput<W> {
    pub(crate) fn new(stream: W, role: Role, capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Output {
            stream: Some(stream),
            encoder: Encoder::new(role, capacity),
            is_flushed: true,
            state: State::Open,
            read_waker: None,
            write_waker: None,
            unread_input: None,
        })))
    }

    /// Locks the output. The lock is held during polls only.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Output<W>> {
        self.0.lock()
    }
}

impl<W> Clone for SharedOutput<W> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<W> Output<W> {
    /// Takes the messages of the writer's batch.
    pub(crate) fn push(&mut self, batch: &mut Batch, max: usize) -> Result<()> {
        self.check_open()?;
        match batch.largest() {
            len if max < len => Err(Error::TooLarge { len, max }),
            _ => {
                self.encoder.push(batch);
                Ok(())
            }
        }
    }

    /// Returns [`Error::Closed`] once the writer may send no more.
    pub(crate) fn check_open(&self) -> Result<()> {
        if self.state == State::Open { Ok(()) } else { Err(Error::Closed) }
    }

    /// Begins to close the conn, unless the writer is finished.
    pub(crate) fn start_closing(&mut self) -> Result<()> {
        if self.state == State::Finished {
            return Err(Error::Closed);
        }
        self.state = State::Closing;
        self.encoder.close_last(CloseCode::Normal);
        Ok(())
    }

    /// Ends the writer and replies to the peer's close frame.
    pub(crate) fn end(&mut self) {
        self.end_with(CloseCode::Normal);
    }

    /// Ends the writer and tells the peer which rule it has broken.
    pub(crate) fn fail(&mut self, violation: &Violation) {
        self.end_with(violation.code);
    }

    fn end_with(&mut self, code: CloseCode) {
        if self.state == State::Closing {
            // The writer has promised to send its messages, and a peer that has closed may read on.
            return self.encoder.close_last(code);
        }
        self.encoder.close_next(code);
        if self.state == State::Open {
            self.state = State::Ended;
        }
        wake(&mut self.write_waker);
    }

    /// Finishes the writer after `close`. The reader goes on.
    pub(crate) fn finish(&mut self) {
        self.state = State::Finished;
    }

    /// Finishes the writer without a close frame, which the peer reads as a cut.
    pub(crate) fn cut(&mut self) {
        self.state = State::Finished;
        self.encoder.clear();
        self.stream = None;
    }

    /// Whether `close` has sent everything.
    pub(crate) fn is_finished(&self) -> bool {
        self.state == State::Finished
    }
}

impl<W: AsyncWrite + Unpin> Output<W> {
    /// Writes and flushes everything that is queued, for both halves.
    pub(crate) fn poll_flush(&mut self, half: Half, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let other = match half {
            Half::Reader => &self.write_waker,
            Half::Writer => &self.read_waker,
        };
        let both = other.as_ref().map(|other| both(cx.waker(), other));
        let flushed = match &both {
            Some(both) => self.poll_stream(&mut Context::from_waker(both)),
            None => self.poll_stream(cx),
        };
        let own = match half {
            Half::Reader => &mut self.read_waker,
            Half::Writer => &mut self.write_waker,
        };
        if flushed.is_pending() {
            match own {
                Some(own) => own.clone_from(cx.waker()),
                None => *own = Some(cx.waker().clone()),
            }
        } else {
            *own = None;
            wake(&mut self.read_waker);
            wake(&mut self.write_waker);
        }
        flushed
    }

    fn poll_stream(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(stream) = &mut self.stream else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let mut stream = Pin::new(stream);
        while self.encoder.gather() {
            self.is_flushed = false;
            // Cancel-safe: the call writes nothing, or `advance` records what it wrote.
            match ready!(poll_write(stream.as_mut(), &self.encoder, cx))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.encoder.advance(written),
            }
        }
        if !self.is_flushed {
            ready!(stream.as_mut().poll_flush(cx))?;
            self.is_flushed = true;
        }
        self.encoder.release_buffer();
        Poll::Ready(Ok(()))
    }

    /// Ends the stream, if both sides have sent their close frames. It is only tried: the peer knows
    /// the end already.
    pub(crate) fn try_shutdown(&mut self, cx: &mut Context<'_>) {
        if let (true, Some(stream)) = (self.encoder.is_closed(), &mut self.stream) {
            let _ = Pin::new(stream).poll_shutdown(cx);
        }
    }
}

fn poll_write<W: AsyncWrite>(
    stream: Pin<&mut W>,
    encoder: &Encoder,
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    if let Some(bytes) = encoder.single_piece() {
        return stream.poll_write(cx, bytes);
    }
    let mut slices = [IoSlice::new(&[]); MAX_IO_SLICES];
    let count = encoder.pieces(&mut slices);
    stream.poll_write_vectored(cx, &slices[..count])
}

/// A waker that wakes two tasks.
struct Both(Waker, Waker);

impl Wake for Both {
    fn wake(self: Arc<Self>) {
        self.0.wake_by_ref();
        self.1.wake_by_ref();
    }
}

fn both(first: &Waker, second: &Waker) -> Waker {
    Arc::new(Both(first.clone(), second.clone())).into()
}

fn wake(slot: &mut Option<Waker>) {
    if let Some(waker) = slot.take() {
        waker.wake();
    }
}
