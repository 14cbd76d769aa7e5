//! What the tree has carried, and what became of topic messages.

/// Counters of the tree and of topics, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BroadcastCounters {
    /// Batches that this node has signed for the tree. Under load each has many messages.
    pub batches_signed: u64,
    /// Rumors and topic messages of other members that arrived in a new batch.
    pub received: u64,
    /// Copies of batches that this node has sent to members, without retransmissions.
    pub forwarded: u64,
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
}
