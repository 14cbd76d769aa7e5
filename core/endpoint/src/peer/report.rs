//! What gossip learns of the conns and queues of a peer.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    flow::{Flow, FlowStatus},
    frame::Lane,
    peer::{Peer, conns::ConnRole},
};

/// The conns and queues of a peer. An unknown peer has none.
///
/// Each method reads the present state. A copy of all of it would take several locks for each forward.
pub struct PeerReport(pub(crate) Option<Arc<Peer>>);

impl PeerReport {
    /// Returns the state of a flow of gossip; `None` if no conn carries it.
    pub fn gossip(&self, flow: Flow) -> Option<FlowStatus> {
        self.0.as_ref()?.flow_status(Lane::Heavy, flow)
    }

    /// Returns the shortest recent round trip on any conn; `None` if none was measured.
    pub fn min_round_trip(&self) -> Option<Duration> {
        let peer = self.0.as_ref()?;
        let links = peer.links();
        links.iter().filter_map(|link| link.health().1).min()
    }

    /// Whether a conn carries short messages to the peer, and no ack is overdue on it.
    pub fn is_responsive(&self) -> bool {
        let peer = self.0.as_ref();
        let status = peer.and_then(|peer| peer.flow_status(Lane::Urgent, Flow::DEFAULT));
        status.is_some_and(|status| status.has_progress)
    }

    /// Whether a request, a bulk message or a message of this flow of gossip waits for the peer.
    pub fn has_waiting(&self, flow: Flow) -> bool {
        self.0.as_ref().is_some_and(|peer| {
            peer.has_bulk_work() || peer.outbox.backlog(Lane::Heavy, flow, 0).bytes > 0
        })
    }

    /// Returns how long ago a full conn to the peer has last made progress, in either direction. Short messages,
    /// such as probes, are late on such a conn, and not lost.
    pub fn since_backlog_moved(&self) -> Option<Duration> {
        self.0.as_ref()?.backlog_moved_at().map(|moved| moved.elapsed())
    }

    /// Whether another node has taken over the address of the peer.
    pub fn is_replaced(&self) -> bool {
        self.0.as_ref().is_some_and(|peer| peer.with_routes(|routes| routes.is_replaced()))
    }

    /// Whether the peer has lost its conns, and has a route left that has not failed.
    pub fn is_newly_silent(&self) -> bool {
        self.0.as_ref().is_some_and(|peer| {
            let may_work = |role: ConnRole| peer.with_routes(|it| it.may_work(role.delivery()));
            let status = peer.status();
            status.route.is_none()
                && status.last_heard.is_some()
                && ConnRole::ALL.into_iter().any(may_work)
        })
    }
}

impl Peer {
    /// Returns when a full conn has last made progress, in either direction.
    pub(crate) fn backlog_moved_at(&self) -> Option<Instant> {
        let links = self.links();
        let moved = links.iter().filter_map(|link| {
            let state = link.lock();
            state.pending_acks.last_backlog().max(state.sent_frames.backlog_acked_at())
        });
        moved.max()
    }
}
