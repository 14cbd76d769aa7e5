//! The writer of framed byte streams, which sends many messages per system call.

use std::{cell::Cell, future::poll_fn, io, mem};

use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::{FrameLimits, Framing, output::Output};
use crate::{Batch, Error, EventLoop, Result, Writer};

/// The [`Writer`] of a framed byte stream.
///
/// Messages that the batch has [copied](Batch::push_slice) are written from there. Other small
/// messages are copied into one buffer, since that costs less than describing each of them to the
/// kernel. The payloads of large messages are written without a copy, several per system call.
/// `send` flushes the stream. Dropping the writer drops the stream. If the peer must read that as a
/// cut, the stream itself has to signal it, unless its shutdown was completed.
#[derive(Debug)]
pub struct FrameWriter<W> {
    stream: W,
    limits: FrameLimits,
    /// An idle writer has none. It takes that of its thread, which is in the processor's cache.
    output: Option<Box<Output>>,
    is_flushed: bool,
    state: WriterState,
    /// Kept running as long as there is this half.
    _event_loop: Option<EventLoop>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriterState {
    Open,
    Closing,
    Finished,
}

impl<W> FrameWriter<W> {
    /// Creates a writer of messages to `stream`.
    pub fn new(stream: W, framing: Framing) -> Self {
        Self {
            stream,
            limits: framing.into(),
            output: None,
            is_flushed: true,
            state: WriterState::Open,
            _event_loop: None,
        }
    }

    /// Keeps the loop running in which the stream is registered.
    #[must_use]
    pub fn in_event_loop(self, event_loop: Option<EventLoop>) -> Self {
        Self { _event_loop: event_loop, ..self }
    }

    fn take(&mut self, batch: &mut Batch) -> Result<()> {
        let len = batch.largest();
        let max = self.limits.max_message();
        if max < len {
            return Err(Error::TooLarge { len, max });
        }
        let output = self.output.get_or_insert_with(|| OUTPUT.take().unwrap_or_default());
        output.backlog.append(batch);
        Ok(())
    }
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    async fn flush(&mut self) -> Result<()> {
        let Self { stream, limits, output, is_flushed, .. } = self;
        while let Some(output) = output
            && output.gather(limits.buffer())
        {
            *is_flushed = false;
            // Cancel-safe: the call writes nothing, or `advance` records what it wrote.
            match poll_fn(|cx| output.poll_write(stream, cx)).await? {
                0 => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                written => output.advance(written),
            }
        }
        if !*is_flushed {
            stream.flush().await?;
            *is_flushed = true;
        }
        Ok(())
    }

    fn finish_on_error(&mut self, result: Result<()>) -> Result<()> {
        if result.is_err() {
            self.finish();
        }
        result
    }

    fn finish(&mut self) {
        self.state = WriterState::Finished;
        self.output = None;
    }
}

impl<W: AsyncWrite + Unpin + Send + 'static> Writer for FrameWriter<W> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        if self.state != WriterState::Open {
            return Err(Error::Closed);
        }
        self.take(batch)?;
        let flushed = self.flush().await;
        self.finish_on_error(flushed)?;
        // An idle conn holds no memory: the caller gets the allocation back, and the thread the rest.
        if let Some(mut output) = self.output.take() {
            mem::swap(&mut output.backlog, batch);
            OUTPUT.set(Some(output));
        }
        Ok(())
    }

    async fn close(&mut self) -> Result<()> {
        if self.state == WriterState::Finished {
            return Err(Error::Closed);
        }
        self.state = WriterState::Closing;
        let flushed = self.flush().await;
        self.finish_on_error(flushed)?;
        let result = self.stream.shutdown().await;
        self.finish();
        Ok(result?)
    }
}

thread_local! {
    /// The output of the writer that was idle last.
    static OUTPUT: Cell<Option<Box<Output>>> = const { Cell::new(None) };
}
