//! Lets what datagrams cannot carry wait for a stream, and gives it up if none comes.
//!
//! That is a frame which was sealed for a stream: it may have arrived, so it cannot be cut.

use std::time::Duration;

use tokio::time::Instant;

use super::FrameSender;
use crate::{
    conn::context::ConnContext,
    frame::Lane,
    peer::{conns::ConnRole, unsent::GiveUp},
};

impl FrameSender<'_> {
    pub(super) fn watch_too_long(&mut self, now: Instant) {
        let ConnContext { shared, peer, .. } = self.context;
        for lane in [Lane::Heavy, Lane::Bulk] {
            let wait = self.wait_for_stream(lane);
            let deadline = &mut self.state.stream_deadlines[lane as usize];
            let Some(wait) = wait else {
                *deadline = None;
                continue;
            };
            if deadline.is_none() {
                tracing::debug!(?lane, ?wait, "waiting for a stream");
                shared.dials.restore_if_worse(peer, ConnRole::of(lane));
                *deadline = Some(now + wait);
            } else if deadline.take_if(|deadline| *deadline <= now).is_some() {
                self.give_up_too_long(lane);
            }
        }
        if !peer.has_retransmits() {
            self.state.max_unfragmented = None;
        }
    }

    /// Returns how long a lane may wait for a stream; `None` if it needs none.
    fn wait_for_stream(&self, lane: Lane) -> Option<Duration> {
        let ConnContext { shared, peer, link, .. } = self.context;
        let timeouts = shared.config.timeouts;
        if !link.lanes().has(lane) {
            return None;
        }
        let has_frames = peer.has_retransmits()
            && peer.retransmits().has_longer(lane, self.max_retransmit(lane));
        // Newer frames pass only as far as the peer's replay window allows. Gossip repairs its losses, so it waits less.
        has_frames.then(|| if lane == Lane::Bulk { timeouts.read } else { timeouts.read / 2 })
    }

    fn give_up_too_long(&self, lane: Lane) {
        let ConnContext { peer, link, .. } = self.context;
        tracing::warn!(
            node = %peer.node(),
            "dropped messages that are too long for datagrams: no stream leads to the peer"
        );
        let frames = peer.retransmits().take_longer(lane, self.max_retransmit(lane));
        peer.give_up_frames(&frames, GiveUp::TooLarge);
        link.wake();
    }
}
