//! Counters of events that only the transport itself sees.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counters of one transport instance, shared with the code that exports them.
///
/// The driver of a conn counts its messages, bytes and errors. These counters cover what is dropped
/// inside the transport: each drop increments one of them.
#[derive(Debug, Default)]
pub struct Counters {
    /// Conns that a full table dropped to admit a newer one.
    pub conns_evicted: Counter,
    /// Conns that were refused because of a full table or a limit per peer.
    pub conns_refused: Counter,
    /// Conns whose peer left or whose handshake failed before they could be accepted.
    pub conns_vanished: Counter,
    /// Messages that arrived and were dropped because their conn's queue was full.
    pub messages_overflowed: Counter,
    /// Messages that arrived and were malformed or belonged to no conn.
    pub messages_rejected: Counter,
    /// Messages that the local system refused or dropped before they reached the network, such as a
    /// datagram to a port without a socket.
    pub messages_unsent: Counter,
}

/// A counter that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
