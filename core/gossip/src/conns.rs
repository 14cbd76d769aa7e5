//! What the state machines know of the conns that carry their messages.

use std::{fmt, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::flow::{Arriving, FlowStatus};
use rumormill_transport_api::NodeId;

/// Reports on the conns to peers: those of an endpoint, or simulated ones.
///
/// The defaults describe a network that takes each message at once, and knows nothing of it afterwards.
pub trait Conns: Send + Sync {
    /// The session in which a peer has authenticated itself on a conn that is open.
    ///
    /// A record of that session is no replay, however old it seems by this node's clock.
    fn live_session(&self, _peer: NodeId) -> Option<u64> {
        None
    }

    /// How long nothing was received from a peer; `None` if nothing ever was.
    fn silence(&self, _peer: NodeId) -> Option<Duration> {
        None
    }

    /// Whether a packet to a peer would leave at once, over a conn on which no ack is overdue.
    fn is_responsive(&self, _peer: NodeId) -> bool {
        true
    }

    /// Whether a crash check of a peer may dial this address of its record.
    fn is_checked_at(&self, _peer: NodeId, _address: &Bytes) -> bool {
        true
    }

    /// Whether another node has taken over the address of a peer.
    fn is_replaced(&self, _peer: NodeId) -> bool {
        false
    }

    /// The state of the forwards to a peer; `None` without a conn.
    fn forwards_to(&self, _peer: NodeId) -> Option<FlowStatus> {
        None
    }

    /// The shortest recent round trip on any conn to a peer; `None` if none was measured.
    fn min_round_trip(&self, _peer: NodeId) -> Option<Duration> {
        None
    }

    /// How long ago a full conn to a peer has last made progress.
    fn since_backlog_moved(&self, _peer: NodeId) -> Option<Duration> {
        None
    }

    /// What peers have queued for this node.
    fn arriving(&self) -> Option<Arriving> {
        None
    }

    /// Bytes of the longest message that the conns carry.
    fn max_message(&self) -> usize {
        usize::MAX
    }

    /// Whether the receipt of a message is kept until the message is acked or given up.
    fn keeps_receipts(&self) -> bool {
        false
    }
}

/// The conns of a caller that reports none.
pub(crate) struct Unreported;

impl Conns for Unreported {}

impl dyn Conns + '_ {
    /// Returns the state of the forwards to a peer, unless an ack is overdue.
    pub(crate) fn progress_to(&self, peer: NodeId) -> Option<FlowStatus> {
        self.forwards_to(peer).filter(|status| status.has_progress)
    }

    /// Returns the round trip of the conn to a peer, or zero.
    pub(crate) fn round_trip_to(&self, peer: NodeId) -> Duration {
        self.progress_to(peer).map_or(Duration::ZERO, |status| status.round_trip)
    }
}

impl fmt::Debug for dyn Conns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Conns")
    }
}
