//! Reports what becomes of the long frames of a conn, and [warns](crate::peer::route::long_losses) if none arrives.

use rumormill_transport_api::{Addr, Delivery};
use tokio::time::Instant;

use crate::{conn::context::ConnContext, link::Link, peer::Peer, shared::Shared};

impl ConnContext {
    /// Notes the frames that have held up a stream that hands a lane over.
    pub(crate) fn note_stuck_frames(&self, link: &Link) {
        let stuck = link.lock().sent_frames.stuck(Instant::now());
        let Some(stuck) = stuck.filter(|_| link.delivery() == Delivery::Stream) else { return };
        let is_systematic =
            self.peer.with_health(link.addr(), |health| health.on_stuck(stuck, Instant::now()));
        // Two pauses look the same, so a path probe has to confirm this if it can.
        if is_systematic && !self.peer.answers_probes() {
            self.shared.warn_of_mtu(&self.peer, link.addr(), stuck.len);
        }
    }

    /// Notes a frame that this conn has failed to carry, and warns once if that happens to all long ones.
    pub(crate) fn note_lost_frame(&self, len: usize) {
        if self.peer.with_health(self.link.addr(), |health| health.on_datagram_lost(len)) {
            self.shared.warn_of_mtu(&self.peer, self.link.addr(), len);
        }
    }

    /// Notes the longest frame of an ack.
    pub(crate) fn note_acked_frame(&self, len: usize) {
        if self.peer.on_delivered(&self.link, len) {
            tracing::info!(node = %self.peer.node(), "long messages reach the peer again");
        }
    }
}

impl Shared {
    pub(crate) fn warn_of_mtu(&self, peer: &Peer, addr: &Addr, len: usize) {
        if let Some(unreported) = self.mtu_warnings.lock().admit(Instant::now()) {
            tracing::warn!(
                node = peer.id.node().map(tracing::field::display),
                %addr,
                len,
                unreported = (unreported > 0).then_some(unreported),
                "long messages do not reach a peer, while short ones do; unless the path loses many \
                 packets of any length, check the MTU of its links and tunnels, and let ICMP pass"
            );
        }
    }
}
