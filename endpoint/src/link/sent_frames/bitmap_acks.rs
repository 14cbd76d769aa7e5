//! Datagrams to a peer before 0.11, whose acks report on only 64 frames.
//!
//! So few in flight would be slow on a long path. The sender therefore keeps to them only while it expects losses.

use std::mem::take;

use tokio::time::{Duration, Instant};

use super::{SentFrame, SentFrames};
use crate::{frame::Lane, link::window::GRANULARITY};

impl SentFrames {
    /// Handles a missing frame on which acks no longer report, and returns it if it is given up.
    ///
    /// The peer's replay window is wider than an ack, so the frame is sent once more. No ack can confirm that copy,
    /// so the ack of any later frame ends the wait, whatever its lane.
    pub(super) fn on_out_of_range(
        &mut self,
        mut frame: SentFrame,
        now: Instant,
    ) -> Option<SentFrame> {
        frame.is_out_of_range = true;
        if frame.retransmits == 0 && frame.flight.len > 0 {
            frame.is_lost = true;
            self.window.on_removed(take(&mut frame.flight));
            self.window.on_lost(frame.last_sent, now);
        }
        let has_chance = frame.is_lost || frame.last_number >= self.largest_acked;
        if has_chance && frame.lane != Lane::Urgent && frame.bytes.is_some() {
            self.frames.push_back(frame);
            return None;
        }
        self.on_given_up(&frame);
        Some(frame)
    }

    /// Notes that these datagrams take over from a conn that has ended, behind which messages have queued up.
    pub(crate) fn on_taken_over(&mut self, now: Instant) {
        self.catching_up_until = Some(now + CATCH_UP_TIMEOUT);
    }

    /// Whether another frame would move the oldest one out of the range on which an ack reports.
    pub(super) fn is_ack_range_full(&self) -> bool {
        if self.has_ack_ranges() {
            return false;
        }
        // A backlog doubles the window until the link's queue overflows, and losses beyond the range are final.
        let rtt = self.window.rtt();
        let is_overshooting = Some(self.last_activity) < self.catching_up_until
            && rtt.latest() >= rtt.base() * 3 / 2 + GRANULARITY;
        let expects_losses = self.window.has_losses() || is_overshooting;
        [Lane::Heavy, Lane::Bulk].into_iter().any(|lane| {
            let pieces = self.datagram_pieces[lane as usize].as_ref();
            let oldest = if expects_losses {
                self.oldest(lane)
            } else {
                pieces.and_then(|pieces| pieces.oldest())
            };
            oldest.is_some_and(|oldest| self.highest[lane as usize] - oldest >= ACK_RANGE)
        })
    }

    /// Whether the next frame has to ask for its ack, so that neither the window nor the range of an ack runs out.
    pub(crate) fn needs_ack(&self, lane: Lane, len: usize) -> bool {
        let is_range_short = !self.has_ack_ranges()
            && self.window.has_losses()
            && self.frames.len() as u64 >= ACK_RANGE / 2;
        self.window.needs_ack(len)
            || (is_range_short && self.highest[lane as usize].is_multiple_of(ACK_RANGE / 8))
    }
}

/// The frames below its highest one on which an ack reports.
const ACK_RANGE: u64 = u64::BITS as u64;

/// How long a conn is careful with the backlog that it has taken over.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
