//! Decides which datagrams are lost, and sends them again.
//!
//! As in RFC 9002, time alone proves no loss. A frame is lost once the peer has acked one that was sent after
//! it. If acks stop, a short probe asks for one, so a frame that is only late is never sent twice.

use std::mem::take;

use bytes::Bytes;
use tokio::time::{Duration, Instant};

use super::{AckTimeouts, SentFrame, SentFrames};
use crate::{ack::MAX_ACK_DELAY, conn::window::GRANULARITY, frame::Lane};

impl SentFrames {
    /// Marks the frames that are lost. Removes and returns those that are not sent again.
    pub(crate) fn take_lost(&mut self, timeouts: &AckTimeouts, now: Instant) -> Vec<SentFrame> {
        let mut given_up = Vec::new();
        if timeouts.probe.is_none() {
            return given_up;
        }
        for index in (0..self.overtaken().count()).rev() {
            if self.lost_at(&self.frames[index], timeouts).is_none_or(|due| due > now) {
                continue;
            }
            let frame = &mut self.frames[index];
            let is_urgent = frame.lane == Lane::Urgent;
            // It may have arrived right behind the frame that passed it, and the peer delays that ack.
            if !is_urgent && self.worked_at < frame.last_sent + MAX_JITTER {
                frame.last_number = self.sent;
                self.is_probe_requested = true;
                continue;
            }
            frame.is_lost = true;
            if !is_urgent {
                self.window.on_removed(take(&mut frame.flight));
                self.window.on_lost(frame.last_sent, now);
            }
            let least = if frame.piece.is_some() { MIN_PIECE_RETRANSMITS } else { MIN_RETRANSMITS };
            let is_hopeless = frame.retransmits >= least && now - frame.sent >= timeouts.silence;
            if is_urgent || is_hopeless || frame.bytes.is_none() {
                given_up.extend(self.frames.remove(index).inspect(|frame| self.on_given_up(frame)));
            }
        }
        given_up
    }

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

    /// Returns the lost frames for which the window has room. A probe has to follow them.
    pub(crate) fn take_retransmits(&mut self, now: Instant) -> Vec<Bytes> {
        let mut frames = Vec::new();
        for frame in self.frames.iter_mut().filter(|frame| frame.is_lost) {
            if self.window.is_full() {
                break;
            }
            frame.flight = self.window.on_sent(frame.len(), true, now);
            frame.is_lost = false;
            frame.is_retransmit = true;
            frame.retransmits = frame.retransmits.saturating_add(1);
            frame.last_sent = now;
            frame.last_number = self.sent;
            frames.extend(frame.bytes.clone());
        }
        frames
    }

    /// Whether a frame of `lane` is missing that this conn will send again.
    pub(crate) fn is_recovering(&self, lane: Lane) -> bool {
        self.overtaken().any(|frame| frame.lane == lane)
    }

    pub(super) fn may_retransmit(&self) -> bool {
        !self.window.is_full() && self.overtaken().any(|frame| frame.is_lost)
    }

    /// Notes that these datagrams take over from a conn that has ended, behind which messages have queued up.
    pub(crate) fn on_taken_over(&mut self, now: Instant) {
        self.catching_up_until = Some(now + CATCH_UP_TIMEOUT);
    }

    /// Whether another frame would move the oldest one out of the range on which an ack reports.
    pub(super) fn is_ack_range_full(&self) -> bool {
        // A backlog doubles the window until the link's queue overflows, and losses beyond the range are final.
        let rtt = self.window.rtt();
        let is_overshooting = Some(self.last_activity) < self.catching_up_until
            && rtt.latest() >= rtt.base() * 3 / 2 + GRANULARITY;
        let expects_losses = self.window.has_losses() || is_overshooting;
        let is_far_back = |frame: &SentFrame| {
            frame.lane != Lane::Urgent
                && (expects_losses || frame.piece.is_some())
                && self.highest[frame.lane as usize] - frame.counter >= ACK_RANGE
        };
        (expects_losses || self.datagram_pieces.is_some()) && self.frames.iter().any(is_far_back)
    }

    /// Whether the next frame has to ask for its ack, so that neither the window nor the range of an ack runs out.
    pub(crate) fn needs_ack(&self, lane: Lane, len: usize) -> bool {
        let is_range_short = self.window.has_losses() && self.frames.len() as u64 >= ACK_RANGE / 2;
        self.window.needs_ack(len)
            || (is_range_short && self.highest[lane as usize].is_multiple_of(ACK_RANGE / 8))
    }

    /// Returns when the next frame counts as lost.
    pub(super) fn loss_time(&self, timeouts: &AckTimeouts) -> Option<Instant> {
        self.overtaken().filter_map(|frame| self.lost_at(frame, timeouts)).min()
    }

    /// Returns how long an ack may take before a probe asks for it. That doubles up to `max`.
    pub(super) fn probe_timeout(&self, max: Duration) -> Duration {
        if self.window.unacked() == 0 {
            return max;
        }
        let is_prompt = self.window.has_asked() || self.probes > 0;
        let ack_delay = if is_prompt { Duration::ZERO } else { MAX_ACK_DELAY };
        (backed_off(2 * self.window.rtt().latest(), self.probes) + ack_delay).min(max)
    }

    /// The unacked frames that were first sent before one that is acked.
    fn overtaken(&self) -> impl Iterator<Item = &SentFrame> {
        self.frames.iter().take_while(|frame| frame.number < self.largest_acked)
    }

    /// Returns from when on a frame is not merely out of order; `None` unless a later one is acked.
    fn lost_at(&self, frame: &SentFrame, timeouts: &AckTimeouts) -> Option<Instant> {
        let max = timeouts.probe?;
        let wait = match frame.lane {
            Lane::Urgent => timeouts.silence,
            Lane::Bulk | Lane::Heavy => {
                backed_off(self.window.rtt().latest() * 5 / 4 + MAX_JITTER, frame.retransmits)
                    .min(max)
            }
        };
        (!frame.is_lost && frame.last_number < self.largest_acked).then(|| frame.last_sent + wait)
    }
}

fn backed_off(wait: Duration, attempts: u8) -> Duration {
    (wait + GRANULARITY).saturating_mul(1 << attempts.min(16))
}

/// The frames below its highest one on which an ack reports.
const ACK_RANGE: u64 = u64::BITS as u64;

/// How long a conn is careful with the backlog that it has taken over.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a frame is sent again before it may be given up, however long that takes.
const MIN_RETRANSMITS: u8 = 3;
/// The same for a piece. A message has up to 64, and is lost with any of them.
const MIN_PIECE_RETRANSMITS: u8 = 8;

/// By how much a datagram may fall behind later ones on a path with a short round trip.
const MAX_JITTER: Duration = Duration::from_millis(25);
