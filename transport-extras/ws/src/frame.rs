//! The frames of WebSocket (RFC 6455, section 5): headers and masks.

use std::io::Cursor;

use rumormill_transport_api::Error;
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{CloseCode, Control, Data, OpCode},
};

/// The end of a conn that this side is. A client masks all that it sends, and a server nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Server,
}

/// A received frame header that is valid for the peer's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    /// Whether the frame is the last one of its message.
    pub(crate) is_final: bool,
    pub(crate) mask: Option<Mask>,
    /// The length of this header in bytes.
    pub(crate) header_len: usize,
    /// The length of the payload in bytes.
    pub(crate) len: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Binary,
    Close,
    Continuation,
    Ping,
    Pong,
}

/// The four bytes with which a payload is masked, in the order in which they apply.
pub(crate) type Mask = [u8; 4];

/// Why the peer's frames cannot be used: the close code for the peer, and the error for the caller.
#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) code: CloseCode,
    pub(crate) error: Error,
}

impl Violation {
    pub(crate) fn protocol(rule: &'static str) -> Self {
        Self { code: CloseCode::Protocol, error: Error::protocol(rule) }
    }

    pub(crate) fn too_large(len: usize, max: usize) -> Self {
        Self { code: CloseCode::Size, error: Error::TooLarge { len, max } }
    }
}

impl Header {
    /// Parses the header of the next frame. Returns `None` if it has not arrived completely.
    pub(crate) fn parse(bytes: &[u8], role: Role) -> Result<Option<Self>, Violation> {
        let mut cursor = Cursor::new(bytes);
        let parsed = FrameHeader::parse(&mut cursor);
        let parsed = parsed.map_err(|_| Violation::protocol("a frame has a known opcode"))?;
        let Some((header, len)) = parsed else { return Ok(None) };
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err(Violation::protocol("reserved bits are 0, since there are no extensions"));
        }
        if header.mask.is_some() != (role == Role::Server) {
            return Err(Violation::protocol("a client masks its frames, and a server does not"));
        }
        let kind = kind(header.opcode)?;
        let is_control = matches!(kind, Kind::Close | Kind::Ping | Kind::Pong);
        if is_control && (!header.is_final || MAX_CONTROL_PAYLOAD < len) {
            return Err(Violation::protocol("a control frame is whole and has at most 125 bytes"));
        }
        Ok(Some(Self {
            kind,
            is_final: header.is_final,
            mask: header.mask,
            header_len: usize::try_from(cursor.position()).unwrap_or(usize::MAX),
            len: usize::try_from(len).unwrap_or(usize::MAX),
        }))
    }
}

fn kind(opcode: OpCode) -> Result<Kind, Violation> {
    match opcode {
        OpCode::Data(Data::Binary) => Ok(Kind::Binary),
        OpCode::Data(Data::Continue) => Ok(Kind::Continuation),
        OpCode::Data(Data::Text) => {
            let error = Error::protocol("messages are binary frames, not text");
            Err(Violation { code: CloseCode::Unsupported, error })
        }
        OpCode::Control(Control::Close) => Ok(Kind::Close),
        OpCode::Control(Control::Ping) => Ok(Kind::Ping),
        OpCode::Control(Control::Pong) => Ok(Kind::Pong),
        OpCode::Data(Data::Reserved(_)) | OpCode::Control(Control::Reserved(_)) => {
            Err(Violation::protocol("a frame has a known opcode"))
        }
    }
}

/// Appends the header of a whole message or a control frame. Returns the mask for its payload.
pub(crate) fn encode_header(
    kind: Kind,
    len: usize,
    role: Role,
    into: &mut Vec<u8>,
) -> Option<Mask> {
    let opcode = match kind {
        Kind::Binary => OpCode::Data(Data::Binary),
        Kind::Close => OpCode::Control(Control::Close),
        Kind::Continuation => OpCode::Data(Data::Continue),
        Kind::Ping => OpCode::Control(Control::Ping),
        Kind::Pong => OpCode::Control(Control::Pong),
    };
    // Random masks keep a program that chooses the payloads from choosing the bytes on the wire.
    let mask = (role == Role::Client).then(rand::random);
    let header = FrameHeader { opcode, mask, ..FrameHeader::default() };
    header.format(len as u64, into).expect("invariant: a vector takes all that is written");
    mask
}

/// Appends a control frame.
pub(crate) fn encode_control(kind: Kind, payload: &[u8], role: Role, into: &mut Vec<u8>) {
    let mask = encode_header(kind, payload.len(), role, into);
    append_masked(payload, mask, 0, into);
}

/// Appends a part of a payload, masked if there is a mask. `at` is its position in the payload.
pub(crate) fn append_masked(part: &[u8], mask: Option<Mask>, at: usize, into: &mut Vec<u8>) {
    let start = into.len();
    into.extend_from_slice(part);
    if let Some(mask) = mask {
        apply_mask(&mut into[start..], mask, at);
    }
}

/// Masks bytes, or removes their mask. `at` is the position of the first of them in the payload.
pub(crate) fn apply_mask(bytes: &mut [u8], mask: Mask, at: usize) {
    let mask: Mask = std::array::from_fn(|index| mask[(at + index) % mask.len()]);
    let [a, b, c, d] = mask;
    let word_mask = u64::from_ne_bytes([a, b, c, d, a, b, c, d]);
    let (words, rest) = bytes.as_chunks_mut();
    for word in words {
        *word = (u64::from_ne_bytes(*word) ^ word_mask).to_ne_bytes();
    }
    for (byte, mask) in rest.iter_mut().zip(mask.iter().cycle()) {
        *byte ^= mask;
    }
}

/// The maximum length of a frame header: two bytes, the length in eight, and the mask.
pub(crate) const MAX_HEADER: usize = 14;
/// The maximum length of the payload of a control frame.
const MAX_CONTROL_PAYLOAD: u64 = 125;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masking_in_parts_equals_masking_at_once() {
        let payload: Vec<u8> = (0..100).collect();
        let mask = Some([1, 20, 130, 255]);
        let mut whole = Vec::new();
        append_masked(&payload, mask, 0, &mut whole);
        assert!(
            whole
                .iter()
                .zip(&payload)
                .zip([1, 20, 130, 255].iter().cycle())
                .all(|((masked, plain), mask)| masked ^ mask == *plain)
        );
        for split in 0..=payload.len() {
            let (one, other) = payload.split_at(split);
            let mut parts = Vec::new();
            append_masked(one, mask, 0, &mut parts);
            append_masked(other, mask, split, &mut parts);
            assert_eq!(parts, whole, "{split}");
        }
    }

    #[test]
    fn headers_are_parsed_as_they_are_encoded() {
        for role in [Role::Client, Role::Server] {
            for len in [0, 125, 126, 65_535, 65_536, 10 << 20] {
                let mut bytes = Vec::new();
                let mask = encode_header(Kind::Binary, len, role, &mut bytes);
                let peer = if role == Role::Client { Role::Server } else { Role::Client };
                let header = Header::parse(&bytes, peer).unwrap().unwrap();
                let header_len = bytes.len();
                assert_eq!(
                    header,
                    Header { kind: Kind::Binary, is_final: true, mask, header_len, len }
                );
                assert!(header_len <= MAX_HEADER);
                for partial in 0..header_len {
                    assert_eq!(Header::parse(&bytes[..partial], peer).unwrap(), None);
                }
            }
        }
    }

    #[test]
    fn invalid_headers_have_the_close_code_of_their_rule() {
        for (bytes, code) in [
            ([0x81, 0x80, 0, 0, 0, 0], CloseCode::Unsupported),
            ([0xc2, 0x80, 0, 0, 0, 0], CloseCode::Protocol),
            ([0x83, 0x80, 0, 0, 0, 0], CloseCode::Protocol),
            ([0x82, 0x00, 0, 0, 0, 0], CloseCode::Protocol),
            ([0x09, 0x80, 0, 0, 0, 0], CloseCode::Protocol),
        ] {
            let violation = Header::parse(&bytes, Role::Server).unwrap_err();
            assert_eq!(violation.code, code, "{bytes:x?}");
        }
        let long_ping = [0x89, 0xfe, 0, 126, 0, 0, 0, 0];
        assert_eq!(Header::parse(&long_ping, Role::Server).unwrap_err().code, CloseCode::Protocol);
    }
}
