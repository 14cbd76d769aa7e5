//! Lets gossip [watch](crate::peer::watch) peers, and learn which of them may have ended.

use rumormill_transport_api::NodeId;
use tokio::{sync::broadcast, time::Instant};

use crate::endpoint::internals::EndpointInternals;

impl EndpointInternals<'_> {
    /// Sets whether this node keeps a stream to a known peer. Repeat the call now and then: it dials
    /// if the stream is missing, with a back-off.
    pub fn watch_peer(&self, node: NodeId, is_watched: bool) {
        if let Some(peer) = self.inner.peer(node) {
            peer.set_watched(is_watched);
            self.inner.dial_watched(&peer);
        }
    }

    /// Has a peer ack a probe on each open conn, so that its silence means something. Dials nothing.
    pub fn probe_peer(&self, node: NodeId) {
        if let Some(peer) = self.inner.peer(node) {
            peer.links().iter().for_each(|link| link.probe());
        }
    }

    /// Returns when a dialer was last in a handshake with this node. One that has failed no longer counts.
    pub fn last_accepted_handshake(&self) -> Option<Instant> {
        self.inner.accept_limiter.last_handshake(Instant::now())
    }

    /// Subscribes to the peers whose processes may have ended: a conn was cut, a watched peer has closed a
    /// stream, or a route that worked refuses dials or leads to another node. While 256 reports are unread, the
    /// oldest are dropped.
    pub fn lost_peers(&self) -> broadcast::Receiver<NodeId> {
        self.inner.lost_peers.subscribe()
    }
}
