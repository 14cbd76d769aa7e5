//! The bytes that a client has sent and that are not handled yet.

use std::io;

use tokio::io::AsyncReadExt;

use super::stream::ReadHalf;

/// A reader with a buffer that grows with what arrives, and shrinks when less does.
pub(super) struct Input {
    reader: ReadHalf,
    buffer: Vec<u8>,
    /// How much of the buffer is handled.
    consumed: usize,
    /// How many bytes the next read has room for, at least.
    read_len: usize,
}

impl Input {
    pub(super) fn new(reader: ReadHalf) -> Self {
        Self { reader, buffer: Vec::new(), consumed: 0, read_len: MIN_READ_LEN }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.buffer.get(self.consumed..).unwrap_or_default()
    }

    pub(super) fn consume(&mut self, len: usize) {
        self.consumed += len;
    }

    /// Reads more. Returns how much, which is 0 at the end. Cancel-safe.
    pub(super) async fn read(&mut self) -> io::Result<usize> {
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        if self.buffer.is_empty() && 4 * self.read_len < self.buffer.capacity() {
            self.buffer = Vec::new();
        }
        self.buffer.reserve(self.read_len);
        let len = self.reader.read_buf(&mut self.buffer).await?;
        self.read_len = (2 * len).max(self.read_len / 8 * 7).clamp(MIN_READ_LEN, MAX_READ_LEN);
        Ok(len)
    }

    /// Releases the memory of an idle conn.
    pub(super) fn shrink(&mut self) {
        self.read_len = MIN_READ_LEN;
    }

    /// Reads until the client has closed the conn. Unread input would destroy what is in transit to it.
    pub(super) async fn discard_rest(mut self) {
        while self.read().await.is_ok_and(|len| 0 < len) {
            self.buffer.clear();
        }
    }
}

const MIN_READ_LEN: usize = 512;
const MAX_READ_LEN: usize = 128 << 10;
