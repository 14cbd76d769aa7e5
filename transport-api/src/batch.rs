//! Batches of messages to send.
//!
//! `send` exchanges a batch for the writer's own empty one, so nothing is copied and both keep
//! their allocation. A batch knows its longest message, so one comparison checks all of it against
//! the limit.

use std::{fmt, mem, ops::Range, sync::OnceLock};

use bytes::{Bytes, BytesMut};
use rumormill_primitives::buffer_pool;

use crate::parts::frame::HEADER_LEN;

/// A queue of messages to send, first in, first out.
///
/// There are three ways to add a message:
///
/// - [`push_slice`](Self::push_slice) copies it into a buffer that all messages of the batch share.
///   It allocates nothing per message, and is the fastest way for messages of up to about 16 KiB.
/// - [`push`](Self::push) takes over `Bytes`, and is the fastest for longer messages and for those
///   that several conns send.
/// - [`push_parts`](Self::push_parts) does the same for a message of several slices, so that a
///   header and a signature can be put around a payload without copying it. The peer receives them
///   as one message.
///
/// A writer moves the messages into a batch of its own with [`append`](Self::append), reads them
/// with [`get`](Self::get) and an index, and then calls [`clear`](Self::clear). The caller gets an
/// empty batch back, which it can fill again.
///
/// A batch has no limits. The caller bounds the number of messages and their [`bytes`](Self::bytes)
/// before it sends.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api as transport; }
/// use rumormill::transport::Batch;
///
/// let mut batch = Batch::default();
/// batch.push_slice(b"copied");
/// batch.push("whole");
/// batch.push_parts(["head ".into(), "body".into()]);
/// assert_eq!((batch.len(), batch.bytes(), batch.largest()), (3, 20, 9));
/// let messages: Vec<_> = batch.iter().map(|message| message.to_bytes()).collect();
/// assert_eq!(messages, ["copied", "whole", "head body"]);
/// ```
#[derive(Clone, Default)]
pub struct Batch {
    /// The messages that were copied, each behind its length as it is sent in a byte stream. They end
    /// at `copied_len`. What follows is from earlier batches, and is there to be overwritten: that
    /// costs less than to append.
    copied: Vec<u8>,
    copied_len: usize,
    /// The parts of all other messages.
    parts: Vec<Bytes>,
    /// All messages but the last `tail` ones.
    messages: Vec<Extent>,
    /// The number of copied messages at the end that are not in `messages` yet. Their lengths are in
    /// `copied`, so nothing else is written down for each of them.
    tail: usize,
    bytes: usize,
    largest: usize,
    /// What is only needed to read single messages while there is a tail, or as `Bytes`.
    index: OnceLock<Index>,
}

/// An index of all messages, which is valid until the batch changes.
#[derive(Clone, Default)]
struct Index {
    messages: Vec<Extent>,
    /// The copied messages as [`Message::parts`] returns them: an entry for each message of the
    /// batch, which is empty for those with parts of their own.
    shared: OnceLock<Vec<Bytes>>,
}

/// The ends of `copied` and `parts` behind a message, and its length in bytes. A message was copied
/// if it has no parts.
#[derive(Clone, Copy, Debug, Default)]
struct Extent {
    copied: usize,
    parts: usize,
    len: usize,
}

impl Batch {
    /// Creates an empty batch with capacity for `messages` messages of one part each.
    pub fn with_capacity(messages: usize) -> Self {
        Self {
            parts: Vec::with_capacity(messages),
            messages: Vec::with_capacity(messages),
            ..Self::default()
        }
    }

    /// Appends a message.
    pub fn push(&mut self, message: impl Into<Bytes>) {
        self.end_tail();
        let message = message.into();
        let len = message.len();
        self.parts.push(message);
        self.end_parts(len);
    }

    /// Appends one message that consists of `parts`, in this order. Without parts the message is
    /// empty.
    pub fn push_parts(&mut self, parts: impl IntoIterator<Item = Bytes>) {
        self.end_tail();
        let first = self.parts.len();
        self.parts.extend(parts);
        if first == self.parts.len() {
            self.parts.push(Bytes::new());
        }
        let len = self.parts.iter().skip(first).map(Bytes::len).sum();
        self.end_parts(len);
    }

    /// Appends a copy of `message`, and returns the copy, which can still be changed.
    ///
    /// The copy is in a buffer that belongs to the batch. It costs no allocation, because a batch
    /// that was sent leaves its buffer to the next batch on the thread.
    #[inline]
    pub fn push_slice(&mut self, message: &[u8]) -> &mut [u8] {
        let copy = self.push_copy(message.len());
        copy.copy_from_slice(message);
        copy
    }

    /// Appends one message that consists of copies of `slices`, in this order, and returns it as
    /// [`push_slice`](Self::push_slice) does.
    ///
    /// ```
    /// # let mut batch = rumormill_transport_api::Batch::default();
    /// // A body that is changed where it will be sent from, between a header and a checksum.
    /// let frame = batch.push_slices(&[b"head", b"body", &[0]]);
    /// frame[4..8].make_ascii_uppercase();
    /// frame[8] = frame[..8].iter().fold(0, |sum, byte| sum ^ byte);
    /// assert_eq!(&batch.get(0).unwrap().to_bytes()[..8], b"headBODY");
    /// ```
    pub fn push_slices(&mut self, slices: &[&[u8]]) -> &mut [u8] {
        let copy = self.push_copy(slices.iter().map(|slice| slice.len()).sum());
        let mut rest = &mut *copy;
        for slice in slices {
            let (start, behind) = rest.split_at_mut(slice.len());
            start.copy_from_slice(slice);
            rest = behind;
        }
        copy
    }

    /// Appends a message of `len` bytes, which the caller overwrites.
    #[inline]
    fn push_copy(&mut self, len: usize) -> &mut [u8] {
        let start = self.copied_len;
        let end = self.copied_len + HEADER_LEN + len;
        if self.copied.len() < end {
            self.grow(end);
        }
        (self.copied_len, self.tail) = (end, self.tail + 1);
        self.count(len);
        if MAX_TAIL_MESSAGE < len {
            self.end_tail_with(len);
        }
        let (header, copy) = self.copied[start..end].split_at_mut(HEADER_LEN);
        header.copy_from_slice(&(len as u32).to_be_bytes());
        copy
    }

    /// Makes room for copied messages up to `end`.
    #[cold]
    fn grow(&mut self, end: usize) {
        if self.copied.is_empty() {
            self.copied = buffer_pool::take_copied();
        }
        if self.copied.len() < end {
            self.copied.resize(end.next_power_of_two().max(MIN_COPIED), 0);
        }
    }

    /// Adds the message whose parts were appended.
    fn end_parts(&mut self, len: usize) {
        let copied = self.copied_len;
        let parts = self.parts.len();
        self.messages.push(Extent { copied, parts, len });
        self.count(len);
    }

    /// Notes that a message was added.
    #[inline]
    fn count(&mut self, len: usize) {
        self.bytes += len;
        self.largest = self.largest.max(len);
        if self.index.get_mut().is_some() {
            self.index = OnceLock::new();
        }
    }

    /// Moves the tail to `messages`.
    fn end_tail(&mut self) {
        if self.tail != 0 {
            let mut messages = mem::take(&mut self.messages);
            messages.extend(self.tail(end_before(&messages, messages.len())));
            (self.messages, self.tail) = (messages, 0);
        }
    }

    /// Does the same if the last message is so long that its length is not in `copied`. No stream can
    /// send it.
    #[cold]
    fn end_tail_with(&mut self, len: usize) {
        self.tail -= 1;
        self.end_tail();
        self.messages.push(Extent { copied: self.copied_len, parts: self.parts.len(), len });
    }

    /// Returns the messages of the tail, which begins behind `before`.
    fn tail(&self, before: Extent) -> impl Iterator<Item = Extent> {
        let Extent { copied: mut end, parts, .. } = before;
        (0..self.tail).map_while(move |_| {
            let header = self.copied[end..].first_chunk::<HEADER_LEN>()?;
            let len = u32::from_be_bytes(*header) as usize;
            end += HEADER_LEN + len;
            Some(Extent { copied: end, parts, len })
        })
    }

    /// Returns the number of messages.
    pub fn len(&self) -> usize {
        self.messages.len() + self.tail
    }

    /// Whether there are no messages.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total length of all messages, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the length of the longest message, in bytes. A writer compares it with its limit.
    pub fn largest(&self) -> usize {
        self.largest
    }

    /// Returns the message at `index`, where 0 is the oldest.
    pub fn get(&self, index: usize) -> Option<Message<'_>> {
        let Extent { len, .. } = *self.messages().get(index)?;
        Some(Message { batch: self, index, len })
    }

    /// Returns an iterator over all messages, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = Message<'_>> {
        (0..self.len()).map_while(|index| self.get(index))
    }

    /// Returns an iterator over the messages if all of them were [copied](Self::push_slice). It costs less
    /// than [`iter`](Self::iter).
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_transport_api as transport; }
    /// let mut batch = rumormill::transport::Batch::default();
    /// batch.push_slice(b"copied");
    /// assert_eq!(batch.copies().unwrap().collect::<Vec<_>>(), [b"copied"]);
    /// batch.push("taken over");
    /// assert!(batch.copies().is_none());
    /// ```
    pub fn copies(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let mut rest = self.copied();
        self.parts.is_empty().then(|| {
            (0..self.len()).map_while(move |_| {
                let (header, behind) = rest.split_first_chunk::<HEADER_LEN>()?;
                let len = u32::from_be_bytes(*header) as usize;
                let (message, behind) = behind.split_at_checked(len)?;
                rest = behind;
                Some(message)
            })
        })
    }

    /// Removes the oldest `count` messages, or all if there are fewer.
    pub fn remove_first(&mut self, count: usize) {
        if self.len() <= count {
            return self.clear();
        }
        self.end_tail();
        let Extent { copied, parts, .. } = end_before(&self.messages, count);
        self.copied.copy_within(copied..self.copied_len, 0);
        self.copied_len -= copied;
        self.parts.drain(..parts);
        self.messages.drain(..count);
        for message in &mut self.messages {
            (message.copied, message.parts) = (message.copied - copied, message.parts - parts);
        }
        let lens = self.messages.iter().map(|message| message.len);
        (self.bytes, self.largest) = (lens.clone().sum(), lens.max().unwrap_or_default());
        self.index = OnceLock::new();
    }

    /// Removes all messages and keeps the allocations: that of copied messages for the next batch
    /// on this thread.
    pub fn clear(&mut self) {
        if !self.copied.is_empty() {
            buffer_pool::keep_copied(mem::take(&mut self.copied));
        }
        self.parts.clear();
        self.messages.clear();
        (self.copied_len, self.tail, self.bytes, self.largest) = (0, 0, 0, 0);
        self.index = OnceLock::new();
    }

    /// Moves all messages of `other` to the end of this batch, and leaves `other` empty.
    ///
    /// If this batch is empty, the two exchange their allocations and nothing is copied.
    pub fn append(&mut self, other: &mut Self) {
        if self.is_empty() {
            self.clear();
            return mem::swap(self, other);
        }
        self.end_tail();
        other.end_tail();
        let copied = self.copied_len;
        let parts = self.parts.len();
        self.copied.truncate(copied);
        self.copied.extend_from_slice(other.copied());
        self.copied_len = self.copied.len();
        self.parts.append(&mut other.parts);
        let moved = other.messages.drain(..).map(|extent| Extent {
            copied: copied + extent.copied,
            parts: parts + extent.parts,
            ..extent
        });
        self.messages.extend(moved);
        self.bytes += other.bytes;
        self.largest = self.largest.max(other.largest);
        self.index = OnceLock::new();
        other.clear();
    }

    /// Returns the copied messages from `first` on, up to the next one that was not copied: the
    /// index behind the last one, and where they are in [`copied`](Self::copied).
    ///
    /// `first` is 0, or an index that was returned before.
    pub(crate) fn copied_from(&self, first: usize) -> Option<(usize, Range<usize>)> {
        let rest = self.messages.get(first..)?;
        let Extent { copied, parts, .. } = end_before(&self.messages, first);
        if rest.first().is_some_and(|message| message.parts != parts) || first == self.len() {
            return None;
        }
        let count = rest.partition_point(|message| message.parts == parts);
        if count == rest.len() {
            return Some((self.len(), copied..self.copied_len));
        }
        Some((first + count, copied..rest[count - 1].copied))
    }

    /// Returns the copied messages, each behind its length as it is sent in a byte stream.
    pub(crate) fn copied(&self) -> &[u8] {
        &self.copied[..self.copied_len]
    }

    fn messages(&self) -> &[Extent] {
        if self.tail == 0 { &self.messages } else { &self.index().messages }
    }

    fn index(&self) -> &Index {
        self.index.get_or_init(|| {
            let tail = self.tail(end_before(&self.messages, self.messages.len()));
            let messages = self.messages.iter().copied().chain(tail);
            Index { messages: messages.collect(), shared: OnceLock::new() }
        })
    }

    /// Copies the buffer once and makes each copied message a part of that.
    fn share(&self) -> Vec<Bytes> {
        let all = Bytes::copy_from_slice(self.copied());
        let mut parts = 0;
        let messages = self.messages().iter().map(|message| {
            let is_copied = mem::replace(&mut parts, message.parts) == message.parts;
            if is_copied { all.slice(message.payload()) } else { Bytes::new() }
        });
        messages.collect()
    }
}

impl Extent {
    /// Returns where a copied message is in the buffer.
    fn payload(self) -> Range<usize> {
        self.copied - self.len..self.copied
    }
}

/// Returns the end of the message before `index`.
fn end_before(messages: &[Extent], index: usize) -> Extent {
    index.checked_sub(1).map_or_else(Extent::default, |before| messages[before])
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch")
            .field("len", &self.len())
            .field("bytes", &self.bytes)
            .field("largest", &self.largest)
            .finish_non_exhaustive()
    }
}

impl<M: Into<Bytes>> FromIterator<M> for Batch {
    fn from_iter<I: IntoIterator<Item = M>>(messages: I) -> Self {
        let mut batch = Self::default();
        batch.extend(messages);
        batch
    }
}

impl<M: Into<Bytes>> Extend<M> for Batch {
    fn extend<I: IntoIterator<Item = M>>(&mut self, messages: I) {
        let messages = messages.into_iter();
        let min_len = messages.size_hint().0;
        self.parts.reserve(min_len);
        self.messages.reserve(min_len);
        messages.for_each(|message| self.push(message));
    }
}

/// One message of a [`Batch`].
#[derive(Clone, Copy)]
pub struct Message<'a> {
    batch: &'a Batch,
    index: usize,
    len: usize,
}

impl<'a> Message<'a> {
    /// Returns the total length of all parts, in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the message has no bytes. Empty messages are valid.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the bytes in order, as one or several slices. Some may be empty.
    ///
    /// This is the cheapest way to read a message, however it was added.
    pub fn slices(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let parts = self.own_parts();
        let copied = parts.is_empty().then(|| &self.batch.copied[self.extent().payload()]);
        copied.into_iter().chain(parts.iter().map(|part| &**part))
    }

    /// Returns the parts in order. Some may be empty.
    ///
    /// For [copied](Batch::push_slice) messages, the first call copies all of them once more, into
    /// memory that can be shared. [`slices`](Self::slices) does without.
    pub fn parts(&self) -> &'a [Bytes] {
        match self.own_parts() {
            [] => {
                let shared = self.batch.index().shared.get_or_init(|| self.batch.share());
                &shared[self.index..=self.index]
            }
            parts => parts,
        }
    }

    /// Returns the message as one slice: shared if it has one part, copied otherwise.
    pub fn to_bytes(&self) -> Bytes {
        match self.parts() {
            [whole] => whole.clone(),
            parts => {
                let mut joined = BytesMut::with_capacity(self.len);
                parts.iter().for_each(|part| joined.extend_from_slice(part));
                joined.freeze()
            }
        }
    }

    /// Returns the parts of a message that was not copied.
    fn own_parts(&self) -> &'a [Bytes] {
        let start = end_before(self.batch.messages(), self.index).parts;
        &self.batch.parts[start..self.extent().parts]
    }

    fn extent(&self) -> Extent {
        self.batch.messages()[self.index]
    }
}

impl fmt::Debug for Message<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.slices().map(Bytes::copy_from_slice)).finish()
    }
}

/// The maximum length of a message in the tail.
const MAX_TAIL_MESSAGE: usize = u32::MAX as usize;
/// The minimum capacity for copied messages.
const MIN_COPIED: usize = 1 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(batch: &Batch) -> Vec<Bytes> {
        batch.iter().map(|message| message.to_bytes()).collect()
    }

    #[test]
    fn append_keeps_order_parts_and_totals() {
        let mut all: Batch = ["a", "bb"].into_iter().collect();
        all.push_slice(b"copied");
        let mut more = Batch::default();
        more.push_slices(&[b"d", b"", b"dd"]);
        more.push_parts([Bytes::from("c"), Bytes::new(), Bytes::from("cc")]);
        more.push_parts([]);
        more.push_slice(b"");
        more.push_slice(b"ee");
        all.append(&mut more);
        assert_eq!(texts(&all), ["a", "bb", "copied", "ddd", "ccc", "", "", "ee"]);
        assert_eq!((all.bytes(), all.largest()), (17, 6));
        assert!(more.is_empty() && more.bytes() == 0 && more.get(0).is_none());
    }

    #[test]
    fn remove_first_leaves_the_newest() {
        let mut batch = Batch::default();
        batch.push("long one");
        batch.push_slice(b"copied");
        batch.push_parts(["two ".into(), "parts".into()]);
        batch.push_slice(b"last");
        assert_eq!(texts(&batch).len(), 4);
        batch.remove_first(0);
        batch.remove_first(2);
        assert_eq!(texts(&batch), ["two parts", "last"]);
        assert_eq!((batch.len(), batch.bytes(), batch.largest()), (2, 13, 9));
        batch.push_slice(b"more");
        batch.remove_first(1);
        assert_eq!(texts(&batch), ["last", "more"]);
        batch.remove_first(9);
        assert!(batch.is_empty() && batch.bytes() == 0);
    }

    #[test]
    fn append_to_an_empty_batch_exchanges_allocations() {
        let (mut mine, mut theirs) = (Batch::with_capacity(64), Batch::with_capacity(8));
        theirs.push("x");
        mine.append(&mut theirs);
        assert_eq!(texts(&mine), ["x"]);
        assert!(64 <= theirs.parts.capacity());
    }

    #[test]
    fn copied_messages_are_found_together() {
        let mut batch = Batch::default();
        batch.push_slice(b"a");
        batch.push_slice(b"bb");
        batch.push("c");
        batch.push_slice(b"");
        let found: Vec<_> = (0..5).map(|first| batch.copied_from(first)).collect();
        let expected = [Some((2, 0..11)), Some((2, 5..11)), None, Some((4, 11..15)), None];
        assert_eq!(found, expected);
        assert_eq!(batch.copied(), b"\0\0\0\x01a\0\0\0\x02bb\0\0\0\0");
    }

    #[test]
    fn parts_of_copied_messages_follow_later_changes() {
        let mut batch = Batch::default();
        batch.push_slice(b"first");
        assert_eq!(texts(&batch), ["first"]);
        batch.push_slice(b"second").make_ascii_uppercase();
        assert_eq!(texts(&batch), ["first", "SECOND"]);
        batch.clear();
        batch.push_slice(b"third");
        assert_eq!(texts(&batch), ["third"]);
        assert_eq!(batch.clone().get(0).map(|message| message.parts().len()), Some(1));
    }

    #[test]
    fn an_empty_batch_holds_no_buffer() {
        let mut batch = Batch::default();
        batch.push_slice(&[7; 1000]);
        batch.clear();
        assert_eq!(batch.copied.capacity(), 0);
        batch.push_slice(b"x");
        assert!(1000 <= batch.copied.len(), "the buffer is not used again");
    }
}
