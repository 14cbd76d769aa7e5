//! Notices that the peer of a connection acknowledges nothing any more.
//!
//! A peer that was killed sends no close, and a program with another key cannot reset its connections.
//! They last until the idle timeout, so new conns must not be opened on them.

use std::time::Duration;

use quinn::Connection;
use rumormill_primitives::sync::Mutex;
use tokio::time::Instant;

/// The oldest write after which no acknowledgement is known to have arrived.
#[derive(Default)]
pub(crate) struct Silence(Mutex<Option<Write>>);

/// A write, which a live peer acknowledges.
#[derive(Clone, Copy)]
pub(crate) struct Write {
    at: Instant,
    /// The acknowledgements that had arrived before it.
    acks: u64,
}

impl Silence {
    /// Returns the write that begins now, unless an earlier one is enough to notice a silence.
    pub(crate) fn before_write(&self, connection: &Connection) -> Option<Write> {
        let at = Instant::now();
        let last = *self.0.lock();
        if last.is_some_and(|last| at < last.at + MIN_SAMPLE_INTERVAL) {
            return None;
        }
        let acks = connection.stats().frame_rx.acks;
        last.is_none_or(|last| last.acks != acks).then_some(Write { at, acks })
    }

    /// Notes that the connection has taken the bytes of a write. One that flow control holds up sends
    /// nothing to acknowledge.
    pub(crate) fn after_write(&self, write: Write) {
        *self.0.lock() = Some(write);
    }

    /// Whether the peer has acknowledged nothing for several round trips after a write.
    pub(crate) fn is_too_long(&self, connection: &Connection) -> bool {
        let Some(write) = *self.0.lock() else { return false };
        let stats = connection.stats();
        let limit = MIN_SILENCE.max(stats.path.rtt * ROUND_TRIPS);
        stats.frame_rx.acks == write.acks && write.at.elapsed() > limit
    }
}

/// The round trips of silence after which a peer counts as gone. A mistake costs one handshake.
const ROUND_TRIPS: u32 = 4;
const MIN_SILENCE: Duration = Duration::from_millis(500);
/// How often writes read the statistics of their connection, which takes its lock.
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
