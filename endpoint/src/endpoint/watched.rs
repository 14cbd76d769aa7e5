//! Dials the [watched peers](crate::peer::watch), and reports those that may have ended.

use std::sync::Arc;

use rumormill_transport_api::NodeId;
use tokio::{sync::broadcast, time::Instant};

use crate::{
    dial::requests::DialReason,
    endpoint::{Endpoint, inner::EndpointInner},
    peer::{Peer, watch::StreamEnd},
};

impl Endpoint {
    /// Sets whether this node keeps a stream to a known peer. Repeat the call now and then: it dials
    /// if the stream is missing, with a back-off.
    #[doc(hidden)]
    pub fn watch_peer(&self, node: NodeId, is_watched: bool) {
        if let Some(peer) = self.inner.peer(node) {
            peer.set_watched(is_watched);
            self.inner.dial_watched(&peer);
        }
    }

    /// Subscribes to the peers whose processes may have ended: a conn was cut, a watched peer has closed a
    /// stream, or a route that worked refuses dials. While 256 reports are unread, the oldest are dropped.
    #[doc(hidden)]
    pub fn lost_peers(&self) -> broadcast::Receiver<NodeId> {
        self.inner.lost_peers.subscribe()
    }
}

impl EndpointInner {
    /// Handles that the other side has ended a stream, which is withdrawn already.
    pub(crate) fn on_stream_ended(&self, peer: &Arc<Peer>, end: StreamEnd) {
        let is_watched = peer.on_stream_ended(end);
        // Other peers close streams that are idle.
        if is_watched {
            self.report_lost(peer);
            self.dial_watched(peer);
        }
    }

    pub(crate) fn report_lost(&self, peer: &Peer) {
        // An error means that there is no subscriber.
        self.lost_peers.send(peer.node()).ok();
    }

    fn dial_watched(&self, peer: &Arc<Peer>) {
        let has_room = self.conn_limiter.has_room() && !self.conn_limiter.is_crowded();
        if has_room && let Some(role) = peer.begin_watch_dial(Instant::now()) {
            self.shared.dials.request_dial(peer, role, DialReason::Watch);
        }
    }
}
