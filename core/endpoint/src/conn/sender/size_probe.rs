//! Sends the probes for a larger [packet size](crate::link::packet_size).

use rumormill_transport_api::Writer;
use tokio::time::Instant;

use super::FrameSender;
use crate::{
    conn::context::ConnContext,
    frame::{Kind, Lane, PAYLOAD_HEAD, padding::padding},
    link::OPEN,
};

impl FrameSender<'_> {
    /// Notes whether the next frame and the message behind it need more than a safe packet.
    pub(super) fn note_demand(&mut self, lane: Lane, now: Instant) {
        let size = self.state.sent_frames.packet_size();
        if self.wants_larger_packets || !size.is_check_due(now) {
            return;
        }
        let outbox = &self.context.peer.outbox;
        let behind =
            if outbox.used_lanes().has(lane) { PAYLOAD_HEAD + outbox.next_len(lane) } else { 0 };
        self.wants_larger_packets =
            self.piece.is_some() || self.payloads.len() + behind > self.room_in(size.safe());
    }

    /// Adds a probe to the batch, if the system allows larger packets than the conn uses.
    pub(super) fn probe_packet_size(&mut self, now: Instant) {
        let ConnContext { link, lane, max_frame, .. } = self.context;
        if !self.state.sent_frames.packet_size().is_check_due(now) || link.state() != OPEN {
            return;
        }
        let range = self.state.writer.as_ref().and_then(Writer::packet_range);
        let limit = range.map_or(0, |range| *range.end()).min(*max_frame);
        let round_trip = self.state.sent_frames.window().rtt().latest();
        if !self.state.sent_frames.packet_size_mut().check(limit, round_trip, now) {
            return;
        }
        debug_assert!(self.payloads.is_empty(), "no message travels in the probe");
        self.add_probe(self.room_in(limit));
        // Nothing waits for its ack, so its loss is neither congestion nor a stall.
        let counter = self.seal(*lane, false, now);
        self.state.sent_frames.packet_size_mut().on_probe_sent(*lane, counter, limit);
    }

    /// Adds a probe with `len` bytes of padding to the next frame.
    pub(super) fn add_probe(&mut self, len: usize) {
        let ConnContext { session, lane, .. } = self.context;
        let padding = padding(session.sealer.last_counter(*lane), len);
        self.payloads.push(lane.classes()[0], Kind::Probe, &padding);
    }
}
