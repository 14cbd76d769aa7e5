//! The messages by which a node looks for its cluster.

/// Decodes the input as a message without its first byte, which gossip takes off.
///
/// # Panics
/// If what was decoded is encoded to other bytes.
pub fn search(input: &[u8]) {
    if let Some(encoded) = rumormill_node::recode_search_message(input) {
        assert!(input.starts_with(&encoded));
    }
}
