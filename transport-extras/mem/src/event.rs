//! Events of a network, for tests that check them.

use std::{
    mem,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

/// An event on a [`Network`](crate::Network).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The time since the first dial on the network.
    pub at: Duration,
    /// The number of the conn, counted from 0 in the order of dials. Both ends of a conn have the
    /// same number.
    pub conn: u64,
    /// The host that sends, dials or closes. In events about the transit of a message, its sender.
    pub from: Arc<str>,
    /// The host at the other end.
    pub to: Arc<str>,
    /// The kind of event.
    pub kind: EventKind,
}

/// The kind of an [`Event`]. Lengths are those of messages, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// A reader was dropped before the peer had closed. `from` is the peer.
    Abandoned,
    /// `to` accepted a conn that `from` had dialled.
    Accepted,
    /// A writer was closed.
    Closed,
    /// A writer of a stream was dropped without a close.
    Cut,
    /// A message takes longer than the latency and jitter of its link: it was lost and is
    /// retransmitted on a stream, or it is a datagram that later ones overtake.
    Delayed {
        /// The additional delay.
        by: Duration,
    },
    /// A reader received a message.
    Delivered {
        /// Its length.
        len: usize,
    },
    /// `from` began to dial `to`.
    Dialed,
    /// A datagram was duplicated.
    Duplicated {
        /// Its length.
        len: usize,
    },
    /// A stream started to wait because its link is blocked.
    Held,
    /// The link lost a datagram.
    Lost {
        /// Its length.
        len: usize,
    },
    /// A datagram arrived at a reader whose queue was full, and was dropped.
    Overflowed {
        /// Its length.
        len: usize,
    },
    /// A dial of a stream found no listener, or one with a full backlog.
    Refused,
    /// A datagram arrived and was dropped: its reader was dropped, it is longer than the receiver
    /// accepts, or too many conns wait at the listener.
    Rejected {
        /// Its length.
        len: usize,
    },
    /// A message was sent over the link.
    Sent {
        /// Its length.
        len: usize,
    },
    /// A datagram was sent to an address that is not in use.
    Unsent {
        /// Its length.
        len: usize,
    },
}

/// The recorded events of a network.
#[derive(Debug, Default)]
pub(crate) struct Log {
    is_on: AtomicBool,
    started: OnceLock<Instant>,
    state: Mutex<LogState>,
}

#[derive(Debug, Default)]
struct LogState {
    events: Vec<Event>,
    capacity: usize,
    overflowed: u64,
}

impl Log {
    /// Sets the start time on the first call.
    pub(crate) fn start(&self, now: Instant) {
        self.started.get_or_init(|| now);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    pub(crate) fn record(&self, capacity: usize) {
        *self.lock() = LogState { capacity, ..LogState::default() };
        self.is_on.store(capacity > 0, Relaxed);
    }

    pub(crate) fn take(&self) -> Vec<Event> {
        mem::take(&mut self.lock().events)
    }

    pub(crate) fn overflowed(&self) -> u64 {
        self.lock().overflowed
    }

    pub(crate) fn add(&self, event: Event) {
        let mut state = self.lock();
        if state.events.len() < state.capacity {
            state.events.push(event)
        } else {
            state.overflowed += 1
        }
    }

    pub(crate) fn since_start(&self, now: Instant) -> Duration {
        now.saturating_duration_since(*self.started.get_or_init(|| now))
    }

    fn lock(&self) -> MutexGuard<'_, LogState> {
        self.state.lock()
    }
}
