//! Dials the [watched peers](crate::peer::watch), and reports those that may have ended.

use std::sync::Arc;

use tokio::time::Instant;

use crate::{
    peer::{Peer, dialer::DialReason, watch::StreamEnd},
    shared::inner::EndpointInner,
};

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

    pub(crate) fn dial_watched(&self, peer: &Arc<Peer>) {
        let has_room = self.conn_limiter.has_room() && !self.conn_limiter.is_crowded();
        if has_room && let Some(role) = peer.check_watch(Instant::now()) {
            self.shared.dials.request_dial(peer, role, DialReason::Watch);
        }
    }
}
