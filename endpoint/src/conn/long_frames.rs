//! Reports what becomes of the long frames of a conn, and [warns](crate::peer::long_losses) if none arrives.

use tokio::time::Instant;

use crate::conn::{context::ConnContext, link::Link};

impl ConnContext {
    /// Notes the frames that have held up a stream, which ends or is replaced by this one.
    pub(crate) fn note_stuck_frames(&self, link: &Link) {
        let stuck = link.lock().sent_frames.stuck(Instant::now());
        if let Some(stuck) = stuck.filter(|_| !self.is_lossy())
            && self.peer.long_losses.is_new_evidence(stuck)
        {
            self.note_lost_frame(stuck.len);
        }
    }

    /// Notes a frame that this conn has failed to carry, and warns once if that happens to all long ones.
    pub(crate) fn note_lost_frame(&self, len: usize) {
        if self.peer.long_losses.on_lost(len, self.info.caps.delivery)
            && let Some(unreported) = self.shared.mtu_warnings.lock().admit(Instant::now())
        {
            tracing::warn!(
                node = %self.peer.node(),
                addr = %self.info.remote,
                len,
                unreported = (unreported > 0).then_some(unreported),
                "long messages do not reach a peer, while short ones do; unless the path loses many \
                 packets of any length, check the MTU of its links and tunnels, and let ICMP pass"
            );
        }
    }

    /// Notes the longest frame of an ack.
    pub(crate) fn note_acked_frame(&self, len: usize) {
        if self.peer.long_losses.on_acked(len) {
            tracing::info!(node = %self.peer.node(), "long messages reach the peer again");
        }
    }
}
