//! Blocks of messages.

use std::{ops::Range, sync::Arc};

use bytes::{Buf, Bytes};

use super::{LENGTH_PREFIX_LEN, Malformed};
use crate::memory::PooledBuffer;

/// A sequence of messages, each with its length before it. The lengths are known to be correct.
/// Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Block {
    bytes: Bytes,
    count: u32,
    largest: u32,
    /// Only if this is a single message.
    annotation: Option<Arc<Annotation>>,
}

/// What a message has beside its payload.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Annotation {
    /// The topic for replies, or empty.
    pub(crate) reply_to: Box<str>,
    pub(crate) headers: Bytes,
    /// Both as a client of another protocol has sent them, for the subscribers of that protocol.
    pub(crate) original: Option<Original>,
}

/// A topic for replies and headers in the form of another protocol. Either may be empty.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Original {
    pub(crate) reply_to: Bytes,
    pub(crate) headers: Bytes,
}

impl Annotation {
    /// Returns whether the message has a topic for replies.
    pub(crate) fn is_request(&self) -> bool {
        !self.reply_to.is_empty()
            || self.original.as_ref().is_some_and(|it| !it.reply_to.is_empty())
    }

    /// Returns the bytes that the headers take in a block.
    pub(crate) fn cost(&self) -> usize {
        encoded_len(self.headers.len())
    }

    /// Returns the bytes that it takes in memory.
    pub(crate) fn stored_len(&self) -> usize {
        let original = self.original.as_ref().map(|it| it.reply_to.len() + it.headers.len());
        size_of::<Self>() + self.reply_to.len() + original.unwrap_or(self.headers.len())
    }
}

impl Block {
    /// Parses a block of at least one message. The messages are not copied.
    ///
    /// # Errors
    /// [`Malformed::Short`] if a length exceeds the remaining bytes, or if there is no message.
    pub fn parse(bytes: Bytes) -> Result<Self, Malformed> {
        let mut rest = &*bytes;
        let mut count = 0;
        let mut largest = 0;
        while !rest.is_empty() {
            let prefix = *rest.first_chunk::<LENGTH_PREFIX_LEN>().ok_or(Malformed::Short)?;
            let len = u32::from_be_bytes(prefix);
            largest = largest.max(len);
            // Most messages are as long as the one before. Comparing their prefixes instead of
            // reading each length lets the processor look at several messages at once.
            while rest.first_chunk() == Some(&prefix) {
                rest = rest.get(encoded_len(len as usize)..).ok_or(Malformed::Short)?;
                count += 1;
            }
        }
        match count {
            0 => Err(Malformed::Short),
            _ => Ok(Self { bytes, count, largest, annotation: None }),
        }
    }

    /// Creates a block of one message.
    pub fn of(message: &[u8]) -> Self {
        let mut blocks = BlockBuilder::default();
        blocks.push(message);
        blocks.take()
    }

    /// Creates a block of one message with headers, which come first.
    pub(crate) fn with_headers(headers: &[u8], message: &[u8]) -> Self {
        let mut blocks = BlockBuilder::default();
        blocks.push(headers);
        blocks.push(message);
        Self { count: 1, ..blocks.take() }
    }

    /// Returns the only message of a block that has its headers first. `None` if there are more or
    /// fewer.
    pub(crate) fn annotated(mut self, reply_to: &str) -> Option<Self> {
        if self.count != 2 {
            return None;
        }
        // A copy, so that it does not keep what came with it.
        let headers = Bytes::copy_from_slice(&self.pop()?);
        self.with_annotation(Annotation { reply_to: reply_to.into(), headers, original: None })
    }

    /// Annotates the only message of a block. `None` if they have 4 GiB together.
    pub(crate) fn with_annotation(self, annotation: Annotation) -> Option<Self> {
        let headers = annotation.original.as_ref().map_or(&annotation.headers, |it| &it.headers);
        let largest = u32::try_from(headers.len() + self.payload()).ok()?;
        Some(Self { largest, annotation: Some(Arc::new(annotation)), ..self })
    }

    pub(crate) fn annotation(&self) -> Option<&Arc<Annotation>> {
        self.annotation.as_ref()
    }

    /// Returns the bytes that the block takes, with headers.
    pub(crate) fn cost(&self) -> usize {
        self.bytes.len() + self.annotation.as_deref().map_or(0, Annotation::cost)
    }

    /// Returns the number of messages. It is 0 only for the default block and after all were taken.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns the length of the longest message in bytes. After [`split_front`](Self::split_front)
    /// and [`pop`](Self::pop) it is an upper bound.
    pub fn largest(&self) -> u32 {
        self.largest
    }

    /// Returns the block in its wire format.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the block in its wire format.
    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Returns the bytes of the messages without their length prefixes.
    pub fn payload(&self) -> usize {
        self.bytes.len() - LENGTH_PREFIX_LEN * self.count as usize
    }

    /// Removes and returns the first `count` messages, or all if there are fewer.
    #[must_use]
    pub fn split_front(&mut self, count: u32) -> Self {
        if self.count <= count {
            return std::mem::take(self);
        }
        let mut at = 0;
        let mut largest = 0;
        for len in lengths(&self.bytes).take(count as usize) {
            at += LENGTH_PREFIX_LEN + len;
            largest = largest.max(len as u32);
        }
        let bytes = self.bytes.split_to(at);
        self.count -= count;
        // `self.largest` stays as an upper bound, which is enough to check limits.
        Self { bytes, count, largest, annotation: None }
    }

    /// Removes and returns the messages before the first one that is longer than `max_len`. `None` if
    /// no message is as long, or the first one is.
    pub(crate) fn split_before_longer(&mut self, max_len: usize) -> Option<Self> {
        if self.largest as usize <= max_len {
            return None;
        }
        let count = lengths(&self.bytes).position(|len| len > max_len)?;
        (count != 0).then(|| self.split_front(count as u32))
    }

    /// Returns how many messages from the front fit into `messages` and `payload` bytes.
    pub(crate) fn fitting(&self, messages: u64, payload: u64) -> u32 {
        if u64::from(self.count) <= messages && self.payload() as u64 <= payload {
            return self.count;
        }
        fitting(&self.bytes, messages, payload).0
    }

    /// Returns how many messages from the front fit into `messages` and `len` bytes of a block.
    pub(crate) fn fitting_encoded(&self, messages: u64, len: u64) -> u32 {
        if u64::from(self.count) <= messages && self.bytes.len() as u64 <= len {
            return self.count;
        }
        let ends = lengths(&self.bytes).scan(0, |end, len| {
            *end += encoded_len(len) as u64;
            Some(*end)
        });
        ends.zip(1..=messages).take_while(|(end, _)| *end <= len).count() as u32
    }

    /// Returns the length of the first message in bytes.
    pub(crate) fn first_len(&self) -> usize {
        lengths(&self.bytes).next().unwrap_or(0)
    }

    /// Returns this block over `bytes`, a copy of its own bytes.
    pub(crate) fn moved_to(&self, bytes: Bytes) -> Self {
        debug_assert_eq!(self.bytes, bytes);
        Self { bytes, ..self.clone() }
    }

    /// Returns the messages as slices of the block.
    pub fn iter(&self) -> impl Iterator<Item = Bytes> + use<> {
        let mut rest = self.bytes.clone();
        std::iter::from_fn(move || next(&mut rest))
    }

    /// Returns the messages as slices, which share nothing.
    pub(crate) fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let mut at = 0;
        std::iter::from_fn(move || {
            let place = message_at(&self.bytes, at)?;
            at = place.end;
            self.bytes.get(place)
        })
    }

    /// Removes and returns the first message.
    pub fn pop(&mut self) -> Option<Bytes> {
        let message = next(&mut self.bytes)?;
        self.count -= 1;
        Some(message)
    }
}

/// Returns the lengths of the messages of a block.
pub(crate) fn lengths(mut block: &[u8]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let len = block.try_get_u32().ok()? as usize;
        block = block.get(len..)?;
        Some(len)
    })
}

/// Returns the place of the message whose length is at `at`. `None` at the end of the block.
#[inline]
pub(crate) fn message_at(block: &[u8], at: usize) -> Option<Range<usize>> {
    let len = block.get(at..)?.first_chunk::<LENGTH_PREFIX_LEN>()?;
    let start = at + LENGTH_PREFIX_LEN;
    let end = start + u32::from_be_bytes(*len) as usize;
    (end <= block.len()).then_some(start..end)
}

/// Returns how many messages from the front fit into `messages` and `payload` bytes, and their
/// payload.
pub(crate) fn fitting(block: &[u8], messages: u64, payload: u64) -> (u32, usize) {
    let mut count = 0;
    let mut bytes = 0;
    for len in lengths(block) {
        if messages <= u64::from(count) || payload < (bytes + len) as u64 {
            break;
        }
        count += 1;
        bytes += len;
    }
    (count, bytes)
}

/// Returns the bytes that a message of `len` bytes takes in a block.
pub(crate) fn encoded_len(len: usize) -> usize {
    LENGTH_PREFIX_LEN.saturating_add(len)
}

fn next(rest: &mut Bytes) -> Option<Bytes> {
    let len = rest.try_get_u32().ok()? as usize;
    (len <= rest.len()).then(|| rest.split_to(len))
}

/// Builds blocks from messages.
#[derive(Debug, Default)]
pub struct BlockBuilder {
    bytes: PooledBuffer,
    count: u32,
    largest: u32,
}

impl BlockBuilder {
    /// Creates an empty builder with room for a block of `bytes`.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { bytes: PooledBuffer::with_capacity(bytes), ..Self::default() }
    }

    /// Appends a message of at most 4 GiB.
    #[inline]
    pub fn push(&mut self, message: &[u8]) {
        let len = message.len() as u32;
        self.bytes.reserve(LENGTH_PREFIX_LEN + message.len());
        self.bytes.extend_from_slice(&len.to_be_bytes());
        self.bytes.extend_from_slice(message);
        self.count += 1;
        self.largest = self.largest.max(len);
    }

    /// Appends all messages of a block.
    pub(crate) fn append(&mut self, block: &Block) {
        self.bytes.extend_from_slice(&block.bytes);
        self.count += block.count;
        self.largest = self.largest.max(block.largest);
    }

    /// Returns the number of messages.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns the length of the block so far in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether there are no messages.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the block, and starts an empty one.
    pub fn take(&mut self) -> Block {
        let Self { bytes, count, largest } = std::mem::take(self);
        Block { bytes: bytes.into(), count, largest, annotation: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(messages: &[&str]) -> Block {
        let mut blocks = BlockBuilder::default();
        messages.iter().for_each(|message| blocks.push(message.as_bytes()));
        blocks.take()
    }

    fn texts(block: &Block) -> Vec<Bytes> {
        block.iter().collect()
    }

    #[test]
    fn a_block_is_read_as_it_was_written() {
        let whole = block(&["a", "", "ccc"]);
        assert_eq!(Block::parse(whole.bytes().clone()), Ok(whole.clone()));
        assert_eq!((whole.count(), whole.largest(), whole.payload()), (3, 3, 4));
        assert_eq!(texts(&whole), ["a", "", "ccc"]);
    }

    #[test]
    fn a_block_is_split_between_messages() {
        let mut rest = block(&["a", "bb", "ccc"]);
        let front = rest.split_front(2);
        assert_eq!(
            (texts(&front), texts(&rest)),
            (vec!["a".into(), "bb".into()], vec!["ccc".into()])
        );
        assert_eq!((front.count(), rest.count(), front.largest()), (2, 1, 2));
        assert_eq!(rest.split_front(9).count(), 1);
        assert_eq!((rest.count(), rest.pop()), (0, None));
    }

    #[test]
    fn a_block_with_wrong_lengths_is_refused() {
        let good = block(&["hello"]).bytes().clone();
        for cut in 0..good.len() {
            assert_eq!(Block::parse(good.slice(..cut)), Err(Malformed::Short), "{cut}");
        }
        assert_eq!(Block::parse(Bytes::from_static(b"\xff\xff\xff\xff")), Err(Malformed::Short));
    }
}
