//! Tells packets that are late from packets that are lost.
//!
//! A probe is repeated over a stream in case its packets are lost. If they are only late, as on a
//! starved machine, the stream is later still, and its handshake adds to the load.

use std::{collections::VecDeque, time::Duration};

use rumormill_transport_api::NodeId;

use crate::time::Time;

/// Watches the probes that had no ack in time.
#[derive(Debug, Default)]
pub(crate) struct LateAcks {
    overdue: VecDeque<Overdue>,
    /// When a packet was late last.
    last: Option<Time>,
}

#[derive(Debug)]
struct Overdue {
    target: NodeId,
    number: u32,
    /// Whether the next ack may be the one to a ping over a stream.
    awaits_stream: bool,
}

/// The probes that are watched; the oldest gives way.
const MAX_OVERDUE: usize = 8;

/// How long packets count as late after one was.
const LATE_TIMEOUT: Duration = Duration::from_secs(30);

impl LateAcks {
    /// Whether a packet was late recently.
    pub(crate) fn is_recent(&self, now: Time) -> bool {
        self.last.is_some_and(|last| now.since(last) < LATE_TIMEOUT)
    }

    /// Notes that a probe had no ack in time, and whether it is repeated over a stream.
    pub(crate) fn on_timeout(&mut self, target: NodeId, number: u32, awaits_stream: bool) {
        if self.overdue.len() >= MAX_OVERDUE {
            self.overdue.pop_front();
        }
        self.overdue.push_back(Overdue { target, number, awaits_stream });
    }

    /// Notes an ack. One more than a stream explains has come as a packet.
    pub(crate) fn on_ack(&mut self, from: NodeId, number: u32, now: Time) {
        let probe = self.overdue.iter_mut().find(|it| (it.target, it.number) == (from, number));
        if probe.is_some_and(|probe| !std::mem::take(&mut probe.awaits_stream)) {
            self.last = Some(now);
        }
    }
}
