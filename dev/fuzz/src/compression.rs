//! The compressed bytes in calls, replies, items and batches.

use rumormill_compression::{Compression, expand, expanded_len};

/// Expands the input, and also compresses it.
///
/// # Panics
/// If the expansion exceeds its limit or lacks its stated length, or if the compressed input expands to other bytes.
pub fn compression(input: &[u8]) {
    let mut expanded = Vec::new();
    if expand(input, MAX_LEN, &mut expanded).is_ok() {
        assert_eq!(expanded_len(input, MAX_LEN), Ok(expanded.len()));
    }
    assert!(expanded.len() <= MAX_LEN);

    if let Some(compressed) = Compression::Lz4.compress(&[], input) {
        assert!(compressed.len() < input.len());
        let mut again = Vec::new();
        assert_eq!(expand(&compressed, input.len(), &mut again), Ok(()));
        assert_eq!(again, input);
    }
}

/// The limit is low, so that short inputs reach it.
const MAX_LEN: usize = 4 << 10;
