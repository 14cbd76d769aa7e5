//! Decides which bytes a conn writes next: messages, replies to pings, and the close frame. Does no
//! I/O.

use std::{collections::VecDeque, io::IoSlice, mem};

use rumormill_primitives::buffer_pool;
use rumormill_transport_api::{
    Batch,
    bytes::{Buf, Bytes},
};
use tungstenite::protocol::frame::coding::CloseCode;

use crate::frame::{Kind, Mask, Role, append_masked, encode_control, encode_header};

/// The queued messages of a conn, and the encoded bytes that the stream has not accepted yet.
///
/// Small messages and all masked ones are copied into one buffer. The payloads of large messages
/// that need no mask are written from where they are.
#[derive(Debug)]
pub(crate) struct Encoder {
    role: Role,
    /// How many bytes are gathered for a write.
    capacity: usize,
    messages: Batch,
    /// The index of the first message that is not encoded completely.
    next: usize,
    /// The encoded part of that message, if its frame has begun.
    begun: Option<Begun>,
    gathered: Vec<u8>,
    /// How many bytes of `gathered` the stream has accepted.
    accepted: usize,
    /// The unsent payloads that are written between pieces of `gathered`.
    large: VecDeque<Large>,
    /// The payloads of the pings that have no reply yet.
    pongs: VecDeque<Bytes>,
    /// Whether this side has to send a ping.
    is_ping_due: bool,
    close: Close,
}

#[derive(Clone, Copy, Debug)]
struct Begun {
    mask: Option<Mask>,
    /// How many bytes of the payload are encoded.
    len: usize,
}

/// A payload, or a part of one. It is never empty.
#[derive(Debug)]
struct Large {
    /// The length of `gathered` that is written before it.
    at: usize,
    rest: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Close {
    None,
    /// After all messages.
    Last(CloseCode),
    /// After the frame that has begun. The messages behind it are dropped.
    Next(CloseCode),
    Encoded,
}

impl Encoder {
    pub(crate) fn new(role: Role, capacity: usize) -> Self {
        Self {
            role,
            capacity,
            messages: Batch::default(),
            next: 0,
            begun: None,
            gathered: Vec::new(),
            accepted: 0,
            large: VecDeque::new(),
            pongs: VecDeque::new(),
            is_ping_due: false,
            close: Close::None,
        }
    }

    /// Queues all messages of `batch`.
    pub(crate) fn push(&mut self, batch: &mut Batch) {
        self.messages.append(batch);
    }

    /// Queues the reply to a ping. If many wait, the oldest is dropped, as RFC 6455 permits, so pings
    /// cannot fill the memory.
    pub(crate) fn push_pong(&mut self, ping: Bytes) {
        if self.pongs.len() == MAX_PONGS {
            self.pongs.pop_front();
        }
        self.pongs.push_back(ping);
    }

    /// Queues a ping, unless one is queued.
    pub(crate) fn push_ping(&mut self) {
        self.is_ping_due = true;
    }

    /// Queues the close frame behind all messages.
    pub(crate) fn close_last(&mut self, code: CloseCode) {
        if matches!(self.close, Close::None | Close::Last(_)) {
            self.close = Close::Last(code);
        }
    }

    /// Queues the close frame before all messages that have not begun. They are dropped.
    pub(crate) fn close_next(&mut self, code: CloseCode) {
        if self.close != Close::Encoded {
            self.close = Close::Next(code);
        }
    }

    /// Whether messages, or parts of them, have not been accepted by the stream.
    pub(crate) fn has_messages(&self) -> bool {
        !self.messages.is_empty() || self.has_bytes()
    }

    /// Whether the close frame was encoded. Nothing is encoded after it.
    pub(crate) fn is_closed(&self) -> bool {
        self.close == Close::Encoded
    }

    /// Drops everything that is queued.
    pub(crate) fn clear(&mut self) {
        *self = Self { close: Close::Encoded, ..Self::new(self.role, self.capacity) };
    }

    /// Releases the buffer after everything was written, so that an idle conn holds none.
    pub(crate) fn release_buffer(&mut self) {
        if self.gathered.capacity() != 0 {
            buffer_pool::keep_gathered(mem::take(&mut self.gathered));
            self.accepted = 0;
        }
    }

    /// Exchanges the allocation of the queue, which is empty, for that of `batch`.
    pub(crate) fn release_queue(&mut self, batch: &mut Batch) {
        mem::swap(&mut self.messages, batch);
    }

    /// Encodes what to write next, unless earlier bytes are left. Returns whether there are any.
    pub(crate) fn gather(&mut self) -> bool {
        if self.has_bytes() {
            return true;
        }
        self.gathered.clear();
        self.accepted = 0;
        if self.gathered.capacity() == 0 && (!self.messages.is_empty() || self.has_control()) {
            self.gathered = buffer_pool::take_gathered();
        }
        while self.gathered.len() < self.capacity && self.large.len() < MAX_IO_SLICES / 2 {
            if self.begun.is_none() {
                self.encode_control();
            }
            if self.is_closed() || !self.encode_message() {
                break;
            }
        }
        !self.gathered.is_empty()
    }

    fn has_bytes(&self) -> bool {
        self.accepted < self.gathered.len() || !self.large.is_empty()
    }

    fn has_control(&self) -> bool {
        !self.pongs.is_empty()
            || self.is_ping_due
            || matches!(self.close, Close::Last(_) | Close::Next(_))
    }

    /// Encodes the control frames that are due between two messages.
    fn encode_control(&mut self) {
        if self.is_closed() {
            return;
        }
        for payload in mem::take(&mut self.pongs) {
            encode_control(Kind::Pong, &payload, self.role, &mut self.gathered);
        }
        if mem::take(&mut self.is_ping_due) {
            encode_control(Kind::Ping, &[], self.role, &mut self.gathered);
        }
        let code = match self.close {
            Close::Next(code) => code,
            Close::Last(code) if self.next == self.messages.len() => code,
            _ => return,
        };
        let code = u16::from(code).to_be_bytes();
        encode_control(Kind::Close, &code, self.role, &mut self.gathered);
        self.close = Close::Encoded;
        self.messages.clear();
        self.next = 0;
    }

    /// Encodes the next message, or as much of it as fits. Returns whether there was one.
    fn encode_message(&mut self) -> bool {
        let Some(message) = self.messages.get(self.next) else { return false };
        let gathered = &mut self.gathered;
        let begun = self.begun.get_or_insert_with(|| Begun {
            mask: encode_header(Kind::Binary, message.len(), self.role, gathered),
            len: 0,
        });
        if begun.mask.is_none() && MAX_COPIED_MESSAGE < message.len() {
            let parts = message.parts().iter().filter(|part| !part.is_empty());
            let at = gathered.len();
            self.large.extend(parts.map(|part| Large { at, rest: part.clone() }));
        } else {
            let capacity = self.capacity.max(MAX_COPIED_MESSAGE);
            let mut start = 0;
            for slice in message.slices() {
                // What was encoded before, perhaps all of this slice.
                let skipped = begun.len.saturating_sub(start).min(slice.len());
                start += slice.len();
                let rest = &slice[skipped..];
                let fitting = &rest[..rest.len().min(capacity.saturating_sub(gathered.len()))];
                append_masked(fitting, begun.mask, begun.len, gathered);
                begun.len += fitting.len();
                if fitting.len() < rest.len() {
                    return true;
                }
            }
        }
        self.begun = None;
        self.next += 1;
        if self.next == self.messages.len() {
            self.messages.clear();
            self.next = 0;
        }
        true
    }

    /// Returns the bytes to write if they are one piece.
    pub(crate) fn single_piece(&self) -> Option<&[u8]> {
        self.large.is_empty().then(|| &self.gathered[self.accepted..])
    }

    /// Fills `slices` with the pieces to write, none of them empty. Returns their number.
    pub(crate) fn pieces<'a>(&'a self, slices: &mut [IoSlice<'a>; MAX_IO_SLICES]) -> usize {
        let ends = self.large.iter().map(|large| large.at).chain([self.gathered.len()]);
        let before = ends
            .scan(self.accepted, |from, end| Some(&self.gathered[mem::replace(from, end)..end]));
        let large = self.large.iter().map(|large| &*large.rest).chain([&[][..]]);
        let pieces = before.zip(large).flat_map(|(before, large)| [before, large]);
        let mut count = 0;
        for (slot, piece) in slices.iter_mut().zip(pieces.filter(|piece| !piece.is_empty())) {
            *slot = IoSlice::new(piece);
            count += 1;
        }
        count
    }

    /// Notes that the stream has accepted `written` bytes.
    pub(crate) fn advance(&mut self, mut written: usize) {
        while let Some(Large { at, rest }) = self.large.front_mut() {
            let before = written.min(*at - self.accepted);
            self.accepted += before;
            written -= before;
            if written < rest.len() {
                rest.advance(written);
                return;
            }
            written -= rest.len();
            self.large.pop_front();
        }
        self.accepted += written;
    }
}

/// The maximum length of an unmasked message that is copied into the buffer instead of being written
/// in place.
const MAX_COPIED_MESSAGE: usize = 16 << 10;
/// The maximum number of slices in one vectored write.
pub(crate) const MAX_IO_SLICES: usize = 16;
/// How many replies to pings may wait.
const MAX_PONGS: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{Header, apply_mask};

    /// Writes everything in steps of `step` bytes, and returns the frames' kinds and payloads.
    fn written(encoder: &mut Encoder, role: Role, step: usize) -> Vec<(Kind, Vec<u8>)> {
        let mut wire = Vec::new();
        while encoder.gather() {
            let mut slices = [IoSlice::new(&[]); MAX_IO_SLICES];
            let count = encoder.pieces(&mut slices);
            let bytes: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
            let accepted = bytes.len().min(step);
            wire.extend_from_slice(&bytes[..accepted]);
            encoder.advance(accepted);
        }
        let peer = if role == Role::Client { Role::Server } else { Role::Client };
        let (mut frames, mut wire) = (Vec::new(), &wire[..]);
        while let Some(header) = Header::parse(wire, peer).unwrap() {
            let end = header.header_len + header.len;
            let mut payload = wire[header.header_len..end].to_vec();
            if let Some(mask) = header.mask {
                apply_mask(&mut payload, mask, 0);
            }
            frames.push((header.kind, payload));
            wire = &wire[end..];
        }
        assert!(wire.is_empty());
        frames
    }

    #[test]
    fn messages_are_frames_in_order_for_any_write_size() {
        for role in [Role::Client, Role::Server] {
            for step in [1 << 20, 4096, 777] {
                let mut encoder = Encoder::new(role, 1024);
                let messages: Vec<Vec<u8>> = [0, 1, 300, 20_000, 2, 100_000, 5]
                    .iter()
                    .zip(1..)
                    .map(|(len, n)| (0..*len).map(|at| (at % 251) as u8 ^ n).collect())
                    .collect();
                let mut batch = Batch::default();
                for message in &messages {
                    let (one, other) = message.split_at(message.len() / 3);
                    batch.push_parts([one.to_vec().into(), Bytes::new(), other.to_vec().into()]);
                }
                encoder.push(&mut batch);
                encoder.close_last(CloseCode::Normal);
                let frames = written(&mut encoder, role, step);
                let (close, binary) = frames.split_last().unwrap();
                assert_eq!(*close, (Kind::Close, 1000_u16.to_be_bytes().to_vec()));
                assert!(binary.iter().all(|(kind, _)| *kind == Kind::Binary));
                assert!(binary.iter().map(|(_, payload)| payload).eq(&messages), "{role:?} {step}");
                assert!(!encoder.has_messages());
            }
        }
    }

    #[test]
    fn control_frames_never_split_a_message() {
        let mut encoder = Encoder::new(Role::Client, 1024);
        encoder.push(&mut [vec![7; 50_000], vec![8; 9]].into_iter().collect());
        assert!(encoder.gather());
        (0..1000).for_each(|_| encoder.push_pong("earlier".into()));
        encoder.push_pong("latest".into());
        encoder.close_next(CloseCode::Protocol);
        let frames = written(&mut encoder, Role::Client, 1 << 20);
        let kinds: Vec<Kind> = frames.iter().map(|(kind, _)| *kind).collect();
        let expected = [&[Kind::Binary][..], &[Kind::Pong; MAX_PONGS], &[Kind::Close]].concat();
        assert_eq!(kinds, expected, "the second message is dropped");
        assert_eq!(frames[MAX_PONGS].1, b"latest");
        encoder.push_pong("late".into());
        assert!(!encoder.gather(), "nothing follows the close frame");
    }
}
