//! The frames of endpoints.

use bytes::{Bytes, BytesMut};
use rumormill_endpoint::{
    ack::{Ack, RangeAck},
    frame::{Frame, Head, Kind, Lane, fragment::Fragment, piece::Piece, put_payload_head},
};

/// Decodes a frame with its payloads and acks, and encodes it again.
///
/// # Panics
/// If that gives other bytes.
pub fn frames(input: &[u8]) {
    let whole = Bytes::copy_from_slice(input);
    piece(whole.clone());
    range_ack(input);
    if let Ok(Some(fragment)) = Fragment::parse(input) {
        assert_eq!(fragment.encode(), input, "{fragment:?}");
    }
    let Ok(frame) = Frame::parse(whole.clone()) else { return };
    let Frame { lane, tag, from, counter, signature, .. } = frame;
    let mut again = BytesMut::new();
    Head { lane, tag, from, counter, is_signed: signature.is_some() }.put(&mut again);
    for payload in frame.payloads() {
        let Ok(payload) = payload else { return };
        assert!(lane.classes().contains(&payload.class), "{payload:?} in the lane {lane:?}");
        put_payload_head(payload.class, payload.kind, payload.bytes.len(), &mut again);
        again.extend_from_slice(&payload.bytes);
        if let (Kind::Echo, Ok(ack)) = (payload.kind, Ack::parse(&payload.bytes)) {
            assert_eq!(ack.encode(), payload.bytes, "{ack:?}");
        }
    }
    again.extend_from_slice(signature.as_ref().map_or(&[], |signature| &signature[..]));
    assert_eq!(again, whole, "{frame:?}");
}

fn range_ack(input: &[u8]) {
    let Ok((ack, arrival)) = RangeAck::parse(input) else { return };
    let mut again = Vec::new();
    ack.encode(arrival, &mut again);
    assert_eq!(again, input, "{ack:?}");
}

/// Decodes payloads that may begin with a piece, which has to lie within its message.
fn piece(mut payloads: Bytes) {
    let len = payloads.len();
    let Ok(Some(piece)) = Piece::split_from(&mut payloads, Lane::Bulk) else { return };
    assert!(piece.offset + piece.bytes.len() <= piece.total, "{piece:?}");
    let head = if piece.previous.is_some() { 29 } else { 21 };
    assert_eq!(head + piece.bytes.len() + payloads.len(), len, "{piece:?}");
}
