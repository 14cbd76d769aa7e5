//! Turns messages into the bytes that a NATS client gets.

use core::fmt::NumBuffer;
use std::io::IoSlice;

use bytes::{Buf, Bytes};

use super::headers;
use crate::{
    topic::TakenBlock,
    wire::{LENGTH_PREFIX_LEN, message_at},
};

/// The bytes of one write. Short payloads are copied, and long ones stay where they are.
#[derive(Default)]
pub(super) struct Encoder {
    buffer: Vec<u8>,
    /// Long payloads, each with the place in the buffer where it belongs.
    payloads: Vec<(usize, Bytes)>,
    payloads_len: usize,
    /// The last control line.
    line: Vec<u8>,
}

/// What all messages of a block have in their control line.
pub(super) struct Envelope<'a> {
    pub(super) subject: &'a str,
    pub(super) sid: &'a [u8],
    /// Whether the client gets headers.
    pub(super) has_headers: bool,
}

/// What comes before a payload.
pub(super) struct Head<'a> {
    pub(super) subject: &'a str,
    pub(super) sid: &'a [u8],
    pub(super) reply_to: &'a [u8],
    /// Their parts.
    pub(super) headers: &'a [&'a [u8]],
}

impl Encoder {
    pub(super) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        MAX_WRITE_LEN <= self.buffer.len() + self.payloads_len
    }

    pub(super) fn push_encoded(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Removes messages from the front of a block's bytes and appends them, until this is full.
    pub(super) fn push_messages(&mut self, envelope: &Envelope<'_>, block: &mut TakenBlock) {
        let (reply_to, headers) =
            block.annotation.as_deref().map(headers::for_nats).unwrap_or_default();
        let headers = if envelope.has_headers { headers } else { Default::default() };
        let head =
            Head { subject: envelope.subject, sid: envelope.sid, reply_to, headers: &headers };
        let mut at = 0;
        let mut last_len = None;
        while !self.is_full()
            && let Some(place) = message_at(&block.bytes, at)
        {
            if last_len.replace(place.len()) != Some(place.len()) {
                self.line.clear();
                head.encode(place.len(), &mut self.line);
            }
            at += LENGTH_PREFIX_LEN + place.len();
            self.buffer.extend_from_slice(&self.line);
            if place.len() < MIN_SHARED_LEN {
                self.buffer.extend_from_slice(block.bytes.get(place).unwrap_or_default());
            } else {
                self.payloads_len += place.len();
                self.payloads.push((self.buffer.len(), block.bytes.slice(place)));
            }
            self.buffer.extend_from_slice(b"\r\n");
        }
        block.bytes.advance(at);
    }

    /// Returns all bytes in order.
    pub(super) fn slices(&self) -> Vec<IoSlice<'_>> {
        let mut slices = Vec::with_capacity(2 * self.payloads.len() + 1);
        let mut from = 0;
        for (to, payload) in &self.payloads {
            let before = self.buffer.get(from..*to).unwrap_or_default();
            slices.extend([IoSlice::new(before), IoSlice::new(payload)]);
            from = *to;
        }
        slices.push(IoSlice::new(self.buffer.get(from..).unwrap_or_default()));
        slices
    }

    pub(super) fn clear(&mut self) {
        self.buffer.clear();
        self.payloads.clear();
        self.payloads_len = 0;
    }
}

impl Head<'_> {
    /// Returns how many bytes [`encode`](Self::encode) appends at most.
    pub(super) fn max_len(&self) -> usize {
        let arguments = self.subject.len() + self.sid.len() + self.reply_to.len();
        "HMSG    4294967295 4294967295\r\n".len() + arguments + self.headers_len()
    }

    /// Appends the control line and the headers for a payload of `len` bytes.
    #[inline]
    pub(super) fn encode(&self, len: usize, into: &mut Vec<u8>) {
        let headers_len = self.headers_len();
        let mut digits = NumBuffer::new();
        if headers_len != 0 {
            into.push(b'H');
        }
        into.extend_from_slice(b"MSG ");
        let mut push_argument = |argument: &[u8]| {
            into.extend_from_slice(argument);
            into.push(b' ');
        };
        let (reply_to, of_stream) = headers::split_reply(self.reply_to);
        push_argument(of_stream.unwrap_or(self.subject.as_bytes()));
        push_argument(self.sid);
        if !reply_to.is_empty() {
            push_argument(reply_to);
        }
        if headers_len != 0 {
            push_argument(headers_len.format_into(&mut digits).as_bytes());
        }
        into.extend_from_slice((headers_len + len).format_into(&mut digits).as_bytes());
        into.extend_from_slice(b"\r\n");
        self.headers.iter().for_each(|part| into.extend_from_slice(part));
    }

    fn headers_len(&self) -> usize {
        self.headers.iter().map(|part| part.len()).sum()
    }
}

/// After so many bytes, no further message is added to a write.
const MAX_WRITE_LEN: usize = 256 << 10;
/// The length of the shortest payload that is not copied.
const MIN_SHARED_LEN: usize = 2 << 10;
