//! The keys whose defaults follow other keys or the members. Such a key applies as given once it is set, even to
//! the value of its default.

pub(super) const MAX_PEERS_KEY: &str = "endpoint.max_peers";
pub(super) const QUEUE_KEYS: [&str; 2] = ["endpoint.outbox.bytes", "endpoint.inbox.bytes"];
pub(super) const QUOTA_KEYS: [&str; 3] =
    ["gossip.rumors.per_second", "gossip.rumors.burst", "gossip.rumors.bytes_per_second"];

/// Whether setting this key to its default has an effect.
#[doc(hidden)] // For the program, which prints such a default as a comment.
pub fn is_adaptive(key: &str) -> bool {
    key == MAX_PEERS_KEY || QUEUE_KEYS.contains(&key) || QUOTA_KEYS.contains(&key)
}
