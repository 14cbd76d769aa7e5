//! The wire format of frames.
//!
//! docs/reference/wire.md specifies it, with test vectors. All numbers are big-endian. No memory is allocated
//! for a length that was not received yet, and payloads are slices of the received frame.

pub mod encoded_payloads;
pub mod fragment;
pub(crate) mod message_batch;
pub(crate) mod padding;
pub(crate) mod partial_frames;
pub mod piece;

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::NodeId;

/// The first byte of everything that an endpoint sends.
pub const VERSION: u8 = 1;

/// A frame for one node in one of its sessions, as it was received. Nothing is verified yet.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The lane, which has its own counters.
    pub lane: Lane,
    /// The recipient: a hash of cluster, node and session.
    pub tag: Tag,
    /// The node that claims to have sent it.
    pub from: NodeId,
    /// The number of the frame in its lane.
    pub counter: u64,
    /// The signature, if it has one.
    pub signature: Option<[u8; SIGNATURE_LEN]>,
    whole: Bytes,
}

/// A sequence of frames with its own counters. Messages of a lane keep their order, and never wait
/// for those of another lane.
// Complete: the wire format fixes its variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Small messages that must not wait: [`Class::Control`] and [`Class::Gossip`].
    Urgent,
    /// All other messages.
    Bulk,
    /// Urgent messages that do not fit a packet, where packets carry the others.
    Heavy,
}

/// The class of a message, which decides its lane and its inbox.
// Complete: the wire format fixes its variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Class {
    /// Probes: small, urgent, and useless when they are late.
    Control,
    /// Messages that a gossip protocol spreads.
    Gossip,
    /// State exchange, and the messages of applications.
    Bulk,
}

/// The kind of a payload.
// Complete: the wire format fixes its variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A message.
    Message,
    /// A request. Its id comes back with the reply.
    Request(u64),
    /// The reply to the request with this id.
    Reply(u64),
    /// Not a message: the nonce that the peer has drawn for this conn. It proves that the signer of
    /// the frame is present now.
    Confirm,
    /// Not a message: an [`Ack`](crate::ack::Ack) of the frames of this conn that have arrived.
    Echo,
    /// Not a message: the receiver has to ack it at once.
    Probe,
}

/// A payload of a frame.
// Complete: the wire format fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payload {
    /// The class of the message.
    pub class: Class,
    /// The kind of the payload.
    pub kind: Kind,
    /// The contents.
    pub bytes: Bytes,
}

impl Payload {
    /// Creates a payload with a message.
    pub fn message(class: Class, bytes: impl Into<Bytes>) -> Self {
        Self { class, kind: Kind::Message, bytes: bytes.into() }
    }

    /// Whether the payload is a message, and not for the endpoint itself.
    pub(crate) fn is_message(&self) -> bool {
        self.kind.is_message()
    }
}

impl Kind {
    /// Returns the id of a request with these contents; `None` for other kinds.
    pub(crate) fn request_id(self, contents: &[u8]) -> Option<u64> {
        match self {
            Self::Request(id) => Some(id),
            Self::Reply(NAMED_REQUEST | INBOX_CHECK) => {
                contents.first_chunk().copied().map(u64::from_be_bytes)
            }
            _ => None,
        }
    }

    /// Whether such a payload is a message, and not for the endpoint itself.
    pub(crate) fn is_message(self) -> bool {
        matches!(self, Self::Message | Self::Request(_) | Self::Reply(_))
    }
}

/// Eight bytes of a hash of cluster, node and session. It is not a secret.
pub type Tag = [u8; 8];

/// Why a frame cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// The frame has more than [`MAX_PAYLOADS`] payloads.
    #[error("a frame has too many payloads")]
    Crowded,
    /// The frame ends too early.
    #[error("a frame is cut short")]
    Short,
    /// A field has an undefined value.
    #[error("a field of a frame has an unknown value")]
    Unknown,
    /// The frame has an unsupported version.
    #[error("a frame is of another version")]
    Version,
}

/// The length of the head of a frame in bytes.
pub const HEAD: usize = 51;
/// The maximum length of the head of a payload in bytes.
pub const PAYLOAD_HEAD: usize = 13;
/// The length of the head of a message, which has no number.
pub(crate) const MESSAGE_HEAD: usize = 5;
/// The length of an [`Ack`](crate::ack::Ack) in bytes.
pub(crate) const ACK_LEN: usize = 17;
/// The length of the acks of all lanes in a frame.
pub(crate) const MAX_ACK_BYTES: usize = Lane::ALL.len() * (PAYLOAD_HEAD + ACK_LEN);
/// The maximum number of payloads in a frame. Empty payloads cost a receiver more than their
/// sender.
pub const MAX_PAYLOADS: usize = 4096;

/// The ids of replies that carry the requests and the messages of named protocols.
pub(crate) const NAMED_REQUEST: u64 = u64::MAX;
pub(crate) const NAMED_MESSAGE: u64 = u64::MAX - 1;
/// The ids of replies that concern the inbox: its owner asks for a pause and ends it, and a caller
/// cancels a request.
pub(crate) const INBOX_PAUSE: u64 = u64::MAX - 2;
pub(crate) const INBOX_RESUME: u64 = u64::MAX - 3;
pub(crate) const INBOX_CANCEL: u64 = u64::MAX - 4;
/// The id of a reply that names a request whose own reply could not be sent.
pub(crate) const REPLY_DROPPED: u64 = u64::MAX - 5;
/// Follows the id of that request if its receiver has no inbox.
pub(crate) const NO_INBOX: u8 = 1;
/// The id of a reply that carries the id of a request: whether its receiver has an inbox. The reply to that is
/// empty, or [`NO_INBOX`].
pub(crate) const INBOX_CHECK: u64 = u64::MAX - 6;

const SEALED: u8 = 0x10;
const PLAIN: u8 = 0x11;

impl Class {
    /// Returns the lane of the class. Messages that are too long for it may use another one.
    pub fn lane(self) -> Lane {
        match self {
            Self::Control | Self::Gossip => Lane::Urgent,
            Self::Bulk => Lane::Bulk,
        }
    }

    /// Returns the number of messages in each class for a single one of this class.
    pub(crate) fn one_message(self) -> [u32; 3] {
        std::array::from_fn(|class| u32::from(class == self as usize))
    }
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Bulk, Self::Heavy];

    /// Returns the classes of the lane, the most urgent first.
    pub fn classes(self) -> &'static [Class] {
        match self {
            Self::Urgent | Self::Heavy => &[Class::Control, Class::Gossip],
            Self::Bulk => &[Class::Bulk],
        }
    }

    pub(crate) fn byte(self) -> u8 {
        match self {
            Self::Urgent => 0,
            Self::Bulk => 1,
            Self::Heavy => 2,
        }
    }

    pub(crate) fn of(byte: u8) -> Result<Self, Malformed> {
        match byte {
            0 => Ok(Self::Urgent),
            1 => Ok(Self::Bulk),
            2 => Ok(Self::Heavy),
            _ => Err(Malformed::Unknown),
        }
    }
}

/// The head of a frame.
// Complete: the wire format fixes its fields.
pub struct Head {
    /// See [`Frame::lane`].
    pub lane: Lane,
    /// See [`Frame::tag`].
    pub tag: Tag,
    /// See [`Frame::from`].
    pub from: NodeId,
    /// See [`Frame::counter`].
    pub counter: u64,
    /// Whether the frame ends with a signature.
    pub is_signed: bool,
}

impl Head {
    /// Appends the head to `into`.
    pub fn put(&self, into: &mut BytesMut) {
        into.put_slice(&self.encode());
    }

    pub(crate) fn encode(&self) -> [u8; HEAD] {
        let mut head = [VERSION; HEAD];
        head[1] = if self.is_signed { SEALED } else { PLAIN };
        head[2] = self.lane.byte();
        head[3..11].copy_from_slice(&self.tag);
        head[11..43].copy_from_slice(&self.from.0);
        head[43..].copy_from_slice(&self.counter.to_be_bytes());
        head
    }
}

/// Whether an encoded frame is neither signed nor encrypted.
pub(crate) fn is_plain(frame: &[u8]) -> bool {
    frame.get(1) == Some(&PLAIN)
}

/// Appends the head of a payload of `len` bytes to `into`.
///
/// # Panics
/// If the payload is longer than 4 GiB − 1. The limits are far below that.
pub fn put_payload_head(class: Class, kind: Kind, len: usize, into: &mut BytesMut) {
    let (head, head_len) = PayloadHead { class, kind, len }.encode();
    into.put_slice(&head[..head_len]);
}

impl Frame {
    /// Reads the head and the signature of a frame, but not its payloads.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(whole: Bytes) -> Result<Self, Malformed> {
        let mut rest = &whole[..];
        if rest.try_get_u8()? != VERSION {
            return Err(Malformed::Version);
        }
        let is_signed = match rest.try_get_u8()? {
            SEALED => true,
            PLAIN => false,
            _ => return Err(Malformed::Unknown),
        };
        let lane = Lane::of(rest.try_get_u8()?)?;
        let tag = array(&mut rest)?;
        let from = NodeId(array(&mut rest)?);
        let counter = rest.try_get_u64()?;
        let signature = if is_signed {
            Some(*rest.last_chunk::<SIGNATURE_LEN>().ok_or(Malformed::Short)?)
        } else {
            None
        };
        Ok(Self { lane, tag, from, counter, signature, whole })
    }

    /// Returns the part of the frame that is signed: everything before the signature.
    pub fn signed(&self) -> &[u8] {
        let signature = self.signature.map_or(0, |signature| signature.len());
        self.whole.get(..self.whole.len() - signature).unwrap_or_default()
    }

    /// Returns the whole frame.
    pub fn whole(&self) -> &Bytes {
        &self.whole
    }

    /// Returns an iterator over the payloads, in order.
    ///
    /// It ends after the first error. A frame without payloads is an error.
    pub fn payloads(&self) -> Payloads {
        Payloads::of(self.body(), 0, self.lane)
    }

    /// Returns the encoded payloads.
    pub(crate) fn body(&self) -> Bytes {
        let end = self.signed().len();
        self.whole.slice(HEAD.min(end)..end)
    }
}

/// An iterator over the payloads of a [`Frame`].
#[derive(Debug)]
pub struct Payloads {
    /// The frame up to the end of its last payload.
    body: Bytes,
    /// The position of the next payload.
    at: usize,
    lane: Lane,
    /// The number of payloads read so far.
    split: usize,
}

impl Iterator for Payloads {
    type Item = Result<Payload, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest().is_empty() && self.split > 0 {
            return None;
        }
        self.split += 1;
        let payload =
            if self.split <= MAX_PAYLOADS { self.split() } else { Err(Malformed::Crowded) };
        if payload.is_err() {
            self.at = self.body.len();
        }
        Some(payload)
    }
}

impl Payloads {
    /// Returns the payloads of a frame of `lane` from `at` to its end.
    pub fn of(body: Bytes, at: usize, lane: Lane) -> Self {
        Self { body, at, lane, split: 0 }
    }

    fn rest(&self) -> &[u8] {
        self.body.get(self.at..).unwrap_or_default()
    }

    fn split(&mut self) -> Result<Payload, Malformed> {
        let mut rest = self.rest();
        let PayloadHead { class, kind, len } = PayloadHead::read_in(self.lane, &mut rest)?;
        let begin = self.body.len() - rest.len();
        self.at = begin + len;
        Ok(Payload { class, kind, bytes: self.body.slice(begin..self.at) })
    }
}

/// What stands before the contents of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PayloadHead {
    pub(crate) class: Class,
    pub(crate) kind: Kind,
    /// The length of the contents, in bytes.
    pub(crate) len: usize,
}

impl PayloadHead {
    /// Reads the head of a payload, and checks that all contents are there.
    #[inline]
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let (&[first, len @ ..], behind) =
            rest.split_first_chunk::<MESSAGE_HEAD>().ok_or(Malformed::Short)?;
        let class = match first & 0xf {
            0 => Class::Control,
            1 => Class::Gossip,
            2 => Class::Bulk,
            _ => return Err(Malformed::Unknown),
        };
        let (kind, len, behind) = match first >> 4 {
            0 => (Kind::Message, len, behind),
            3 => (Kind::Confirm, len, behind),
            4 => (Kind::Echo, len, behind),
            5 => (Kind::Probe, len, behind),
            numbered @ 1..=2 => {
                let (number, behind) =
                    rest[1..].split_first_chunk::<8>().ok_or(Malformed::Short)?;
                let (len, behind) = behind.split_first_chunk::<4>().ok_or(Malformed::Short)?;
                let number = u64::from_be_bytes(*number);
                let kind = if numbered == 1 { Kind::Request(number) } else { Kind::Reply(number) };
                (kind, *len, behind)
            }
            _ => return Err(Malformed::Unknown),
        };
        let len = u32::from_be_bytes(len) as usize;
        if behind.len() < len {
            return Err(Malformed::Short);
        }
        *rest = behind;
        Ok(Self { class, kind, len })
    }

    /// Whether the head that begins with this byte is that of a [`Kind::Reply`].
    pub(crate) fn is_reply(first: u8) -> bool {
        first >> 4 == 2
    }

    /// Like [`read`](Self::read), for a payload of a frame in `lane`.
    #[inline]
    pub(crate) fn read_in(lane: Lane, rest: &mut &[u8]) -> Result<Self, Malformed> {
        let head = Self::read(rest)?;
        let is_in_lane = (lane == Lane::Bulk) == (head.class == Class::Bulk);
        if is_in_lane { Ok(head) } else { Err(Malformed::Unknown) }
    }

    /// Returns the encoded head of a message.
    #[inline]
    pub(crate) fn of_message(class: Class, len: usize) -> [u8; MESSAGE_HEAD] {
        let (head, _) = Self { class, kind: Kind::Message, len }.encode();
        let mut message = [0; MESSAGE_HEAD];
        message.copy_from_slice(&head[..MESSAGE_HEAD]);
        message
    }

    /// Returns the encoded head, and its length.
    ///
    /// # Panics
    /// If the payload is longer than 4 GiB − 1. The limits are far below that.
    #[inline]
    pub(crate) fn encode(self) -> ([u8; PAYLOAD_HEAD], usize) {
        let class = match self.class {
            Class::Control => 0,
            Class::Gossip => 1,
            Class::Bulk => 2,
        };
        let (kind, number) = match self.kind {
            Kind::Message => (0, None),
            Kind::Request(number) => (1, Some(number)),
            Kind::Reply(number) => (2, Some(number)),
            Kind::Confirm => (3, None),
            Kind::Echo => (4, None),
            Kind::Probe => (5, None),
        };
        let len = u32::try_from(self.len);
        let len = len.expect("invariant: payloads are bounded far below 4 GiB").to_be_bytes();
        let mut head = [kind << 4 | class; PAYLOAD_HEAD];
        if let Some(number) = number {
            head[1..9].copy_from_slice(&number.to_be_bytes());
            head[9..].copy_from_slice(&len);
            (head, PAYLOAD_HEAD)
        } else {
            head[1..MESSAGE_HEAD].copy_from_slice(&len);
            (head, MESSAGE_HEAD)
        }
    }
}

/// Reads `N` bytes.
pub(crate) fn array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let mut array = [0; N];
    rest.try_copy_to_slice(&mut array)?;
    Ok(array)
}

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_vectors_of_reserved_ids_are_current() {
        let request = 7_u64.to_be_bytes();
        for (name, id, contents) in [
            ("inbox pause", INBOX_PAUSE, &[][..]),
            ("inbox resume", INBOX_RESUME, &[]),
            ("inbox cancel", INBOX_CANCEL, &request),
            ("inbox check", INBOX_CHECK, &request),
            ("reply dropped", REPLY_DROPPED, &request),
            ("no inbox", REPLY_DROPPED, &[&request[..], &[NO_INBOX]].concat()),
        ] {
            let head =
                PayloadHead { class: Class::Bulk, kind: Kind::Reply(id), len: contents.len() };
            let (head, len) = head.encode();
            let hex: String =
                head[..len].iter().chain(contents).map(|it| format!("{it:02x}")).collect();
            let row = format!("{name}: {hex}\n");
            assert!(include_str!("../../../docs/reference/wire.md").contains(&row), "{row}");
        }
    }
}
