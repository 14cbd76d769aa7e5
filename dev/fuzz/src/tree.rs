//! The messages of the tree that carries rumors and topics.

use rumormill_gossip::recode_tree_message;

/// Decodes a message of the tree, and encodes it again.
///
/// # Panics
/// If that gives other bytes.
pub fn tree(input: &[u8]) {
    if let Some(again) = recode_tree_message(input) {
        assert_eq!(again, input);
    }
}
