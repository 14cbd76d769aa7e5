//! The bytes that a client has sent and that are not handled yet.

use std::io;

use rumormill_transport_api::Counter;
use tokio::io::AsyncReadExt;

use super::{
    op::{Op, ParseError, announced, parse},
    stream::ReadHalf,
};

/// A reader with a buffer that grows with what arrives, and shrinks when less does.
pub(super) struct Input {
    reader: ReadHalf,
    buffer: Vec<u8>,
    /// How much of the buffer is handled.
    consumed: usize,
    /// How many of the next bytes are dropped.
    skipped: usize,
    /// How many bytes the next read has room for, at least.
    read_len: usize,
}

impl Input {
    pub(super) fn new(reader: ReadHalf) -> Self {
        Self { reader, buffer: Vec::new(), consumed: 0, skipped: 0, read_len: MIN_READ_LEN }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.buffer.get(self.consumed..).unwrap_or_default()
    }

    pub(super) fn consume(&mut self, len: usize) {
        self.consumed += len;
    }

    /// Drops all that has arrived, and what follows until that is `len` bytes in all.
    pub(super) fn skip(&mut self, len: usize) {
        self.skipped = len.saturating_sub(self.bytes().len());
        self.buffer = Vec::new();
        self.consumed = 0;
    }

    /// Reads more. Returns how much, which is 0 at the end. Cancel-safe.
    pub(super) async fn read(&mut self) -> io::Result<usize> {
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        if self.buffer.is_empty() && 4 * self.read_len < self.buffer.capacity() {
            self.buffer = Vec::new();
        }
        self.buffer.reserve(self.read_len);
        let len = self.reader.read_buf(&mut self.buffer).await?;
        self.consumed = self.skipped.min(len);
        self.skipped -= self.consumed;
        self.read_len = (2 * len).max(self.read_len / 8 * 7).clamp(MIN_READ_LEN, MAX_READ_LEN);
        Ok(len)
    }

    /// Releases the memory of an idle conn.
    pub(super) fn shrink(&mut self) {
        self.read_len = MIN_READ_LEN;
    }

    /// Reads until the client has closed the conn. Unread input would destroy what is in transit to it.
    pub(super) async fn discard_rest(mut self) {
        while self.read().await.is_ok_and(|len| len > 0) {
            self.consumed = self.buffer.len();
        }
    }

    /// Does the same for a client that was admitted, and counts the messages that it still publishes.
    pub(super) async fn count_rest(mut self, counter: &Counter) {
        while self.count_arrived(counter).is_ok() {
            if !self.read().await.is_ok_and(|len| len > 0) {
                return;
            }
        }
        self.discard_rest().await;
    }

    /// Drops all that has arrived, and counts the messages in it.
    pub(super) fn count_arrived(&mut self, counter: &Counter) -> Result<(), ParseError> {
        while let Some((op, len)) = parse(self.bytes(), usize::MAX)? {
            counter.add(matches!(op, Op::Publish(_)).into());
            self.consume(len);
        }
        if let Some((_, len)) = announced(self.bytes()) {
            counter.add(1);
            self.skip(len);
        }
        Ok(())
    }
}

const MIN_READ_LEN: usize = 512;
const MAX_READ_LEN: usize = 128 << 10;
