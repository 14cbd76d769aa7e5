//! The messages between members and relays.

use bytes::Bytes;
use rumormill_gossip::recode_relay_message;

/// Decodes a message of a relayed conn, and encodes it again.
///
/// # Panics
/// If that gives other bytes. Bytes after the known fields are left out.
pub fn relay(input: &[u8]) {
    let whole = Bytes::copy_from_slice(input);
    if let Some(again) = recode_relay_message(&whole) {
        assert!(whole.starts_with(&again), "{whole:?} became {again:?}");
        assert_eq!(recode_relay_message(&again).as_ref(), Some(&again));
    }
}
