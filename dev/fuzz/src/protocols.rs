//! The requests, replies, messages and items of named protocols.

use bytes::Bytes;
use rumormill_protocol::{recode, recode_item};

/// Decodes the input as each of them, and encodes it again.
///
/// # Panics
/// If that is longer than the input, or does not decode to the same.
pub fn protocols(input: &[u8]) {
    for (decoder, again) in recode(&Bytes::copy_from_slice(input)).into_iter().enumerate() {
        if let Some(again) = again {
            assert!(again.len() <= input.len(), "{input:?} became {again:?}");
            assert_eq!(recode(&again)[decoder].as_ref(), Some(&again));
        }
    }
    if let Some(again) = recode_item(input) {
        assert!(input.starts_with(&again), "{input:?} became {again:?}");
    }
}
