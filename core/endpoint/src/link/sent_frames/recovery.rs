//! Decides which datagrams are lost, and sends them again.
//!
//! As in RFC 9002, time alone proves no loss. A frame is lost once the peer has acked one that was sent after
//! it. If acks stop, a short probe asks for one, so a frame that is only late is never sent twice.

use std::mem::take;

use bytes::Bytes;
use tokio::time::{Duration, Instant};

use super::{AckTimeouts, SentFrame, SentFrames};
use crate::{
    ack::MAX_ACK_DELAY,
    frame::Lane,
    link::{ETHERNET_MTU, window::GRANULARITY},
};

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
            let is_urgent = self.frames[index].lane == Lane::Urgent;
            let is_outdated = is_urgent && !self.deserves_retransmit(&self.frames[index]);
            let frame = &mut self.frames[index];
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
            if let Some(len) = frame.packet_len() {
                self.packet_size.on_lost(len, self.window.size(), now);
            }
            // The fragments of a stream's frame may not pass either, and must not hold up newer messages for long.
            self.loses_fragments |= frame.wire_len > self.max_packet.max(ETHERNET_MTU)
                && frame.retransmits >= MIN_FRAGMENTED_RETRANSMITS
                && self.fragments_acked_at < Some(frame.sent);
            let is_hopeless =
                frame.retransmits >= MIN_RETRANSMITS && now - frame.sent >= timeouts.silence;
            if is_outdated || is_hopeless || frame.bytes.is_none() {
                given_up.extend(self.frames.remove(index).inspect(|frame| self.on_given_up(frame)));
            }
        }
        given_up
    }

    /// Whether frames of a stream that exceed a packet have proved not to pass, since the last call.
    pub(crate) fn take_loses_fragments(&mut self) -> bool {
        take(&mut self.loses_fragments)
    }

    /// Returns the datagrams of the lost frames for which the window has room. A probe has to follow them.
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
            match frame.split(&self.packet_size) {
                Some(fragments) => frames.extend(fragments),
                None => frames.extend(frame.bytes.clone()),
            }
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
        let is_awaited = frame.lane != Lane::Urgent
            || (frame.is_reported_missing && self.deserves_retransmit(frame));
        let wait = if is_awaited {
            let first = self.window.rtt().latest() * 5 / 4 + MAX_JITTER;
            // A frame that never arrives holds up the others until it is given up. With this bound its last
            // copy leaves just after 3 s by default, so a shorter fault loses nothing.
            let max = (first + GRANULARITY).clamp(max * 3 / 5, max);
            backed_off(first, frame.retransmits).min(max)
        } else {
            timeouts.silence
        };
        (!frame.is_lost && frame.last_number < self.largest_acked).then(|| frame.last_sent + wait)
    }
}

fn backed_off(wait: Duration, attempts: u8) -> Duration {
    (wait + GRANULARITY).saturating_mul(1 << attempts.min(16))
}

/// How often a frame is sent again before it may be given up, however long that takes. Even at 30 % loss, chance does
/// that to one packet in twenty million. So the path drops all packets of that size.
const MIN_RETRANSMITS: u8 = 13;
/// How often a frame that needs fragments is sent again before the path is taken to drop them.
const MIN_FRAGMENTED_RETRANSMITS: u8 = 5;

/// By how much a datagram may fall behind later ones on a path with a short round trip.
const MAX_JITTER: Duration = Duration::from_millis(25);
