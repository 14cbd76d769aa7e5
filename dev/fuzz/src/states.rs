//! The messages by which the states of members spread, and the states in them.

use bytes::Bytes;
use rumormill_state::recode;

/// Decodes the input as a message and as a state, and encodes it again.
///
/// # Panics
/// If that differs from the input, since each has only one encoding.
pub fn states(input: &[u8]) {
    for again in recode(&Bytes::copy_from_slice(input)).into_iter().flatten() {
        assert_eq!(again, input);
    }
}
