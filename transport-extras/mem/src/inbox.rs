//! The received datagrams of a conn.

use std::sync::Arc;

use bytes::Bytes;
use rumormill_transport_api::Counters;
use tokio::time::Instant;

use crate::{
    EventKind, Settings,
    pipe::{DeliveryOutcome, Pipe},
};

/// The queue of received datagrams of one conn.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    pipe: Arc<Pipe>,
    max_message: usize,
    counters: Arc<Counters>,
}

impl Inbox {
    pub(crate) fn new(pipe: Arc<Pipe>, settings: &Settings, counters: Arc<Counters>) -> Self {
        Self { pipe, max_message: settings.caps().max_message, counters }
    }

    pub(crate) fn pipe(&self) -> &Arc<Pipe> {
        &self.pipe
    }

    /// Queues a message that arrives at `at`, or counts why it cannot.
    pub(crate) fn deliver(&self, message: Bytes, at: Instant, now: Instant) {
        let len = message.len();
        let outcome = if self.max_message < len {
            DeliveryOutcome::Gone
        } else {
            self.pipe.deliver_datagram(message, at)
        };
        let (counter, kind) = match outcome {
            DeliveryOutcome::Queued => return,
            DeliveryOutcome::Full => {
                (&self.counters.messages_overflowed, EventKind::Overflowed { len })
            }
            DeliveryOutcome::Gone => {
                (&self.counters.messages_rejected, EventKind::Rejected { len })
            }
        };
        counter.add(1);
        self.pipe.note(now, kind);
    }
}
