//! The half of a conn that sends.

use std::{future::poll_fn, task::ready};

use rumormill_transport_api::{Batch, Error, EventLoop, Result, Writer};
use tokio::io::AsyncWrite;

use crate::output::{Half, SharedOutput};

/// The [`Writer`] of a WebSocket conn over the write half `W` of a stream.
///
/// Dropping it before `close` is done ends the stream without a close frame, which the peer reads as
/// a cut.
#[derive(Debug)]
pub struct WsWriter<W> {
    output: SharedOutput<W>,
    max_message: usize,
    /// Kept running as long as there is this half.
    _event_loop: Option<EventLoop>,
}

impl<W> WsWriter<W> {
    pub(crate) fn new(output: SharedOutput<W>, max_message: usize) -> Self {
        Self { output, max_message, _event_loop: None }
    }

    pub(crate) fn in_event_loop(mut self, event_loop: Option<EventLoop>) -> Self {
        self._event_loop = event_loop;
        self
    }
}

impl<W: AsyncWrite + Unpin + Send + 'static> Writer for WsWriter<W> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        let mut is_taken = false;
        // Cancel-safe: the output has the messages, and how much of them was written.
        poll_fn(|cx| {
            let mut output = self.output.lock();
            if is_taken {
                output.check_open()?;
            } else {
                output.push(batch, self.max_message)?;
                is_taken = true;
            }
            if let Err(error) = ready!(output.poll_flush(Half::Writer, cx)) {
                output.cut();
                return Err(error.into()).into();
            }
            output.encoder.release_queue(batch);
            Ok(()).into()
        })
        .await
    }

    async fn close(&mut self) -> Result<()> {
        let mut is_started = false;
        let mut had_messages = false;
        // Cancel-safe: as for `send`.
        poll_fn(|cx| {
            let mut output = self.output.lock();
            if !is_started {
                output.start_closing()?;
                (is_started, had_messages) = (true, output.encoder.has_messages());
            }
            match ready!(output.poll_flush(Half::Writer, cx)) {
                Ok(()) => {
                    output.encoder.release_queue(&mut Batch::default());
                    output.finish();
                    Ok(()).into()
                }
                Err(error) => {
                    output.cut();
                    // The peer has left. That matters only if it missed a message.
                    if had_messages { Err(Error::from(error)) } else { Ok(()) }.into()
                }
            }
        })
        .await
    }
}

impl<W> Drop for WsWriter<W> {
    fn drop(&mut self) {
        let mut output = self.output.lock();
        if !output.is_finished() {
            output.cut();
        }
    }
}
