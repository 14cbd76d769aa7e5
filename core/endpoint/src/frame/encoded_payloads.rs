//! Payloads that are encoded as a frame has them.

use std::ops::Range;

use bytes::{Buf, Bytes};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_primitives::long_buffers;

use crate::frame::{
    Class, HEAD, INBOX_CHECK, Kind, MAX_ACK_BYTES, MESSAGE_HEAD, NAMED_REQUEST, PAYLOAD_HEAD,
    Payload, PayloadHead,
};

/// Payloads that are encoded as a frame has them, with room for its head and its end.
///
/// Short messages are copied here when they are queued, and their frame is then made in place. That
/// costs less than an allocation for each message.
#[derive(Debug, Default)]
pub struct EncodedPayloads {
    /// At least [`HEAD`] bytes that are not used, then the payloads.
    buffer: Vec<u8>,
    /// The position of the first payload.
    start: usize,
    count: usize,
    /// The length of the payloads without their heads, in bytes.
    contents: usize,
    /// The length of the longest payload that was ever in the buffer, without its head.
    largest: usize,
    messages: [u32; 3],
    /// Whether a request was ever in the buffer.
    has_requests: bool,
}

/// A frame that is being sealed, in the buffer of its payloads.
pub(crate) struct UnsealedFrame {
    buffer: Vec<u8>,
    /// The position of its head.
    start: usize,
}

impl EncodedPayloads {
    /// Creates an empty buffer with room for payloads of so many bytes.
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let mut encoded = Self::default();
        encoded.reserve(bytes);
        encoded
    }

    /// Encodes these payloads.
    pub fn of<'a>(payloads: impl Iterator<Item = &'a Payload> + Clone) -> Self {
        let len = payloads.clone().map(|payload| PAYLOAD_HEAD + payload.bytes.len()).sum();
        let mut encoded = Self::with_capacity(len);
        payloads.for_each(|payload| encoded.push(payload.class, payload.kind, &payload.bytes));
        encoded
    }

    /// Makes room for payloads of so many more bytes.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        let head = HEAD.saturating_sub(self.buffer.len());
        long_buffers::reserve(&mut self.buffer, head + bytes + MAX_ACK_BYTES + SIGNATURE_LEN);
        if head > 0 {
            self.buffer.resize(HEAD, 0);
            self.start = HEAD;
        }
    }

    pub(crate) fn push(&mut self, class: Class, kind: Kind, contents: &[u8]) {
        self.push_slices(class, kind, contents.len(), [contents]);
    }

    /// Adds a payload of `len` bytes, which are in several slices.
    pub(crate) fn push_slices<'a>(
        &mut self,
        class: Class,
        kind: Kind,
        len: usize,
        contents: impl IntoIterator<Item = &'a [u8]>,
    ) {
        // The room for acks was reserved with the messages.
        if kind.is_message() || self.buffer.is_empty() {
            self.reserve(PAYLOAD_HEAD + len);
        }
        let (head, head_len) = PayloadHead { class, kind, len }.encode();
        self.buffer.extend_from_slice(&head[..head_len]);
        contents.into_iter().for_each(|slice| self.buffer.extend_from_slice(slice));
        self.count += 1;
        self.contents += len;
        self.largest = self.largest.max(len);
        self.messages[class as usize] += u32::from(kind.is_message());
        self.has_requests |=
            matches!(kind, Kind::Request(_) | Kind::Reply(NAMED_REQUEST | INBOX_CHECK));
    }

    /// Adds a payload that is no message, and whose slices begin with its head.
    pub(crate) fn push_encoded(&mut self, slices: &[&[u8]]) {
        self.reserve(slices.iter().map(|slice| slice.len()).sum());
        slices.iter().for_each(|slice| self.buffer.extend_from_slice(slice));
        self.count += 1;
    }

    /// Adds bulk messages, as long as the payloads have at most `max` bytes. Returns the first one
    /// that was not added. `expected` is the length of all messages with their heads.
    pub(crate) fn push_messages<'a>(
        &mut self,
        messages: &mut impl Iterator<Item = &'a [u8]>,
        max: usize,
        expected: usize,
    ) -> Option<&'a [u8]> {
        let room = max.saturating_sub(self.len()).min(expected);
        self.reserve(room);
        for message in messages {
            if max < self.len() + MESSAGE_HEAD + message.len() {
                return Some(message);
            }
            self.buffer.extend_from_slice(&PayloadHead::of_message(Class::Bulk, message.len()));
            self.buffer.extend_from_slice(message);
            self.count += 1;
            self.contents += message.len();
            self.largest = self.largest.max(message.len());
            self.messages[Class::Bulk as usize] += 1;
        }
        None
    }

    /// Moves the payloads of `other` to the end. Nothing is copied if there are none yet.
    pub(crate) fn append(&mut self, other: Self) {
        if self.is_empty() {
            *self = other;
            return;
        }
        self.reserve(other.len());
        self.buffer.extend_from_slice(&other.buffer[other.start..]);
        self.count += other.count;
        self.contents += other.contents;
        self.largest = self.largest.max(other.largest);
        self.has_requests |= other.has_requests;
        self.messages.iter_mut().zip(other.messages).for_each(|(sum, more)| *sum += more);
    }

    /// Whether there may be requests among the payloads. It costs less than reading their ids.
    pub(crate) fn has_requests(&self) -> bool {
        self.has_requests
    }

    /// Returns the ids of the requests among the payloads.
    pub(crate) fn request_ids(&self) -> impl Iterator<Item = u64> {
        let mut rest = &self.buffer[self.start..];
        let ids = std::iter::from_fn(move || {
            let head = PayloadHead::read(&mut rest).ok()?;
            let contents = rest.split_off(..head.len)?;
            Some(head.kind.request_id(contents))
        });
        ids.flatten()
    }

    /// Returns the id of the first payload, if that is a request.
    pub(crate) fn first_request_id(&self) -> Option<u64> {
        let (head, contents) = self.first()?;
        head.kind.request_id(&self.buffer[contents])
    }

    /// Removes and returns the first payload.
    pub(crate) fn pop(&mut self) -> Option<Payload> {
        let (head, contents) = self.first()?;
        if self.count == 1 && head.len > self.buffer.len() / 2 {
            let bytes = Bytes::from(std::mem::take(self).buffer).slice(contents);
            return Some(Payload { class: head.class, kind: head.kind, bytes });
        }
        let bytes = Bytes::copy_from_slice(&self.buffer[contents.clone()]);
        self.remove_first(head, contents.end);
        Some(Payload { class: head.class, kind: head.kind, bytes })
    }

    /// Removes and returns the first payloads: as many as have at most `bytes` and `count`, but at
    /// least one.
    pub(crate) fn take(&mut self, bytes: usize, count: usize) -> Self {
        if self.len() <= bytes && self.count <= count {
            return std::mem::take(self);
        }
        let mut taken = Self::with_capacity(bytes.min(self.len()));
        while let Some((head, contents)) = self.first()
            && (taken.is_empty()
                || (taken.count < count && taken.len() + PAYLOAD_HEAD + head.len <= bytes))
        {
            taken.push(head.class, head.kind, &self.buffer[contents.clone()]);
            self.remove_first(head, contents.end);
        }
        taken
    }

    /// Returns the head of the first payload, and the position of its contents.
    fn first(&self) -> Option<(PayloadHead, Range<usize>)> {
        let mut rest = &self.buffer[self.start..];
        let head = PayloadHead::read(&mut rest).ok()?;
        let begin = self.buffer.len() - rest.len();
        Some((head, begin..begin + head.len))
    }

    fn remove_first(&mut self, PayloadHead { class, kind, len }: PayloadHead, end: usize) {
        self.start = end;
        self.count -= 1;
        self.contents -= len;
        self.messages[class as usize] -= u32::from(kind.is_message());
    }

    /// Returns the length of the first payload without its head; 0 if there is none.
    pub(crate) fn first_len(&self) -> usize {
        self.first().map_or(0, |(head, _)| head.len)
    }

    /// Returns the length of the payloads with their heads, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// Returns the length of the payloads without their heads, in bytes.
    pub(crate) fn contents_len(&self) -> usize {
        self.contents
    }

    /// Returns the length of the longest payload without its head, or more.
    pub(crate) fn largest(&self) -> usize {
        self.largest
    }

    /// Whether no payload was removed.
    pub(crate) fn is_whole(&self) -> bool {
        self.start == HEAD
    }

    /// Returns the number of payloads.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the number of messages in each class.
    pub(crate) fn messages(&self) -> [u32; 3] {
        self.messages
    }

    /// Returns a buffer with `head`, the payloads, and room for the end of the frame.
    pub(crate) fn into_frame(mut self, head: &[u8]) -> UnsealedFrame {
        if self.buffer.is_empty() {
            self.reserve(0);
        }
        let start = self.start - head.len();
        self.buffer[start..self.start].copy_from_slice(head);
        UnsealedFrame { buffer: self.buffer, start }
    }
}

impl UnsealedFrame {
    pub(crate) fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.buffer[self.start..]
    }

    /// Returns the frame, with its signature or tag if it has one.
    pub(crate) fn finish(mut self, end: &[u8]) -> Bytes {
        // A buffer that doubled here would be kept until the ack.
        self.buffer.reserve_exact(end.len());
        self.buffer.extend_from_slice(end);
        let mut frame = Bytes::from(self.buffer);
        frame.advance(self.start);
        frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        frame::{Frame, Lane},
        seal::{Cluster, NodeSession, Sealer},
    };

    #[test]
    fn a_frame_has_the_payloads_that_are_left() {
        let mut encoded = EncodedPayloads::default();
        for (id, contents) in [(1, "one"), (2, ""), (3, "three")] {
            encoded.push(Class::Bulk, Kind::Request(id), contents.as_bytes());
        }
        encoded.push(Class::Bulk, Kind::Probe, b"");
        assert_eq!(
            (encoded.count(), encoded.contents_len(), encoded.messages()),
            (4, 8, [0, 0, 3])
        );
        assert_eq!(encoded.pop().map(|payload| payload.kind), Some(Kind::Request(1)));
        let mut first = encoded.take(0, 9);
        first.append(encoded.take(99, 1));
        assert_eq!((first.count(), encoded.count(), encoded.first_len()), (2, 1, 0));
        let party = NodeSession { node: rumormill_transport_api::NodeId([1; 32]), session: 1 };
        let sealer = Sealer::new(&Cluster::named("a"), party, party);
        let (_, frame) = sealer.seal_payloads(Lane::Bulk, first, None);
        let payloads: Vec<_> =
            Frame::parse(frame).unwrap().payloads().map(Result::unwrap).collect();
        let payload = |id, text: &'static str| Payload {
            class: Class::Bulk,
            kind: Kind::Request(id),
            bytes: text.into(),
        };
        assert_eq!(payloads, [payload(2, ""), payload(3, "three")]);
    }
}
