//! The messages of named protocols. docs/reference/wire.md specifies them, with test vectors.
//!
//! All numbers are big-endian, and bodies are slices of the received message.

pub(crate) mod item;

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_compression::Compression;
use rumormill_primitives::long_buffers;

use crate::metadata::Metadata;

/// The longest name of a protocol, in bytes.
pub const MAX_NAME: usize = 64;

/// A message that expects a [`Status`] as its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) id: u64,
    pub(crate) kind: RequestKind,
    /// How much longer the caller waits. Clocks of nodes may differ, so this is no time of day.
    pub(crate) timeout: Duration,
    pub(crate) metadata: Metadata,
    pub(crate) name: Bytes,
    /// The body of a call, or the id of a stream.
    pub(crate) body: Bytes,
    /// Whether the body of a call is compressed.
    pub(crate) is_compressed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Call = 0,
    Open = 1,
}

/// The first byte of a reply. A body follows `Ok` and `Failed`, and a text with the cause may follow the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Ok = 0,
    Failed = 1,
    UnknownProtocol = 2,
    Busy = 3,
    Denied = 4,
    InvalidRequest = 5,
    Panicked = 6,
    InvalidReply = 7,
    /// Only on a stream of items: the handler has ended with an error that is not of its type.
    Aborted = 8,
    /// Only to a node with the feature `BALANCING`.
    Unavailable = 9,
    /// Only to a node with the feature `COMPRESSION`. The body expands to another status and its body.
    Compressed = 10,
    /// Only on a stream of items from a shard's key: the value that the handler has read is gone.
    Moved = 11,
}

/// A message that expects no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// The caller has stopped waiting for this call.
    Cancel {
        id: u64,
    },
    Data {
        stream: u64,
        data: Data,
    },
    Ack {
        stream: u64,
        ack: Ack,
    },
    /// The sender has given up the stream, after receiving up to this position.
    Reset {
        stream: u64,
        received: u64,
    },
}

/// A piece of a stream. One without bytes and without `is_end` only asks for an [`Ack`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Data {
    pub(crate) offset: u64,
    /// Whether the stream ends behind these bytes. The end takes one position, so that it is acked.
    pub(crate) is_end: bool,
    /// Whether the sender has used all of its window.
    pub(crate) is_blocked: bool,
    /// Whether a later piece will ask for the ack of this one.
    pub(crate) needs_no_ack: bool,
    /// Whether the sender sends no more than an initial window from here on, until later bytes are acked.
    pub(crate) is_idle: bool,
    pub(crate) bytes: Bytes,
}

/// What has arrived of one direction of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ack {
    /// Everything before this position has arrived.
    pub(crate) received: u64,
    /// From `received` to this position, everything was sent and is missing.
    pub(crate) gap_end: u64,
    /// The sender may send up to this position.
    pub(crate) limit: u64,
}

/// The beginning of the names that rumormill keeps for itself. A drain neither refuses nor waits for them.
pub(crate) const RESERVED: &str = "rumormill/";
/// The key in the metadata of a call that gets `Busy` unless a handler is free. Its handler does not see it.
pub(crate) const NO_QUEUE: &str = "rumormill/no-queue";
/// The text after [`Status::Busy`] by which a node says that it is leaving.
pub(crate) const LEAVING: &[u8] = b"it is leaving";
/// The same if replies wait for the link. It is short, since refusals share that link. Without a text, the calls
/// wait for handlers.
pub(crate) const LINK_FULL: &[u8] = b"link full";
/// The protocol by which nodes ask an issuer for tickets. It is the only one that an invited peer can call.
pub const TICKETS_PROTOCOL: &str = "rumormill/tickets/1";
/// The protocol by which members exchange revocations.
pub const REVOCATIONS_PROTOCOL: &str = "rumormill/revocations/1";

impl Request {
    /// Returns the head of a request, to which the body is appended. [`stamp`](Self::stamp) completes it.
    pub(crate) fn head(kind: RequestKind, name: &[u8], body_len: usize) -> Vec<u8> {
        let mut head = long_buffers::take(REQUEST_HEAD + name.len() + body_len);
        head.put_u64(0);
        head.put_u8(kind as u8);
        head.put_u32(0);
        head.put_u8(u8::try_from(name.len()).unwrap_or(u8::MAX));
        head.put_slice(name);
        head
    }

    /// Writes the id and the time that is left, which are known only when the request is queued.
    pub(crate) fn stamp(encoded: &mut [u8], id: u64, timeout: Duration) {
        let millis = u32::try_from(timeout.as_micros().div_ceil(1000)).unwrap_or(u32::MAX);
        encoded[..8].copy_from_slice(&id.to_be_bytes());
        encoded[9..13].copy_from_slice(&millis.to_be_bytes());
    }

    /// Returns an encoded request with metadata, which follow an empty name.
    pub(crate) fn with_metadata(encoded: &[u8], metadata: &Metadata) -> Vec<u8> {
        if metadata.is_empty() {
            return encoded.to_vec();
        }
        let (numbers, name_and_body) = encoded.split_at(REQUEST_HEAD - 1);
        let len = (metadata.encoded().len() as u16).to_be_bytes();
        [numbers, &[0], &len, metadata.encoded(), name_and_body].concat()
    }

    /// Returns the length of what [`with_metadata`](Self::with_metadata) returns.
    pub(crate) fn len_with(encoded: &[u8], metadata: &Metadata) -> usize {
        encoded.len() + if metadata.is_empty() { 0 } else { 3 + metadata.encoded().len() }
    }

    /// Returns an encoded call with metadata and a compressed body; `None` if compression does not pay.
    pub(crate) fn compress(
        encoded: &[u8],
        metadata: &Metadata,
        compression: Compression,
    ) -> Option<Vec<u8>> {
        let name = &encoded[REQUEST_HEAD - 1..];
        let body = &name[1 + usize::from(name[0])..];
        let head = &encoded[..encoded.len() - body.len()];
        compression.compress(&mark_compressed(&Self::with_metadata(head, metadata)), body)
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let id = bytes.try_get_u64().ok()?;
        let kind = match bytes.try_get_u8().ok()? {
            0 => RequestKind::Call,
            1 => RequestKind::Open,
            _ => return None,
        };
        let timeout = Duration::from_millis(bytes.try_get_u32().ok()?.into());
        let is_compressed = kind == RequestKind::Call && bytes.starts_with(COMPRESSED_MARK);
        if is_compressed {
            bytes.advance(COMPRESSED_MARK.len());
        }
        let name = take_name(&mut bytes)?;
        let metadata = Metadata::new();
        let request = Self { id, kind, timeout, metadata, name, body: bytes, is_compressed };
        if request.name.is_empty() {
            return Some(request.unwrap_metadata().unwrap_or(request));
        }
        Some(request)
    }

    /// Decodes the body as metadata, a name and a body.
    fn unwrap_metadata(&self) -> Option<Self> {
        let mut body = self.body.clone();
        let len = usize::from(body.try_get_u16().ok()?);
        let metadata = Metadata::decode(body.get(..len)?)?;
        body.advance(len);
        let name = take_name(&mut body).filter(|name| !name.is_empty())?;
        Some(Self { metadata, name, body, ..*self })
    }
}

impl Status {
    /// Returns a reply without a body.
    pub(crate) fn encode(self) -> Bytes {
        Bytes::from_static(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10][self as usize..=self as usize])
    }

    pub(crate) fn with_body(self, body: &[u8]) -> Bytes {
        let mut reply = self.head(body.len());
        reply.extend_from_slice(body);
        long_buffers::keep_after_use(reply.into())
    }

    /// Returns the head of a reply, to which the body is appended.
    pub(crate) fn head(self, body_len: usize) -> Vec<u8> {
        let mut head = long_buffers::take(1 + body_len);
        head.push(self as u8);
        head
    }

    /// Splits a reply into its status and its body.
    pub(crate) fn decode(mut reply: Bytes) -> Option<(Self, Bytes)> {
        let status = Self::of_reply(&reply)?;
        reply.advance(1);
        Some((status, reply))
    }

    pub(crate) fn of_reply(reply: &[u8]) -> Option<Self> {
        STATUSES.get(usize::from(*reply.first()?)).copied()
    }
}

impl Message {
    pub(crate) fn encode(&self) -> Bytes {
        let mut into = BytesMut::with_capacity(DATA_HEAD + 16);
        let (kind, numbers) = match *self {
            Self::Cancel { id } => (CANCEL, &[id][..]),
            Self::Ack { stream, ack } => (ACK, &[stream, ack.received, ack.gap_end, ack.limit][..]),
            Self::Reset { stream, received } => (RESET, &[stream, received][..]),
            Self::Data { stream, ref data } => {
                into.put_slice(&data.head(stream));
                into.put_slice(&data.bytes);
                return into.freeze();
            }
        };
        into.put_u8(kind);
        numbers.iter().for_each(|number| into.put_u64(*number));
        into.freeze()
    }

    /// Ignores unknown flags and bytes behind the known fields, which later versions may add.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let kind = bytes.try_get_u8().ok()?;
        let mut number = || bytes.try_get_u64().ok();
        let stream = number()?;
        Some(match kind {
            CANCEL => Self::Cancel { id: stream },
            ACK => {
                let ack = Ack { received: number()?, gap_end: number()?, limit: number()? };
                Self::Ack { stream, ack }
            }
            RESET => Self::Reset { stream, received: number()? },
            DATA => {
                let offset = number()?;
                let flags = bytes.try_get_u8().ok()?;
                let is_end = flags & END != 0;
                let is_blocked = flags & BLOCKED != 0;
                let needs_no_ack = flags & NO_ACK != 0;
                let is_idle = flags & IDLE != 0;
                Self::Data {
                    stream,
                    data: Data { offset, is_end, is_blocked, needs_no_ack, is_idle, bytes },
                }
            }
            _ => return None,
        })
    }
}

impl Data {
    /// Returns a piece without bytes.
    pub(crate) fn empty(offset: u64) -> Self {
        Self {
            offset,
            is_end: false,
            is_blocked: false,
            needs_no_ack: false,
            is_idle: false,
            bytes: Bytes::new(),
        }
    }

    /// Returns what is sent before the bytes.
    pub(crate) fn head(&self, stream: u64) -> [u8; DATA_HEAD] {
        let mut head = [DATA; DATA_HEAD];
        head[1..9].copy_from_slice(&stream.to_be_bytes());
        head[9..17].copy_from_slice(&self.offset.to_be_bytes());
        head[17] = (u8::from(self.is_end) * END)
            | (u8::from(self.is_blocked) * BLOCKED)
            | (u8::from(self.needs_no_ack) * NO_ACK)
            | (u8::from(self.is_idle) * IDLE);
        head
    }
}

/// Decodes `bytes` as the frame of an item, and encodes it again.
pub fn recode_item(bytes: &[u8]) -> Option<Vec<u8>> {
    let (status, body) = item::take(&mut bytes.into()).ok()??;
    Some(item::seal([&item::head(status), &body[..]].concat()))
}

/// Decodes `bytes` as a request, a reply and a message, and encodes each that is valid again.
pub fn recode(bytes: &Bytes) -> [Option<Bytes>; 3] {
    let request = Request::decode(bytes.clone()).map(|request| {
        let mut encoded = Request::head(request.kind, &request.name, request.body.len());
        encoded.extend_from_slice(&request.body);
        Request::stamp(&mut encoded, request.id, request.timeout);
        let encoded = Request::with_metadata(&encoded, &request.metadata);
        if request.is_compressed { mark_compressed(&encoded) } else { encoded }.into()
    });
    let reply = Status::decode(bytes.clone()).map(|(status, body)| status.with_body(&body));
    [request, reply, Message::decode(bytes.clone()).map(|message| message.encode())]
}

fn mark_compressed(encoded: &[u8]) -> Vec<u8> {
    let (numbers, rest) = encoded.split_at(REQUEST_HEAD - 1);
    [numbers, COMPRESSED_MARK, rest].concat()
}

fn take_name(bytes: &mut Bytes) -> Option<Bytes> {
    let len = usize::from(bytes.try_get_u8().ok()?);
    (len <= MAX_NAME.min(bytes.len())).then(|| bytes.split_to(len))
}

/// The length of a [`Message::Data`] without its bytes.
pub(crate) const DATA_HEAD: usize = 18;
const REQUEST_HEAD: usize = 14;
/// It is before the name of a compressed request, and reads as an empty name and an impossible length of metadata.
const COMPRESSED_MARK: &[u8] = &[0, 0xff, 0xff];

const CANCEL: u8 = 0;
const DATA: u8 = 1;
const ACK: u8 = 2;
const RESET: u8 = 3;

const END: u8 = 1;
const BLOCKED: u8 = 2;
const NO_ACK: u8 = 4;
const IDLE: u8 = 8;

const STATUSES: [Status; 12] = [
    Status::Ok,
    Status::Failed,
    Status::UnknownProtocol,
    Status::Busy,
    Status::Denied,
    Status::InvalidRequest,
    Status::Panicked,
    Status::InvalidReply,
    Status::Aborted,
    Status::Unavailable,
    Status::Compressed,
    Status::Moved,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_a_vector_of_each_message() {
        let request = |kind, body: &[u8]| {
            let mut encoded = [&Request::head(kind, b"kv/1", 0), body].concat();
            Request::stamp(&mut encoded, 7, Duration::from_secs(2));
            Bytes::from(encoded)
        };
        let data = Data { is_end: true, bytes: "hi".into(), ..Data::empty(256) };
        let piece = Data { is_blocked: true, needs_no_ack: true, is_end: false, ..data.clone() };
        let ack = Ack { received: 256, gap_end: 258, limit: 1 << 18 };
        let mut metadata = Metadata::new();
        metadata.insert("k", "v").unwrap();
        let compressed = b"\0\0\0\x1b\x2fab\x02\0\x01\x50cdefg";
        let compressed_reply = b"\0\0\0\x1c\x3f\0ab\x02\0\x01\x50cdefg";
        let vectors = [
            (0, mark_compressed(&request(RequestKind::Call, compressed)).into()),
            (1, Status::Compressed.with_body(compressed_reply)),
            (0, Request::with_metadata(&request(RequestKind::Call, b"hi"), &metadata).into()),
            (1, Status::InvalidRequest.with_body(b"why")),
            (1, Status::Unavailable.with_body(b"why")),
            (1, Status::Busy.with_body(LEAVING)),
            (0, request(RequestKind::Call, b"hi")),
            (0, request(RequestKind::Open, &9_u64.to_be_bytes())),
            (1, Status::Ok.with_body(b"hi")),
            (2, Message::Cancel { id: 7 }.encode()),
            (2, Message::Data { stream: 9, data }.encode()),
            (2, Message::Data { stream: 9, data: piece }.encode()),
            (2, Message::Ack { stream: 8, ack }.encode()),
            (2, Message::Reset { stream: 8, received: 256 }.encode()),
        ];
        let page = include_str!("../../../docs/reference/wire.md").replace(' ', "");
        for (decoder, vector) in vectors {
            let hex: String = vector.iter().map(|byte| format!("{byte:02x}")).collect();
            assert!(page.contains(&hex), "{hex}");
            assert_eq!(recode(&vector)[decoder].as_ref(), Some(&vector));
        }
    }

    #[test]
    fn the_page_has_vectors_of_items() {
        let page = include_str!("../../../docs/reference/wire.md");
        for (status, body) in [(Status::Ok, "hi"), (Status::Aborted, "why")] {
            let frame = item::seal([&item::head(status), body.as_bytes()].concat());
            let hex: String = frame.iter().map(|byte| format!("{byte:02x}")).collect();
            assert!(page.contains(&hex), "{hex}");
            assert_eq!(recode_item(&frame[..frame.len() - 1]), None);
            assert_eq!(recode_item(&frame), Some(frame));
        }
        let too_long = &mut BytesMut::from(&[1, 0, 0, 1, 0][..]);
        assert_eq!(item::take(too_long), Err(item::Malformed));
    }

    #[test]
    fn a_request_with_malformed_metadata_is_for_no_protocol() {
        let bodies: [&[u8]; 5] = [
            b"",
            b"\0\x09\x01k",
            b"\0\x04\x01 \0\0\x01a",
            b"\0\x05\x01k\0\x01\xff\x01a",
            b"\0\0\0",
        ];
        for body in bodies {
            let encoded = [&Request::head(RequestKind::Call, b"", 0), body].concat();
            let request = Request::decode(encoded.into()).unwrap();
            assert!(request.name.is_empty() && request.metadata.is_empty(), "{request:?}");
        }
    }

    #[test]
    fn a_name_longer_than_its_request_is_refused() {
        let head = Request::head(RequestKind::Call, b"name", 0);
        assert!(Request::decode(head.clone().into()).is_some());
        for len in 0..head.len() {
            assert_eq!(Request::decode(Bytes::copy_from_slice(&head[..len])), None);
        }
    }
}
