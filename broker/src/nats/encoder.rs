//! Turns messages into the bytes that a NATS client gets.

use std::io::{IoSlice, Write};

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

impl Encoder {
    pub(super) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        MAX_WRITE_LEN <= self.buffer.len() + self.payloads_len
    }

    pub(super) fn push_line(&mut self, line: &str) {
        self.buffer.extend_from_slice(line.as_bytes());
    }

    /// Removes messages from the front of a block's bytes and appends them, until this is full.
    pub(super) fn push_messages(&mut self, envelope: &Envelope<'_>, block: &mut TakenBlock) {
        let (reply_to, headers) =
            block.annotation.as_deref().map(headers::for_nats).unwrap_or_default();
        let headers = if envelope.has_headers { headers } else { Default::default() };
        let (mut at, mut last_len) = (0, None);
        while !self.is_full()
            && let Some(place) = message_at(&block.bytes, at)
        {
            if last_len.replace(place.len()) != Some(place.len()) {
                self.set_line(envelope, reply_to, &headers, place.len());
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
        let (mut slices, mut from) = (Vec::with_capacity(2 * self.payloads.len() + 1), 0);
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

    /// Sets what comes before a payload of `len` bytes: the control line, and the headers.
    fn set_line(
        &mut self,
        envelope: &Envelope<'_>,
        reply_to: &[u8],
        headers: &[&[u8]],
        len: usize,
    ) {
        let (line, headers_len) = (&mut self.line, headers.iter().map(|part| part.len()).sum());
        line.clear();
        line.extend_from_slice(if headers_len == 0 { b"MSG " } else { b"HMSG " });
        for argument in [envelope.subject.as_bytes(), envelope.sid, reply_to] {
            if !argument.is_empty() {
                line.extend_from_slice(argument);
                line.push(b' ');
            }
        }
        let written = match headers_len {
            0_usize => write!(line, "{len}\r\n"),
            _ => write!(line, "{headers_len} {}\r\n", headers_len + len),
        };
        written.expect("invariant: a vector takes all bytes");
        headers.iter().for_each(|part| line.extend_from_slice(part));
    }
}

/// After so many bytes, no further message is added to a write.
const MAX_WRITE_LEN: usize = 256 << 10;
/// The length of the shortest payload that is not copied.
const MIN_SHARED_LEN: usize = 2 << 10;
