//! The halves of a conn whose messages are datagrams.
//!
//! `send` waits for the congestion control of QUIC. Otherwise quinn would drop the oldest datagrams
//! without counting them.

use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use quinn::{ConnectionError, SendDatagramError};
use rumormill_transport_api::{
    Batch, Counters, Error, MAX_RECV, Reader, Result, Writer,
    bytes::{Buf, BufMut, Bytes, BytesMut},
};

use crate::session::{Session, SessionEnd, is_closed};

/// The half that receives datagrams.
pub(crate) struct DatagramReader {
    session: Arc<Session>,
    max_message: usize,
    counters: Arc<Counters>,
    is_finished: bool,
}

/// The half that sends datagrams.
pub(crate) struct DatagramWriter {
    session: Arc<Session>,
    max_message: usize,
    /// What a dropped future has left.
    taken: Batch,
    /// How many messages of `taken` were sent.
    sent: usize,
    state: WriterState,
    peer: Peer,
    counters: Arc<Counters>,
}

/// The other end of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A web page, whose request has an origin.
    Page,
    Program,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriterState {
    Open,
    Closing,
    Finished,
}

impl DatagramReader {
    pub(crate) fn new(session: Arc<Session>, max_message: usize, counters: Arc<Counters>) -> Self {
        Self { session, max_message, counters, is_finished: false }
    }

    /// Waits for the next message. Cancel-safe: it leaves the connection in the poll that returns it.
    async fn next(&self) -> Result<Bytes> {
        loop {
            let end = tokio::select! {
                biased;
                datagram = self.session.connection().read_datagram() => {
                    if let Some(message) = self.message(datagram.map_err(lost)?) {
                        return Ok(message);
                    }
                    continue;
                }
                end = poll_fn(|cx| self.session.poll_end(cx)) => end,
            };
            return Err(match end {
                SessionEnd::Closed => Error::Closed,
                SessionEnd::Cut => Error::Cut { source: None },
            });
        }
    }

    /// Returns the message in a datagram (RFC 9297, section 2.1). What is none is counted.
    fn message(&self, mut datagram: Bytes) -> Option<Bytes> {
        let len = datagram.len().checked_sub(SESSION.len());
        let is_message = datagram.starts_with(SESSION) && len <= Some(self.max_message);
        if !is_message {
            self.counters.messages_rejected.add(1);
            return None;
        }
        datagram.advance(SESSION.len());
        Some(datagram)
    }
}

impl Reader for DatagramReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.is_finished {
            return Err(Error::Closed);
        }
        // Cancel-safe: `next` is, and nothing is awaited after it.
        let first = self.next().await;
        into.push(first.inspect_err(|_| self.is_finished = true)?);
        let mut context = Context::from_waker(Waker::noop());
        for _ in 1..MAX_RECV {
            match pin!(self.next()).poll(&mut context) {
                Poll::Ready(Ok(message)) => into.push(message),
                // The next call sees an error again.
                Poll::Ready(Err(_)) | Poll::Pending => break,
            }
        }
        Ok(())
    }
}

impl DatagramWriter {
    pub(crate) fn new(
        session: Arc<Session>,
        max_message: usize,
        peer: Peer,
        counters: Arc<Counters>,
    ) -> Self {
        let state = WriterState::Open;
        Self { session, max_message, taken: Batch::default(), sent: 0, state, peer, counters }
    }

    /// Sends what was taken. It waits while the network takes less than that.
    async fn flush(&mut self) -> Result<()> {
        while let Some(message) = self.taken.get(self.sent) {
            // Chromium delivers no further datagram after an empty one.
            if message.is_empty() && self.peer == Peer::Page {
                self.counters.messages_unsent.add(1);
                self.sent += 1;
                continue;
            }
            let mut datagram = BytesMut::with_capacity(SESSION.len() + message.len());
            datagram.put_slice(SESSION);
            message.slices().for_each(|slice| datagram.put_slice(slice));
            // Cancel-safe: a datagram is queued in the poll that returns, and counted below at once.
            match self.session.connection().send_datagram_wait(datagram.freeze()).await {
                // A path that was found to have a smaller MTU loses the message.
                Ok(()) | Err(SendDatagramError::TooLarge) => self.sent += 1,
                Err(SendDatagramError::ConnectionLost(error)) => return Err(lost(error)),
                Err(SendDatagramError::UnsupportedByPeer | SendDatagramError::Disabled) => {
                    return Err(Error::protocol("it accepts datagrams, as WebTransport requires"));
                }
            }
        }
        self.taken.clear();
        self.sent = 0;
        Ok(())
    }

    fn finish(&mut self, result: Result<()>) -> Result<()> {
        result.inspect_err(|_| self.state = WriterState::Finished)
    }
}

impl Writer for DatagramWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        if self.state != WriterState::Open || self.session.has_ended() {
            return Err(Error::Closed);
        }
        if self.max_message < batch.largest() {
            return Err(Error::TooLarge { len: batch.largest(), max: self.max_message });
        }
        if self.taken.is_empty() {
            std::mem::swap(&mut self.taken, batch);
        } else {
            self.taken.append(batch);
        }
        let sent = self.flush().await;
        self.finish(sent)
    }

    async fn close(&mut self) -> Result<()> {
        if self.state == WriterState::Finished {
            return Err(Error::Closed);
        }
        self.state = WriterState::Closing;
        let flushed = self.flush().await;
        self.finish(flushed)?;
        let closed = self.session.close().await.map_err(lost);
        self.state = WriterState::Finished;
        closed
    }
}

impl Drop for DatagramWriter {
    fn drop(&mut self) {
        if self.state != WriterState::Finished {
            self.session.cut();
        }
    }
}

fn lost(error: ConnectionError) -> Error {
    if is_closed(&error) { Error::Closed } else { Error::Cut { source: Some(error.into()) } }
}

/// The number of the first request of a connection, with which its datagrams begin.
const SESSION: &[u8] = &[0];
