//! Counts the messages of NATS clients.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The messages in one direction, and the bytes of their headers and payloads. One task or one lock
/// holder at a time counts, and any task may read.
#[derive(Default)]
pub(super) struct TrafficCounter {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl TrafficCounter {
    #[inline]
    pub(super) fn add(&self, messages: u64, bytes: u64) {
        // An atomic addition would cost more than the rest of a short message.
        self.messages.store(self.messages.load(Relaxed) + messages, Relaxed);
        self.bytes.store(self.bytes.load(Relaxed) + bytes, Relaxed);
    }

    /// Returns the messages and the bytes.
    pub(super) fn get(&self) -> [u64; 2] {
        [self.messages.load(Relaxed), self.bytes.load(Relaxed)]
    }
}
