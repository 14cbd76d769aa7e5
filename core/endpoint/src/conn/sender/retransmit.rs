//! Sends the frames that other conns have handed over.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::FrameSender;
use crate::{
    conn::context::ConnContext,
    frame::{Lane, piece::MAX_SHORT_MESSAGE},
    link::sent_frames::SentFrame,
    peer::{retransmits::Retransmit, unsent::GiveUp},
};

impl FrameSender<'_> {
    pub(super) fn send_retransmits(&mut self, now: Instant) {
        let ConnContext { shared, peer, session, link, .. } = self.context;
        if !peer.has_retransmits() {
            return;
        }
        let mut unopened = Vec::new();
        let mut count = 0;
        for lane in [Lane::Urgent, Lane::Heavy, Lane::Bulk] {
            while count < MAX_BATCH
                && let Some(retransmit) = self.next_retransmit(lane)
            {
                if Arc::ptr_eq(&retransmit.session, session) {
                    self.retransmit(retransmit.sent_frame, now);
                    count += 1;
                } else if retransmit.is_unopened() {
                    unopened.push(retransmit);
                } else {
                    peer.give_up_frame(&retransmit.sent_frame, GiveUp::PeerRestarted);
                }
            }
        }
        if !unopened.is_empty() {
            peer.requeue_unopened(&unopened);
            shared.dials.dial_for_all(peer);
        }
        if count == MAX_BATCH {
            link.wake();
        } else if count > 0 && self.state.sent_frames.is_window_full() {
            // These frames were sealed for a larger window, and may not ask for their ack.
            self.state.sent_frames.request_probe();
            link.wake();
        }
    }

    /// Whether this conn has to send older frames of a lane before any new one.
    pub(super) fn is_taking_over(&self, lane: Lane) -> bool {
        let link = &self.context.link;
        link.lanes().has(lane) && (!link.held().has(lane) || self.next_counter_of(lane).is_some())
    }

    /// Whether a frame with this counter leaves all unacked ones within the peer's replay window.
    pub(super) fn is_in_range(&mut self, lane: Lane, counter: u64) -> bool {
        let peer = &self.context.peer;
        // These wait for no ack, and a stream delivers the older frames first anyway.
        let is_unacked =
            self.ignores_window() || (!self.is_lossy() && self.state.sent_frames.is_read_paused());
        if lane == Lane::Urgent || is_unacked {
            return true;
        }
        let waiting = peer.has_retransmits().then(|| peer.retransmits().oldest(lane)).flatten();
        self.state.sent_frames.admits(lane, counter, waiting)
    }

    /// Returns the counter of the next frame that this conn takes over.
    fn next_counter_of(&self, lane: Lane) -> Option<u64> {
        let peer = &self.context.peer;
        peer.has_retransmits()
            .then(|| peer.retransmits().oldest_up_to(lane, self.max_retransmit(lane)))?
    }

    fn next_retransmit(&mut self, lane: Lane) -> Option<Retransmit> {
        let ConnContext { peer, link, .. } = self.context;
        let counter = self.next_counter_of(lane)?;
        if !link.lanes().intersection(link.held()).has(lane)
            || (lane == Lane::Bulk && !self.claim_bulk_lane())
        {
            return None;
        }
        // The burst that has ended a conn of datagrams would end the next one, too. A stream cannot wait for its
        // window, since its own acks wait behind these frames.
        if self.is_lossy()
            && lane != Lane::Urgent
            && (self.state.sent_frames.is_window_full() || !self.is_in_range(lane, counter))
        {
            return None;
        }
        peer.retransmits().pop(lane, self.max_retransmit(lane))
    }

    /// Returns the length of the longest frame that this conn takes over. Longer ones wait for a stream.
    pub(super) fn max_retransmit(&self, lane: Lane) -> usize {
        if self.is_lossy() && lane != Lane::Urgent {
            self.state.max_unfragmented.unwrap_or(self.context.max_frame)
        } else {
            usize::MAX
        }
    }

    fn retransmit(&mut self, mut frame: SentFrame, now: Instant) {
        let ConnContext { peer, link, .. } = self.context;
        let bytes = match self.seal_again(&mut frame) {
            Ok(bytes) => bytes,
            Err(reason) => return peer.give_up_frame(&frame, reason),
        };
        tracing::trace!(lane = ?frame.lane, frame.counter, "sending a frame of another conn again");
        let fragments = self.state.sent_frames.on_sent_again(frame, now);
        link.expect_ack();
        match fragments {
            Some(fragments) => self.state.batch.extend(fragments),
            None => self.state.batch.push(bytes),
        }
    }

    fn seal_again(&mut self, frame: &mut SentFrame) -> Result<Bytes, GiveUp> {
        let len = frame.len();
        if len > self.context.max_frame {
            return Err(GiveUp::TooLarge);
        }
        if len > MAX_SHORT_MESSAGE && frame.stalled_conns > MAX_STALLED_CONNS {
            let node = self.context.peer.node();
            tracing::warn!(%node, len, "gave up a long frame: no connection has carried it");
            return Err(GiveUp::Undeliverable);
        }
        let bytes = match &self.sealing {
            // The transport of its first conn may have encrypted the frame, or a key that the peer lacks.
            Some(key) if !(self.context.is_encrypted_by_transport() && frame.is_plain()) => {
                frame.encrypt(key, &mut self.state.sequence)
            }
            _ => frame.bytes.clone(),
        };
        bytes.ok_or(GiveUp::NotKept)
    }
}

/// The maximum number of these frames in a batch.
const MAX_BATCH: usize = 256;
/// How many conns may fail to carry a long frame. It begins again on each, and holds up all frames behind it.
const MAX_STALLED_CONNS: u8 = 4;
