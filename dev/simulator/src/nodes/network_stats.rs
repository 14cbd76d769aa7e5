//! Counters of the simulated network.

use rumormill_transport_mem::{Event, EventKind};

use crate::Counts;

/// Counts an event of the network.
pub(crate) fn count(event: &Event, counts: &mut Counts) {
    let name = match event.kind {
        EventKind::Sent { len } => {
            counts.add("bytes sent", len as u64);
            "messages sent"
        }
        EventKind::Delivered { .. } => "messages delivered",
        EventKind::Lost { .. } => "datagrams lost",
        EventKind::Duplicated { .. } => "datagrams duplicated",
        // Retransmitted on a stream, or reordered as a datagram.
        EventKind::Delayed { .. } => "messages delayed",
        EventKind::Held => "streams held",
        EventKind::Refused => "dials refused",
        EventKind::Cut => "streams cut",
        EventKind::Unsent { .. } | EventKind::Rejected { .. } | EventKind::Overflowed { .. } => {
            "datagrams unwanted"
        }
        EventKind::Dialed => "dials",
        _ => return,
    };
    counts.add(name, 1);
}
