//! The writer of a wrapper, which encodes each message.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::Wrapper;
use crate::{AnyWriter, Batch, Error, Result, Writer};

pub(super) struct WrappedWriter<W> {
    inner: AnyWriter,
    wrapper: W,
    max_message: usize,
    /// Empty between calls, since the inner writer takes all messages at its first poll.
    encoded: Batch,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Closing,
    Failed,
}

impl<W: Wrapper> WrappedWriter<W> {
    pub(super) fn new(inner: AnyWriter, wrapper: W, max_message: usize) -> Self {
        Self { inner, wrapper, max_message, encoded: Batch::default(), state: State::Open }
    }

    async fn encode_and_send(&mut self, batch: &mut Batch) -> Result<()> {
        for message in batch.iter() {
            self.encoded.push(encode(&mut self.wrapper, message.to_bytes())?);
        }
        batch.clear();
        // Cancel-safe: the inner writer owns the messages before it waits.
        self.inner.send(&mut self.encoded).await
    }
}

impl<W: Wrapper> Writer for WrappedWriter<W> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        // Both are checked here, since a refused batch must stay as it is, and `encode` may have a state.
        if self.state != State::Open {
            return Err(Error::Closed);
        }
        if batch.largest() > self.max_message {
            return Err(Error::TooLarge { len: batch.largest(), max: self.max_message });
        }
        let sent = self.encode_and_send(batch).await;
        if sent.is_err() {
            self.state = State::Failed;
            self.encoded.clear();
        }
        sent
    }

    async fn close(&mut self) -> Result<()> {
        // The inner writer may still work, and its clean end would hide that messages are missing.
        if self.state == State::Failed {
            return Err(Error::Closed);
        }
        self.state = State::Closing;
        self.inner.close().await
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        let (safe, longest) = self.inner.packet_range()?.into_inner();
        Some(safe.saturating_sub(W::OVERHEAD)..=longest.saturating_sub(W::OVERHEAD))
    }
}

/// Encodes a message. An overhead that is too small fails at once, and not only with a message at the limit.
pub(super) fn encode<W: Wrapper>(wrapper: &mut W, message: Bytes) -> Result<Bytes> {
    let len = message.len();
    let encoded = wrapper.encode(message);
    let added = encoded.len().saturating_sub(len);
    if added > W::OVERHEAD {
        return Err(Error::unsupported(
            format!("adding {added} bytes to a message with an overhead of {}", W::OVERHEAD),
            "raise `Wrapper::OVERHEAD`",
        ));
    }
    Ok(encoded)
}
