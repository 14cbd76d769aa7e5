//! Chooses the messages of the next frame.

use rumormill_identity::SIGNATURE_LEN;
use tokio::time::Instant;

use super::FrameSender;
use crate::{
    conn::context::ConnContext,
    flow::queued::Queued,
    frame::{
        HEAD, Lane, MAX_ACK_BYTES, MAX_PAYLOADS, PAYLOAD_HEAD, Payload,
        encoded_payloads::EncodedPayloads,
        piece::{DATAGRAM_PIECE_HEAD, MAX_SHORT_MESSAGE, PIECE_HEAD},
    },
    peer::{
        outbox::{
            Passing, Room,
            long::{ConnCaps, Pieces, Turn},
        },
        unsent::GiveUp,
    },
    stats::Dropped,
};

impl FrameSender<'_> {
    /// Takes messages for one frame out of the outbox, or a piece of one. Returns their lane.
    pub(super) fn fill(&mut self, now: Instant) -> Option<Lane> {
        let ConnContext { shared, peer, session, link, .. } = self.context;
        if self.is_full() {
            return None;
        }
        let lanes = link.lanes().intersection(link.held());
        if lanes.intersection(peer.outbox.used_lanes()).is_empty() {
            return None;
        }
        let (caps, bytes, is_window_open) = self.capacity(now);
        let windowed = self.state.turns.into_iter().filter(|_| is_window_open);
        // An urgent message that is too long moves to another lane within this loop.
        let is_used = |lane: &Lane| lanes.intersection(peer.outbox.used_lanes()).has(*lane);
        for lane in [Lane::Urgent].into_iter().chain(windowed).filter(is_used) {
            if lane == Lane::Bulk && !self.claim_bulk_lane() {
                continue;
            }
            // Newer messages must not overtake those that are sent again.
            if self.is_taking_over(lane)
                || !self.is_in_range(lane, session.sealer.last_counter(lane) + 1)
            {
                continue;
            }
            let caps = ConnCaps { conn: self.state.holder_ids[lane as usize], ..caps };
            while self.payloads.is_empty() {
                if lane == Lane::Urgent && self.is_lossy() && !lanes.has(Lane::Heavy) {
                    self.divert(bytes.saturating_sub(PAYLOAD_HEAD));
                }
                if !self.fill_from(lane, &caps, bytes, now) {
                    break;
                }
            }
            if !self.payloads.is_empty() {
                if lane == Lane::Bulk {
                    // A transfer may have begun meanwhile.
                    self.claim_bulk_lane();
                }
                if lane == self.state.turns[0] {
                    self.state.turns.reverse();
                }
                if lane == Lane::Heavy {
                    shared.gossip_flows.on_taken();
                }
                return Some(lane);
            }
        }
        None
    }

    /// Takes up to `bytes` of one lane. Returns false if it has nothing to send now.
    fn fill_from(&mut self, lane: Lane, caps: &ConnCaps, bytes: usize, now: Instant) -> bool {
        let ConnContext { shared, peer, .. } = self.context;
        let is_urgent = lane == Lane::Urgent;
        let max_len = if is_urgent { caps.max_short } else { caps.max_whole };
        // Urgent frames pass the window, so it must not keep them short either.
        let least = if is_urgent && !self.is_lossy() { MIN_URGENT_FRAME } else { 0 };
        let bytes = bytes.max(least.min(self.max_message()));
        let room = Room { bytes, count: MAX_PAYLOADS - 4, max_len, passing: Passing::None };
        if peer.outbox.take(lane, room, &mut self.state.taken) && self.state.taken.is_empty() {
            if is_urgent {
                self.divert(max_len);
                return true;
            }
            let new_id = || shared.next_request_id();
            let claim = |id| peer.requests.claim_long(id);
            let (turn, given_up) = peer.outbox.next_turn(lane, caps, new_id, claim, now);
            peer.count_given_up(&given_up, Dropped::TooLarge, GiveUp::PeerRestarted);
            match turn {
                Turn::Piece(piece, sent) => {
                    piece.put(&mut self.payloads);
                    self.piece = Some(sent);
                    return true;
                }
                Turn::Whole(max_len, passing) => {
                    peer.outbox.take(
                        lane,
                        Room { max_len, passing, ..room },
                        &mut self.state.taken,
                    );
                }
                Turn::Withdrawn(request) => {
                    peer.drop_payload(&request, Dropped::Displaced);
                    return true;
                }
                Turn::Wait => (),
            }
        }
        let has_taken = !self.state.taken.is_empty();
        self.add_taken();
        has_taken
    }

    /// Returns what the conn carries now, the room for payloads in the next frame, and whether the window
    /// is open.
    fn capacity(&mut self, now: Instant) -> (ConnCaps, usize, bool) {
        let ConnContext { session, offer, max_frame, .. } = self.context;
        let room = |frame: usize| frame.min(*max_frame).saturating_sub(HEAD + SIGNATURE_LEN);
        let round_trip = self.state.sent_frames.window().rtt().base();
        let caps = |max_short, max_whole, pieces| ConnCaps {
            session: session.theirs.session,
            conn: 0,
            max_short,
            max_whole,
            max_message: offer.max_message,
            pieces,
            round_trip,
        };
        let fitting = self.max_message();
        self.state.sent_frames.window_at(now);
        let sent_frames = &self.state.sent_frames;
        let is_closing = self.ignores_window();
        let is_open = is_closing || !sent_frames.is_window_full();
        let window = sent_frames.window();
        // Pieces need their acks.
        let is_unacked = is_closing || sent_frames.is_read_paused();
        if self.is_lossy() {
            let bytes = self.room_in(self.packet_size());
            let fitting = fitting.min(bytes - PAYLOAD_HEAD);
            let max_piece =
                window.max_frame().max(MIN_DATAGRAM_PIECE).min(bytes - DATAGRAM_PIECE_HEAD);
            let max_whole = if is_unacked { fitting } else { window.max_whole(now).min(fitting) };
            return (caps(fitting, max_whole, Pieces::Datagrams(max_piece)), bytes, is_open);
        }
        let max_frame = room(self.max_gathered);
        let least = if is_closing { MIN_CLOSING_FRAME } else { 0 };
        let bytes = max_frame.min(window.max_frame().max(least));
        let max_piece = max_frame.saturating_sub(PIECE_HEAD + MAX_ACK_BYTES).min(bytes);
        debug_assert!(max_piece > 0, "the handshake refuses frames without room for a piece");
        let max_short = MAX_SHORT_MESSAGE.min(fitting);
        let max_whole = if is_unacked { max_short } else { window.max_whole(now).min(fitting) };
        (caps(max_short, max_whole, Pieces::Room(max_piece)), bytes, is_open)
    }

    /// Returns the length of the longest message that fits a frame, and that the peer accepts.
    pub(super) fn max_message(&self) -> usize {
        let fitting = self.context.max_frame.saturating_sub(HEAD + PAYLOAD_HEAD + SIGNATURE_LEN);
        fitting.min(self.context.offer.max_message)
    }

    /// Adds the taken messages to the next frame, except those that are too long for it and withdrawn requests.
    fn add_taken(&mut self) {
        let mut taken = std::mem::take(&mut self.state.taken);
        let max_len = self.max_message();
        let mut rest: usize = taken.iter().map(Queued::len).sum();
        for queued in taken.drain(..) {
            // A first buffer of short messages becomes the frame.
            if !self.payloads.is_empty() {
                self.payloads.reserve(rest);
            } else if matches!(queued, Queued::Single(..)) {
                self.payloads = EncodedPayloads::with_capacity(rest);
            }
            rest -= queued.len();
            match queued {
                Queued::Encoded(mut encoded) if encoded.largest() > max_len => {
                    std::iter::from_fn(|| encoded.pop())
                        .for_each(|payload| self.add_payload(&payload, max_len));
                }
                Queued::Encoded(encoded) => self.payloads.append(encoded),
                Queued::Single(payload, receipt) => {
                    self.add_payload(&payload, max_len);
                    self.receipts.extend(receipt.filter(|_| payload.bytes.len() <= max_len));
                }
            }
        }
        if taken.capacity() <= MAX_KEPT_ENTRIES {
            self.state.taken = taken;
        }
        if self.payloads.has_requests() {
            self.claim_requests();
        }
    }

    /// Notes that the requests in the next frame leave, and takes out those that must not.
    fn claim_requests(&mut self) {
        let ConnContext { peer, session, .. } = self.context;
        let mut refused = peer.requests.claim(self.payloads.request_ids(), session.theirs.session);
        if refused.is_empty() {
            return;
        }
        refused.sort_unstable();
        let mut all = std::mem::take(&mut self.payloads);
        while let Some(payload) = all.pop() {
            let id = payload.kind.request_id(&payload.bytes);
            if id.is_some_and(|id| refused.binary_search(&id).is_ok()) {
                peer.counters.dropped(payload.class, Dropped::Displaced, 1);
            } else {
                self.payloads.push(payload.class, payload.kind, &payload.bytes);
            }
        }
    }

    fn add_payload(&mut self, payload: &Payload, max_len: usize) {
        let peer = &self.context.peer;
        if payload.bytes.len() <= max_len {
            self.payloads.push(payload.class, payload.kind, &payload.bytes);
        } else {
            peer.drop_payload(payload, Dropped::TooLarge);
        }
    }

    /// Moves urgent messages that are longer than `max_len` to the lane of streams.
    fn divert(&mut self, max_len: usize) {
        let ConnContext { shared, peer, .. } = self.context;
        let mut displaced = Vec::new();
        if peer.outbox.divert(max_len, &mut displaced) {
            peer.drop_all(&displaced, Dropped::Displaced);
            shared.dials.dial_for(peer, Lane::Heavy);
            self.wants_larger_packets = true;
        }
    }
}

/// The length of the frames of a closing conn, so that a full outbox needs no more of them than are kept.
const MIN_CLOSING_FRAME: usize = 32 << 10;

/// The length up to which a stream gathers urgent messages, however small its window is.
const MIN_URGENT_FRAME: usize = 16 << 10;
/// The memory for taken messages that a conn keeps between frames.
const MAX_KEPT_ENTRIES: usize = 4;

/// The length to which a small window shortens a piece in a datagram.
const MIN_DATAGRAM_PIECE: usize = 1400;
