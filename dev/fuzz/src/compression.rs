//! The compressed bytes in calls, replies, items and batches.

use lz4_flex::block::decompress_into;
use rumormill_compression::{Compression, expand, expanded_len};

/// Expands the input, and also compresses it.
///
/// # Panics
/// If the expansion exceeds its limit or differs from that of `lz4_flex`, or if the compressed input expands to other bytes.
pub fn compression(input: &[u8]) {
    let mut ours = Vec::new();
    let is_valid = expand(input, MAX_LEN, &mut ours).is_ok();
    assert!(ours.len() <= MAX_LEN);
    assert_eq!(is_valid.then_some(ours), expand_with_library(input));

    if let Some(compressed) = Compression::Lz4.compress(&[], input) {
        assert!(compressed.len() < input.len());
        let mut again = Vec::new();
        assert_eq!(expand(&compressed, input.len(), &mut again), Ok(()));
        assert_eq!(again, input);
    }
}

fn expand_with_library(input: &[u8]) -> Option<Vec<u8>> {
    let mut expanded = vec![0; expanded_len(input, MAX_LEN).ok()?];
    let len = decompress_into(&input[4..], &mut expanded).ok()?;
    (len == expanded.len()).then_some(expanded)
}

/// The limit is low, so that short inputs reach it.
const MAX_LEN: usize = 4 << 10;
