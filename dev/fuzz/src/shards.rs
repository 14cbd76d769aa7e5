//! The calls, offers and questions of shards.

/// Decodes the input as each message.
///
/// # Panics
/// If what was decoded is encoded to other bytes.
pub fn shards(input: &[u8]) {
    for encoded in rumormill_shards::recode(input) {
        assert!(input.starts_with(&encoded));
    }
}
