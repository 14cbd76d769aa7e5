//! What was carried, and what was refused or dropped, by reason.

/// Counters since the start. Everything that is refused or dropped is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Records of nodes that may not be members.
    pub denied: u64,
    /// Messages that could not be decoded, and rumors in state exchanges.
    pub malformed: u64,
    /// Records, accusations and rumors with an invalid signature.
    pub forged: u64,
    /// Records that are not newer than the known one or its tombstone, and accusations that change
    /// nothing. In normal operation, most updates are.
    pub stale: u64,
    /// Records of unknown members that are too old, or from the future.
    pub undated: u64,
    /// Records of new members for which there was no room.
    pub full: u64,
    /// Accusations by or about unknown nodes.
    pub unknown: u64,
    /// Accusations of a node that had sent too many.
    pub excessive: u64,
    /// Requests to probe a member or to send state that exceeded a limit.
    pub unserved: u64,
    /// Metadata that were not requested, or do not match the hash in their member's record.
    pub unwanted: u64,
    /// Messages, rumors and events that were dropped because the caller did not poll.
    pub unsent: u64,
    /// Member updates that were dropped from the broadcast queue because there were too many.
    pub spread_dropped: u64,
    /// Rumors, and ids of rumors, of unknown origins. Repair brings them.
    pub rumors_unknown: u64,
    /// Rumors that were received or given up before, or are from a start of their origin that had ended before this node joined.
    /// In normal operation, most are.
    pub rumors_stale: u64,
    /// Rumors of an origin that had exceeded its quota. Repair brings them.
    pub rumors_excessive: u64,
    /// Rumors that were removed before their retention time, because there were too many bytes.
    pub rumors_displaced: u64,
    /// Last batches of a start that were not kept for members that return, because there were too many bytes.
    /// Such a member learns of what it has missed only from a later message of that start.
    pub last_batches_dropped: u64,
    /// Rumors that a member has and that were not requested, because too many requests waited.
    pub rumors_unasked: u64,
    /// Questions about rumors by strangers, or beyond what is served at a time.
    pub rumors_unserved: u64,
    /// Rumors that were given up: the numbers in all [gaps](crate::Gap).
    pub rumors_lost: u64,

    /// Batches that this node has signed for the tree. Under load each has many messages.
    pub batches_signed: u64,
    /// Batches of this node that have waited, because members were late with their acks.
    pub batches_paced: u64,
    /// Signatures of batches that this node has verified. Topic messages from their origin need none.
    pub batches_verified: u64,
    /// Rumors and topic messages of other members that arrived in a new batch.
    pub received: u64,
    /// Copies of batches that this node has sent to members, without retransmissions.
    pub forwarded: u64,
    /// Times that this node's topic messages returned to the tree, because its direct copies were late.
    pub direct_fallbacks: u64,
    /// Ranges that the next member took over, because a forwarder did not ack in time.
    pub takeovers: u64,
    /// Copies that asked for no ack, because too many were unacked.
    pub untracked: u64,
    /// Requests for missing batches.
    pub repair_requests: u64,
    /// Topic messages that this node has published.
    pub topic_published: u64,
    /// Topic messages that never reached this node, and were reported in gaps.
    pub topic_lost: u64,
    /// Topic messages that a subscriber missed because it was too slow, or could not decode.
    pub topic_missed: u64,

    /// Conns that are relayed now.
    pub relay_active: u64,
    /// Conns that were relayed, the active ones included.
    pub relay_conns: u64,
    /// Bytes that were relayed, those that were sent again included.
    pub relay_bytes: u64,
    /// Messages that were not relayed: a limit was reached, they were malformed or relayed before, or
    /// their conn had ended.
    pub relay_dropped: u64,
    /// Conns that this member has refused to relay.
    pub relay_refused: u64,
}
