//! Batches of received messages.

use std::{fmt, ops::Deref, slice};

use bytes::Bytes;

/// Received messages in the order of their arrival.
///
/// [`Reader::recv_batch`](crate::Reader::recv_batch) appends to it. Messages stay in the buffers
/// into which they were read, so that a message costs no allocation and no reference count. A message
/// is read as a slice, and [`to_bytes`](ReceivedMessage::to_bytes) returns one that can be kept.
///
/// Call [`clear`](Self::clear) before the next `recv_batch`: the reader then uses its buffer again,
/// unless a message was kept.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api as transport; }
/// use rumormill::transport::ReceivedBatch;
///
/// let batch: ReceivedBatch = ["one", "three"].into_iter().collect();
/// let lens: Vec<usize> = batch.iter().map(|message| message.len()).collect();
/// assert_eq!(lens, [3, 5]);
/// ```
#[derive(Clone, Default)]
pub struct ReceivedBatch {
    blocks: Vec<Block>,
    /// The messages in `blocks`.
    runs: Vec<Run>,
    /// The number of messages in `runs`.
    count: usize,
    /// Messages with a buffer of their own, which arrived after those in `blocks`.
    single: Vec<Bytes>,
}

/// A buffer that holds messages.
#[derive(Clone)]
struct Block {
    bytes: Bytes,
    /// How many of `runs` are in it.
    runs: usize,
}

/// Messages of the same length that follow each other in a block.
#[derive(Clone, Copy, Default)]
pub(crate) struct Run {
    /// Where the first message begins.
    pub(crate) start: usize,
    pub(crate) len: usize,
    /// The distance between the beginnings of two messages.
    pub(crate) stride: usize,
    pub(crate) count: usize,
}

impl ReceivedBatch {
    /// Returns the number of messages.
    pub fn len(&self) -> usize {
        self.count + self.single.len()
    }

    /// Whether there are no messages.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns an iterator over all messages, oldest first.
    pub fn iter(&self) -> ReceivedMessages<'_> {
        ReceivedMessages {
            block: &EMPTY,
            run: Run::default(),
            in_block: [].iter(),
            blocks: self.blocks.iter(),
            runs: &self.runs,
            single: self.single.iter(),
            len: self.len(),
        }
    }

    /// Removes all messages. It keeps the allocation of the list, but no buffer of a message.
    pub fn clear(&mut self) {
        self.blocks.clear();
        self.runs.clear();
        self.count = 0;
        self.single.clear();
    }

    /// Appends a message.
    pub fn push(&mut self, message: impl Into<Bytes>) {
        self.single.push(message.into());
    }

    /// Appends messages that lie in one buffer: `count` messages of `len` bytes, without a gap.
    ///
    /// # Panics
    /// If `block` is shorter.
    pub fn push_equal(&mut self, block: Bytes, len: usize, count: usize) {
        assert!(
            len.checked_mul(count).is_some_and(|end| end <= block.len()),
            "a block is too short"
        );
        self.begin_block().push(Run { start: 0, len, stride: len, count });
        self.end_block(block, 1, count);
    }

    /// Returns the list to which a reader may append messages with a buffer of their own.
    pub(crate) fn single(&mut self) -> &mut Vec<Bytes> {
        &mut self.single
    }

    /// Returns the list to which the messages of the next block are appended, before
    /// [`end_block`](Self::end_block) appends the block.
    pub(crate) fn begin_block(&mut self) -> &mut Vec<Run> {
        self.count += self.single.len();
        for bytes in self.single.drain(..) {
            self.runs.push(Run { start: 0, len: bytes.len(), stride: 0, count: 1 });
            self.blocks.push(Block { bytes, runs: 1 });
        }
        &mut self.runs
    }

    /// Appends the block that holds the last `runs`, which are `count` messages.
    pub(crate) fn end_block(&mut self, bytes: Bytes, runs: usize, count: usize) {
        self.blocks.push(Block { bytes, runs });
        self.count += count;
    }
}

impl fmt::Debug for ReceivedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReceivedBatch").field("len", &self.len()).finish_non_exhaustive()
    }
}

impl<M: Into<Bytes>> FromIterator<M> for ReceivedBatch {
    fn from_iter<I: IntoIterator<Item = M>>(messages: I) -> Self {
        let mut batch = Self::default();
        batch.extend(messages);
        batch
    }
}

impl<M: Into<Bytes>> Extend<M> for ReceivedBatch {
    fn extend<I: IntoIterator<Item = M>>(&mut self, messages: I) {
        self.single.extend(messages.into_iter().map(Into::into));
    }
}

impl<'a> IntoIterator for &'a ReceivedBatch {
    type Item = ReceivedMessage<'a>;
    type IntoIter = ReceivedMessages<'a>;

    fn into_iter(self) -> ReceivedMessages<'a> {
        self.iter()
    }
}

/// One message of a [`ReceivedBatch`], which is read as a slice.
#[derive(Clone, Copy)]
pub struct ReceivedMessage<'a> {
    bytes: &'a [u8],
    block: &'a Bytes,
}

impl<'a> ReceivedMessage<'a> {
    /// Returns the bytes of the message.
    pub fn as_slice(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the message so that it can be kept.
    ///
    /// It shares the buffer of adjacent messages and keeps all of it alive: copy messages that are
    /// stored for long.
    pub fn to_bytes(&self) -> Bytes {
        self.block.slice_ref(self.bytes)
    }
}

impl Deref for ReceivedMessage<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes
    }
}

impl fmt::Debug for ReceivedMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_bytes().fmt(f)
    }
}

/// An iterator over the messages of a [`ReceivedBatch`].
#[derive(Clone)]
pub struct ReceivedMessages<'a> {
    block: &'a Bytes,
    /// The next messages of `block`, and the runs behind them.
    run: Run,
    in_block: slice::Iter<'a, Run>,
    /// The blocks after `block`, and the runs in all of them.
    blocks: slice::Iter<'a, Block>,
    runs: &'a [Run],
    single: slice::Iter<'a, Bytes>,
    len: usize,
}

impl<'a> Iterator for ReceivedMessages<'a> {
    type Item = ReceivedMessage<'a>;

    #[inline]
    fn next(&mut self) -> Option<ReceivedMessage<'a>> {
        self.len = self.len.checked_sub(1)?;
        while self.run.count == 0 {
            if let Some(run) = self.in_block.next() {
                self.run = *run;
            } else if let Some(next) = self.blocks.next() {
                let (in_block, rest) = self.runs.split_at(next.runs);
                (self.block, self.in_block, self.runs) = (&next.bytes, in_block.iter(), rest);
            } else {
                let message = self.single.next()?;
                return Some(ReceivedMessage { bytes: message, block: message });
            }
        }
        let Run { start, len, stride, .. } = self.run;
        self.run.start += stride;
        self.run.count -= 1;
        Some(ReceivedMessage { bytes: &self.block[start..start + len], block: self.block })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl ExactSizeIterator for ReceivedMessages<'_> {}

impl fmt::Debug for ReceivedMessages<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReceivedMessages").field("len", &self.len()).finish_non_exhaustive()
    }
}

static EMPTY: Bytes = Bytes::new();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_blocks_and_single_ones_keep_their_order() {
        let mut batch: ReceivedBatch = ["a"].into_iter().collect();
        batch.push_equal("bbcc, unused".into(), 2, 2);
        batch.push_equal("unused".into(), 3, 0);
        batch.push_equal(Bytes::new(), 0, 1);
        batch.push_equal("dd".into(), 1, 2);
        batch.push("e");
        let mut messages = batch.iter();
        assert_eq!((batch.len(), messages.len()), (7, 7));
        assert_eq!(messages.next().as_deref(), Some(&b"a"[..]));
        assert_eq!(messages.len(), 6);
        let rest: Vec<Bytes> = messages.map(|message| message.to_bytes()).collect();
        assert_eq!(rest, ["bb", "cc", "", "d", "d", "e"]);
        batch.clear();
        assert!(batch.is_empty() && batch.iter().next().is_none());
    }
}
