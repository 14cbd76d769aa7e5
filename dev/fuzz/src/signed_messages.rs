//! Messages that programs sign.

use rumormill_identity::{SecretKey, SignedMessage};

/// Verifies the input as a signed message, and signs it as the contents of one.
///
/// # Panics
/// If an altered message is accepted, or a new one is refused.
pub fn signed_messages(input: &[u8]) {
    let key = SecretKey::from_bytes(&[1; 32]);
    if let Ok(message) = SignedMessage::verify(CONTEXT, input) {
        // The fuzzer knows no other key.
        assert_eq!(key.sign_message(CONTEXT, message.bytes), input);
    }
    let signed = key.sign_message(CONTEXT, input);
    let message = SignedMessage::verify(CONTEXT, &signed).expect("it was just signed");
    assert_eq!((message.signer, message.bytes), (key.node(), input));
}

/// The context of the vector in docs/reference/wire.md.
const CONTEXT: &str = "test/1";
