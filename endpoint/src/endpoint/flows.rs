//! Sends gossip in [flows](crate::flow), and reports their progress.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    endpoint::{Endpoint, error::SendError},
    flow::{Arriving, Flow, FlowStatus},
    frame::{Class, Lane, Payload},
};

impl Endpoint {
    /// Queues a message of gossip as [`send_over_stream`](Self::send_over_stream) does.
    ///
    /// The endpoint keeps `message` until the peer has acked it or it is given up. So its sender can watch
    /// whether it is under way, by the [owner](Bytes::from_owner) of its bytes.
    ///
    /// # Errors
    /// [`SendError`]; the message was not queued.
    #[doc(hidden)]
    pub fn send_in_flow(&self, to: NodeId, flow: Flow, message: Bytes) -> Result<(), SendError> {
        let peer = self.inner.peer(to).ok_or(SendError::UnknownPeer)?;
        self.inner.shared.queue(&peer, Lane::Heavy, Class::Gossip, message.len(), |outbox| {
            outbox.push_in(Lane::Heavy, flow, Payload::message(Class::Gossip, message), false)
        })
    }

    /// Returns the state of a flow of gossip; `None` if no conn carries it.
    #[doc(hidden)]
    pub fn gossip_status(&self, to: NodeId, flow: Flow) -> Option<FlowStatus> {
        self.inner.peer(to)?.flow_status(Lane::Heavy, flow)
    }

    /// Whether a conn carries short messages to a peer, and no ack is overdue on it.
    #[doc(hidden)]
    pub fn is_responsive(&self, node: NodeId) -> bool {
        let peer = self.inner.peer(node);
        let status = peer.and_then(|peer| peer.flow_status(Lane::Urgent, Flow::DEFAULT));
        status.is_some_and(|status| status.has_progress)
    }

    /// Whether a request, a bulk message or a message of this flow of gossip waits for a peer.
    #[doc(hidden)]
    pub fn has_waiting(&self, node: NodeId, flow: Flow) -> bool {
        self.inner.peer(node).is_some_and(|peer| {
            peer.has_bulk_work() || peer.outbox.backlog(Lane::Heavy, flow, 0).bytes > 0
        })
    }

    /// Returns how long ago a full conn to a peer has last made progress, in either direction. Short messages,
    /// such as probes, are late on such a conn, and not lost.
    #[doc(hidden)]
    pub fn since_backlog_moved(&self, node: NodeId) -> Option<Duration> {
        let links: Vec<_> =
            self.inner.peer(node)?.with_conns(|conns| conns.links().cloned().collect());
        let moved = links.iter().filter_map(|link| {
            let state = link.lock();
            state.pending_acks.last_backlog().max(state.sent_frames.backlog_acked_at())
        });
        moved.max().map(|moved| moved.elapsed())
    }

    /// Waits until a conn has taken a message of such a flow. Only one task may wait. Cancel-safe.
    #[doc(hidden)]
    pub async fn gossip_taken(&self) {
        self.inner.shared.gossip_flows.taken().await;
    }

    /// Returns what is under way to this node in such flows; `None` if no peer shows a backlog.
    #[doc(hidden)]
    pub fn gossip_arriving(&self) -> Option<Arriving> {
        self.inner.shared.gossip_flows.arriving()
    }
}
