//! The limits of an inbox or an outbox.

/// The limits of one queue.
// Complete: a queue holds messages, which have bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// The maximum number of messages.
    pub messages: usize,
    /// The maximum number of bytes. Each message counts for 64 bytes more than its length.
    pub bytes: usize,
}

/// The cost of a message beyond its length, so that empty ones are not free.
pub(crate) const OVERHEAD: usize = 64;
