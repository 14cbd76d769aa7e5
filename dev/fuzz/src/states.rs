//! The messages by which the states of members spread, the states and changes in them, and the messages of shared values.

use bytes::Bytes;
use rumormill_state::{recode, recode_shared};

/// Decodes the input as each kind of message and as a state, and encodes it again.
///
/// # Panics
/// If that differs from the input, since each has only one encoding.
pub fn states(input: &[u8]) {
    let bytes = Bytes::copy_from_slice(input);
    for again in recode(&bytes).into_iter().chain([recode_shared(&bytes)]).flatten() {
        assert_eq!(again, input);
    }
}
