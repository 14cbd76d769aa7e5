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
    /// Only in a datagram, which may pass others: the id of the message before this one, or 0 if that is acked.
    pub previous: Option<u64>,
    /// The bytes at that position.
    pub bytes: Bytes,
}

/// A piece to send, which refers to its message.
#[derive(Debug)]
pub(crate) struct PieceOf {
    pub(crate) message: Payload,
    pub(crate) id: u64,
    pub(crate) range: Range<usize>,
    pub(crate) previous: Option<u64>,
}

/// The length of a piece beyond its bytes.
pub(crate) const PIECE_HEAD: usize = PAYLOAD_HEAD + 8;
/// The same for a piece in a datagram.
pub(crate) const DATAGRAM_PIECE_HEAD: usize = PIECE_HEAD + 8;
/// The length up to which a message is short: it may pass longer ones.
pub const MAX_SHORT_MESSAGE: usize = 64 << 10;

/// What the ack of a piece says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentPiece {
    /// Identifies the conn that has sent it.
    pub(crate) conn: u64,
    pub(crate) id: u64,
    pub(crate) end: usize,
    pub(crate) is_datagram: bool,
}

impl Piece {
    /// Removes the piece from the beginning of the payloads of a frame in `lane`; `None` if they
    /// begin with something else.
    ///
    /// # Errors
    /// [`Malformed`].
    #[inline]
    pub fn split_from(payloads: &mut Bytes, lane: Lane) -> Result<Option<Self>, Malformed> {
        match payloads.first() {
            Some(first) if matches!(first >> 4, PIECE | DATAGRAM_PIECE) => {
                Self::read(payloads, lane).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn read(rest: &mut Bytes, lane: Lane) -> Result<Self, Malformed> {
        let first = rest.try_get_u8()?;
        let class = lane.classes().iter().find(|known| **known as u8 == first & 0xf);
        let class = *class.ok_or(Malformed::Unknown)?;
        let id = rest.try_get_u64()?;
        let len = rest.try_get_u32()? as usize;
        if rest.len() < len {
            return Err(Malformed::Short);
        }
        let mut bytes = rest.split_to(len);
        let total = bytes.try_get_u32()? as usize;
        let offset = bytes.try_get_u32()? as usize;
        let previous = (first >> 4 == DATAGRAM_PIECE).then(|| bytes.try_get_u64()).transpose()?;
        if bytes.is_empty() || bytes.len() > total.saturating_sub(offset) {
            return Err(Malformed::Unknown);
        }
        Ok(Self { class, id, total, offset, previous, bytes })
    }
}

impl PieceOf {
    /// Returns the length of all pieces of a message.
    pub(crate) fn total(message: &Payload) -> usize {
        head_of(message).1 + message.bytes.len()
    }

    /// Adds the piece to the payloads of a frame, which has none yet.
    pub(crate) fn put(&self, into: &mut EncodedPayloads) {
        let Self { message, id, range: Range { start, end }, previous } = self;
        let (inner, inner_len) = head_of(message);
        let number = |number: usize| (number as u32).to_be_bytes();
        let kind = if previous.is_some() { DATAGRAM_PIECE } else { PIECE };
        let previous = previous.map(u64::to_be_bytes);
        let previous = previous.as_ref().map_or(&[][..], |previous| previous);
        into.push_encoded(&[
            &[kind << 4 | message.class as u8],
            &id.to_be_bytes(),
            &number(8 + previous.len() + end - start),
            &number(Self::total(message)),
            &number(*start),
            previous,
            &inner[inner_len.min(*start)..inner_len.min(*end)],
            &message.bytes[start.saturating_sub(inner_len)..end.saturating_sub(inner_len)],
        ]);
    }
}

fn head_of(message: &Payload) -> ([u8; PAYLOAD_HEAD], usize) {
    PayloadHead { class: message.class, kind: message.kind, len: message.bytes.len() }.encode()
}

const PIECE: u8 = 6;
const DATAGRAM_PIECE: u8 = 7;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{Kind, Payloads};

    fn encode(message: &Payload, range: Range<usize>) -> Bytes {
        encode_after(message, range, None)
    }

    fn encode_after(message: &Payload, range: Range<usize>, previous: Option<u64>) -> Bytes {
        let mut payloads = EncodedPayloads::default();
        PieceOf { message: message.clone(), id: 9, range, previous }.put(&mut payloads);
        payloads.into_frame(&[]).finish(&[])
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
    fn the_documented_vectors_are_current() {
        for (name, previous) in [("piece", None), ("datagram-piece", Some(8))] {
            let mut piece = encode_after(&Payload::message(Class::Bulk, "rumor"), 0..7, previous);
            let hex: Vec<_> = piece.iter().map(|byte| format!("{byte:02x}")).collect();
            let row = format!("{name}: {}", hex.concat());
            assert!(include_str!("../../../../docs/reference/wire.md").contains(&row), "{row}");
            let read = Piece::split_from(&mut piece, Lane::Bulk).unwrap().expect("a piece");
            assert_eq!((read.previous, read.bytes.len()), (previous, 7));
        }
    }
}
