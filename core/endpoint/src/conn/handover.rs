//! Moves a lane and its unacked frames from one conn to another.
//!
//! The peer's [conns](crate::peer::conns) decide which conn should carry a lane. That conn may send in the lane only
//! once it *holds* it, and the former holder has then handed over all unacked frames. So those frames are never on two
//! conns, and the new holder sends them before any newer one.

use std::sync::Arc;

use tokio::time::Instant;

use crate::{
    conn::context::ConnContext,
    frame::Lane,
    link::sent_frames::{AckTimeouts, Unacked},
    peer::{retransmits::Holder, unsent::GiveUp},
    seal::replay_window,
};

impl ConnContext {
    /// Makes this conn the holder of the lanes that it should carry. The caller must hold no lock of a conn.
    pub(super) fn take_over_lanes(&self) {
        let Self { shared, peer, link, holder, .. } = self;
        for lane in Lane::ALL {
            while link.lanes().has(lane) && !link.held().has(lane) {
                let mut state = link.lock();
                let claimed = peer.retransmits().claim(lane, holder);
                if let Err(former) = claimed {
                    drop(state);
                    self.hand_over(&former, lane);
                } else {
                    state.holder_ids[lane as usize] = shared.next_request_id();
                    link.hold(lane);
                }
            }
        }
    }

    /// Hands over all lanes. The caller must hold no lock of a conn.
    pub(super) fn hand_over_all(&self) {
        Lane::ALL.into_iter().for_each(|lane| self.hand_over(&self.holder, lane));
    }

    /// Leaves a lane and its unacked frames to the next conn, if `holder` holds it.
    fn hand_over(&self, holder: &Holder, lane: Lane) {
        let Self { shared, peer, .. } = self;
        let Holder { link, session } = holder;
        if !link.held().has(lane) {
            return;
        }
        self.note_stall(holder);
        self.note_stuck_frames(link);
        // Frames are sealed under this lock, so none can get between the last one and the release.
        let mut state = link.lock();
        if !link.held().has(lane) {
            return;
        }
        let ack_timeouts = AckTimeouts::of(link.delivery(), shared.config.timeouts);
        let Unacked { retransmits, lost } =
            state.sent_frames.take_unacked(lane, &ack_timeouts, Instant::now());
        peer.give_up_frames(&lost, GiveUp::Outdated);
        for piece in retransmits.iter().filter(|it| it.is_unopened).filter_map(|it| it.piece) {
            peer.outbox.on_piece_unopened(lane, piece);
        }
        tracing::debug!(?lane, from = %link.remote(), frames = retransmits.len(), "handing a lane over");
        peer.release_lane(lane, session, retransmits);
        link.release(lane);
        drop(state);
        peer.with_conns(|conns| conns.wake_all());
    }

    /// Whether the last acks of a replaced stream could move the peer's replay window past a frame that is still
    /// under way on another conn. The peer would ack that frame without opening it.
    ///
    /// The caller must hold no lock of a conn.
    pub(super) fn may_outrun_holder(&self) -> bool {
        let Self { peer, session, link, lane, .. } = self;
        if self.is_lossy() || link.lanes().has(*lane) {
            return false;
        }
        let (waiting, holder) = {
            let retransmits = peer.retransmits();
            (retransmits.oldest(*lane), retransmits.holder(*lane))
        };
        let holder = holder.filter(|holder| !Arc::ptr_eq(&holder.link, link));
        let in_flight = holder.and_then(|holder| holder.link.lock().sent_frames.oldest(*lane));
        let last = session.sealer.last_counter(*lane);
        waiting.into_iter().chain(in_flight).any(|oldest| last >= oldest + MAX_LEAD)
    }
}

/// By how many counters those acks may be ahead. Another thread may use a few more before they are sealed.
const MAX_LEAD: u64 = replay_window::WIDTH - 32;
