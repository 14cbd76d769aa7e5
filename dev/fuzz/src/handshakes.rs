//! The handshake messages of endpoints.

use bytes::Bytes;
use rumormill_endpoint::{
    handshake::{message::HandshakeMessage, refusal_message::RefusalMessage},
    session::exchange::{KeyAnswer, parts::Joiner},
};
use tokio::time::Instant;

/// Decodes a handshake message, and encodes it again. Also takes the input for the parts of a hybrid exchange.
///
/// # Panics
/// If that gives other bytes, or if the parts give more bytes than they have.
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
    let mut joiner = Joiner::new(4096);
    for part in input.split(|byte| *byte == SEPARATOR) {
        let joined = joiner.add(Bytes::copy_from_slice(part), Instant::now());
        assert!(joined.is_none_or(|joined| joined.len() <= input.len()));
    }
}

const SEPARATOR: u8 = 0xfe;
