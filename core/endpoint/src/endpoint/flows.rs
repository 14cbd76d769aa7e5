//! Sends gossip in [flows](crate::flow), and reports their progress.

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    endpoint::internals::EndpointInternals,
    error::SendError,
    flow::{Arriving, Flow, Receipt},
    frame::{Class, Lane, Payload},
    peer::report::PeerReport,
};

impl EndpointInternals<'_> {
    /// Queues a message of gossip as [`send_over_stream`](Self::send_over_stream) does.
    ///
    /// The `receipt` reports when the peer has acked the message, or it is given up.
    ///
    /// # Errors
    /// [`SendError`]; the message was not queued.
    pub fn send_in_flow(
        &self,
        to: NodeId,
        flow: Flow,
        message: Bytes,
        mut receipt: Option<Receipt>,
    ) -> Result<(), SendError> {
        let peer = self.inner.peer(to).ok_or(SendError::UnknownPeer)?;
        self.inner.shared.queue(&peer, Lane::Heavy, Class::Gossip, message.len(), |outbox| {
            let payload = Payload::message(Class::Gossip, message);
            outbox.push_with_receipt(Lane::Heavy, flow, payload, &mut receipt)
        })
    }

    /// Returns the report on a peer.
    pub fn peer_report(&self, node: NodeId) -> PeerReport {
        PeerReport(self.inner.peer(node))
    }

    /// Waits until a conn has taken a message of such a flow. Only one task may wait. Cancel-safe.
    pub async fn gossip_taken(&self) {
        self.inner.shared.gossip_flows.taken().await;
    }

    /// Returns what is under way to this node in such flows; `None` if no peer shows a backlog.
    pub fn gossip_arriving(&self) -> Option<Arriving> {
        self.inner.shared.gossip_flows.arriving()
    }
}
