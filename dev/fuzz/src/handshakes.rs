//! The handshake messages of endpoints.

use bytes::Bytes;
use rumormill_endpoint::{
    handshake::{message::HandshakeMessage, refusal_message::RefusalMessage},
    session::exchange::KeyAnswer,
};

/// Decodes a handshake message, and encodes it again.
///
/// # Panics
/// If that gives other bytes.
pub fn handshakes(input: &[u8]) {
    let whole = Bytes::copy_from_slice(input);
    if let Ok(Some(message)) = HandshakeMessage::parse(&whole) {
        assert_eq!(message.encode(whole.len()), whole, "{message:?}");
    }
    if let Ok(Some(answer)) = KeyAnswer::parse(&whole) {
        assert_eq!(answer.encode(), whole, "{answer:?}");
    }
    if let Some(message) = RefusalMessage::parse(&whole) {
        assert_eq!(message.encode(), whole, "{message:?}");
    }
}
