//! A piece of a long message, as a frame has it.

use std::ops::Range;

use bytes::{Buf, Bytes};

use super::{
    Class, Lane, Malformed, PAYLOAD_HEAD, Payload, PayloadHead, encoded_payloads::EncodedPayloads,
};

/// A part of a long message. It is the first payload of its frame.
///
/// All pieces of a message together are its payload as a frame would have it, with the head.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Piece {
    /// The class of the message.
    pub class: Class,
    /// The id of the message. Later messages of a lane have higher ones.
    pub id: u64,
    /// The length of all pieces of the message in bytes, as the sender claims it.
    pub total: usize,
    /// The position of this piece among them.
    pub offset: usize,
    /// The bytes at that position.
    pub bytes: Bytes,
}

/// A piece to send, which refers to its message.
#[derive(Debug)]
pub(crate) struct PieceOf {
    pub(crate) message: Payload,
    pub(crate) id: u64,
    pub(crate) range: Range<usize>,
}

/// The length of a piece beyond its bytes.
pub(crate) const PIECE_HEAD: usize = PAYLOAD_HEAD + 8;
/// The length up to which a message is short: it may pass longer ones.
pub const MAX_SHORT_MESSAGE: usize = 64 << 10;

impl Piece {
    /// Removes the piece from the beginning of the payloads of a frame in `lane`; `None` if they
    /// begin with something else.
    ///
    /// # Errors
    /// [`Malformed`].
    #[inline]
    pub fn split_from(payloads: &mut Bytes, lane: Lane) -> Result<Option<Self>, Malformed> {
        match payloads.first() {
            Some(first) if first >> 4 == PIECE => Self::read(payloads, lane).map(Some),
            _ => Ok(None),
        }
    }

    fn read(rest: &mut Bytes, lane: Lane) -> Result<Self, Malformed> {
        let class = rest.try_get_u8()? & 0xf;
        let class = lane.classes().iter().find(|known| **known as u8 == class);
        let class = *class.ok_or(Malformed::Unknown)?;
        let id = rest.try_get_u64()?;
        let len = rest.try_get_u32()? as usize;
        if rest.len() < len {
            return Err(Malformed::Short);
        }
        let mut bytes = rest.split_to(len);
        let total = bytes.try_get_u32()? as usize;
        let offset = bytes.try_get_u32()? as usize;
        if bytes.is_empty() || bytes.len() > total.saturating_sub(offset) {
            return Err(Malformed::Unknown);
        }
        Ok(Self { class, id, total, offset, bytes })
    }
}

impl PieceOf {
    /// Returns the length of all pieces of a message.
    pub(crate) fn total(message: &Payload) -> usize {
        head_of(message).1 + message.bytes.len()
    }

    /// Adds the piece to the payloads of a frame, which has none yet.
    pub(crate) fn put(&self, into: &mut EncodedPayloads) {
        let Self { message, id, range: Range { start, end } } = self;
        let (inner, inner_len) = head_of(message);
        let number = |number: usize| (number as u32).to_be_bytes();
        into.push_encoded(&[
            &[PIECE << 4 | message.class as u8],
            &id.to_be_bytes(),
            &number(8 + end - start),
            &number(Self::total(message)),
            &number(*start),
            &inner[inner_len.min(*start)..inner_len.min(*end)],
            &message.bytes[start.saturating_sub(inner_len)..end.saturating_sub(inner_len)],
        ]);
    }
}

fn head_of(message: &Payload) -> ([u8; PAYLOAD_HEAD], usize) {
    PayloadHead { class: message.class, kind: message.kind, len: message.bytes.len() }.encode()
}

const PIECE: u8 = 6;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{Kind, Payloads};

    fn encode(message: &Payload, range: Range<usize>) -> Bytes {
        let mut payloads = EncodedPayloads::default();
        PieceOf { message: message.clone(), id: 9, range }.put(&mut payloads);
        payloads.into_frame(&[]).freeze()
    }

    #[test]
    fn the_pieces_of_a_message_are_its_payload_wherever_it_is_cut() {
        let message = Payload { class: Class::Bulk, kind: Kind::Request(7), bytes: "rumor".into() };
        let total = PieceOf::total(&message);
        for cut in 1..total {
            let pieces = [0..cut, cut..total].map(|range| {
                let piece = Piece::split_from(&mut encode(&message, range.clone()), Lane::Bulk);
                let piece = piece.unwrap().expect("a piece");
                assert_eq!((piece.id, piece.total, piece.offset), (9, total, range.start));
                piece.bytes
            });
            let whole: Vec<_> = Payloads::of(pieces.concat().into(), 0, Lane::Bulk).collect();
            assert_eq!(whole, [Ok(message.clone())]);
        }
    }

    #[test]
    fn a_piece_that_is_cut_in_another_lane_or_beyond_its_total_is_malformed() {
        let piece = encode(&Payload::message(Class::Bulk, "rumor"), 6..10);
        let read = |bytes: &[u8], lane| Piece::split_from(&mut Bytes::copy_from_slice(bytes), lane);
        (1..piece.len()).for_each(|len| assert!(read(&piece[..len], Lane::Bulk).is_err(), "{len}"));
        assert_eq!(read(&piece, Lane::Heavy), Err(Malformed::Unknown));
        let mut beyond = piece.to_vec();
        beyond[PIECE_HEAD - 1] += 1;
        assert_eq!(read(&beyond, Lane::Bulk), Err(Malformed::Unknown));
    }

    #[test]
    fn the_documented_vector_is_current() {
        let piece = encode(&Payload::message(Class::Bulk, "rumor"), 0..7);
        let hex: Vec<_> = piece.iter().map(|byte| format!("{byte:02x}")).collect();
        let row = format!("piece: {}", hex.concat());
        assert!(include_str!("../../../docs/reference/wire.md").contains(&row), "{row}");
    }
}
