//! Seals the next frames of a conn and writes them, under the lock of its state.
//!
//! The write loop does that, and so does a sender that [flushes](crate::link::unflushed) its messages.

mod fill;
mod retransmit;
mod size_probe;
mod too_large;

use std::{
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use rumormill_identity::SIGNATURE_LEN;
use rumormill_pool::internal::Direction;
use rumormill_transport_api::{Caps, Delivery, Writer};
use tokio::time::Instant;

use crate::{
    conn::context::ConnContext,
    error::TransferError,
    flow::receipt::Receipt,
    frame::{
        Class, HEAD, Kind, Lane, MESSAGE_HEAD, encoded_payloads::EncodedPayloads, piece::SentPiece,
    },
    link::{
        ABORTED, DRAINING, Flush, FlushIf, OPEN, Scope,
        sent_frames::{NextAction, SentFrame},
        state::{ConnState, Write},
        unflushed::MAX_FLUSHED_BYTES,
    },
    peer::{conns::ConnRole, dialer::DialReason},
    session::SessionKey,
};

/// Makes one batch of frames.
pub(super) struct FrameSender<'a> {
    context: &'a ConnContext,
    state: &'a mut ConnState,
    /// The session key that encrypts the frames; `None` if they are signed.
    sealing: Option<Arc<SessionKey>>,
    /// The length up to which a frame of a stream gathers messages.
    max_gathered: usize,
    /// The payloads of the next frame.
    payloads: EncodedPayloads,
    /// The piece among them, if there is one.
    piece: Option<SentPiece>,
    receipts: Vec<Receipt>,
    /// Whether there was more to send than fits a safe packet.
    wants_larger_packets: bool,
}

impl Flush for ConnContext {
    fn flush(&self, condition: FlushIf) -> bool {
        let state = &mut *self.link.lock();
        let is_idle = state.writer.is_some() && state.last_write == Write::Accepted;
        if !is_idle
            || self.link.state() != OPEN
            || (condition == FlushIf::Alone && !state.has_single_sender())
            || self.shared.tasks.is_paused()
        {
            return false;
        }
        // The sender may be on another runtime, or on none.
        let _entered = self.runtime.enter();
        let now = Instant::now();
        let Some(sender) = FrameSender::new(self, state, MAX_FLUSHED_BYTES, now) else {
            return false;
        };
        sender.send(NextAction::Wait(None), now);
        match self.after_send(state, now) {
            Some(NextAction::Wait(due)) => due.is_none_or(|due| due >= state.wakes_at),
            _ => false,
        }
    }
}

impl ConnContext {
    /// Counts the last batch, which the transport has accepted.
    pub(super) fn on_accepted(&self, state: &mut ConnState) {
        if let Write::Unfinished { frames, bytes } = state.last_write {
            state.last_write = Write::Accepted;
            self.counters.moved(Direction::Out, frames, bytes);
            self.shared.counters.carried(state.sent_frames.carried());
        }
    }

    /// Returns what the unacked frames need after a batch; `None` if there may be more to send.
    pub(super) fn after_send(&self, state: &ConnState, now: Instant) -> Option<NextAction> {
        let Self { peer, link, ack_timeouts, .. } = self;
        let is_done = state.last_write == Write::Accepted
            && link.state() == OPEN
            && link.lanes().intersection(peer.outbox.used_lanes()).is_empty()
            && !peer.has_retransmits()
            && !self.shared.tasks.is_closed();
        is_done.then(|| {
            state.sent_frames.next_action(&ack_timeouts.times(self.shared.slowdown_for(peer)), now)
        })
    }
}

impl<'a> FrameSender<'a> {
    /// Returns `None` if no session key may be used any more: the handshake of the next conn agrees on another.
    pub(super) fn new(
        context: &'a ConnContext,
        state: &'a mut ConnState,
        max_gathered: usize,
        now: Instant,
    ) -> Option<Self> {
        let ConnContext { shared, peer, session, link, key, lane, is_dialled, .. } = context;
        let mut sealing = None;
        if let Some(own) = key {
            // Each batch reads both clocks, since the machine may have been restored from a snapshot.
            let now = shared.config.clock.moment_at(now);
            let key = sealing.insert(session.keys.sealing(own, &mut state.key, now)?);
            let renews_key = *is_dialled && link.scope() != Scope::Relayed;
            // The handshake of a new conn agrees on the next key, which all conns to the peer then use.
            if renews_key && key.is_due(now) && session.keys.begin_renewal(now.monotonic) {
                shared.dials.request_dial(peer, ConnRole::of(*lane), DialReason::NewKey);
            }
        }
        Some(Self {
            context,
            state,
            sealing,
            max_gathered,
            payloads: EncodedPayloads::default(),
            piece: None,
            receipts: Vec::new(),
            wants_larger_packets: false,
        })
    }

    /// Seals a batch, and writes it if it is short and the transport takes it at once. Returns its bytes; `None`
    /// if there is nothing to send.
    pub(super) fn send(mut self, next: NextAction, now: Instant) -> Option<usize> {
        debug_assert_eq!(self.state.last_write, Write::Accepted);
        self.gather(next, now);
        let Self { context, state, .. } = self;
        if state.batch.is_empty() {
            return None;
        }
        let bytes = state.batch.bytes();
        state.last_write = Write::Unfinished { frames: state.batch.len(), bytes };
        if bytes <= MAX_FLUSHED_BYTES
            && context.link.state() != ABORTED
            && let Some(writer) = &mut state.writer
        {
            // Cancel-safe: the writer keeps the rest, and the write loop resumes it with its own waker.
            let mut no_task = Context::from_waker(Waker::noop());
            let written = pin!(writer.send(&mut state.batch)).poll(&mut no_task);
            match written {
                Poll::Ready(Ok(())) => context.on_accepted(state),
                Poll::Ready(Err(_)) => state.last_write = Write::Failed,
                Poll::Pending => (),
            }
        }
        Some(bytes)
    }

    /// Fills the batch: handshake messages, unacked frames of other conns, frames of messages, and
    /// acks or a probe if they are due.
    fn gather(&mut self, next: NextAction, now: Instant) {
        let ConnContext { link, .. } = self.context;
        let ConnState { batch, handshake_messages, sent_frames, .. } = &mut *self.state;
        handshake_messages.drain(..).for_each(|message| batch.push(message));
        if next == NextAction::Retransmit {
            batch.extend(sent_frames.take_retransmits(now));
        }
        self.send_retransmits(now);
        while let Some(lane) = self.fill(now) {
            self.state.last_message = now;
            self.note_demand(lane, now);
            let has_acks = self.has_room() && self.add_acks(lane);
            let is_ack_eliciting = !(has_acks && lane == Lane::Urgent);
            self.seal(lane, is_ack_eliciting, now);
            if !self.has_room_in_batch() {
                break;
            }
        }
        if self.is_lossy() {
            self.watch_too_long(now);
        }
        if self.wants_larger_packets {
            self.probe_packet_size(now);
        }
        // An ack or a probe has a counter, too. The peer's ack of it would cover the older frames that still wait.
        if !self.is_lossy() && self.is_taking_over(self.context.lane) {
            return;
        }
        let pending_acks = &mut self.state.pending_acks;
        let is_due = pending_acks.is_due() || (link.state() == DRAINING && pending_acks.make_due());
        let is_probe = matches!(next, NextAction::Probe | NextAction::Retransmit);
        if is_probe {
            let padding = self.state.sent_frames.take_padding();
            self.add_probe(padding);
            self.state.sent_frames.on_probe_sent(now);
        }
        if is_probe || (is_due && self.add_acks(self.context.lane)) {
            self.seal(self.context.lane, is_probe, now);
        }
    }

    /// Adds the pending acks to a frame of `lane`. Returns whether there were any.
    fn add_acks(&mut self, lane: Lane) -> bool {
        self.state.pending_acks.take(lane.classes()[0], &mut self.payloads)
    }

    /// Adds a probe to a frame of messages if the window or a transfer needs its ack. Returns whether the peer acks the
    /// frame at once.
    fn ask_for_ack(&mut self, lane: Lane) -> bool {
        if self.piece.is_some() {
            return true;
        }
        let len = HEAD + self.payloads.len() + MESSAGE_HEAD + SIGNATURE_LEN;
        // Gossip looks at its receipts, but does not wait for them.
        let is_awaited = lane == Lane::Bulk && !self.receipts.is_empty();
        let is_needed = lane != Lane::Urgent
            && self.payloads.messages() != [0; 3]
            && len <= self.context.max_frame
            && (is_awaited || self.state.sent_frames.window().needs_ack(len));
        if is_needed {
            self.payloads.push(lane.classes()[0], Kind::Probe, &[]);
        }
        is_needed
    }

    /// Adds the next frame to the batch. Returns its counter.
    fn seal(&mut self, lane: Lane, is_ack_eliciting: bool, now: Instant) -> u64 {
        let ConnContext { shared, session, link, .. } = self.context;
        debug_assert!(link.held().has(lane) || self.payloads.messages() == [0; 3]);
        let sealer = &session.sealer;
        let is_prompt = self.ask_for_ack(lane);
        let payloads = std::mem::take(&mut self.payloads);
        let receipts = std::mem::take(&mut self.receipts);
        let count = payloads.count();
        let messages = payloads.messages();
        if lane == Lane::Bulk {
            self.state.has_coalesced = messages[Class::Bulk as usize] > 1;
        }
        let is_encrypted_by_transport = self.context.is_encrypted_by_transport();
        let mut encryption = None;
        let (counter, frame) = match self.sealing.as_ref().filter(|_| !is_encrypted_by_transport) {
            Some(key) => {
                let counter = sealer.next_counter(lane);
                let position = self.state.sequence.advance();
                encryption = Some((key.clone(), position));
                (counter, key.seal_payloads((lane, counter), position, payloads))
            }
            None => {
                let sign = self.sealing.is_none().then_some(&shared.key);
                sealer.seal_payloads(lane, payloads, sign)
            }
        };
        tracing::trace!(?lane, counter, payloads = count, "sending a frame");
        // A frame that only has acks may get lost.
        if is_ack_eliciting || messages != [0; 3] {
            let sent_frame = SentFrame::new(lane, counter, frame.clone(), now)
                .with(messages, is_ack_eliciting)
                .with_piece(self.piece.take())
                .with_prompt_ack(is_prompt)
                .with_receipts(receipts)
                .with_encryption(encryption);
            self.state.sent_frames.on_sent(sent_frame);
            self.state.last_frame = now;
            link.expect_ack();
        }
        self.state.batch.push(frame);
        counter
    }

    /// Whether the transfers to the peer let this conn send bulk messages now.
    fn claim_bulk_lane(&self) -> bool {
        let ConnContext { shared, peer, session, .. } = self.context;
        if !peer.transfers.is_active() {
            return true;
        }
        if !self.is_lossy() {
            peer.transfers.bind_to(session.theirs.session);
            return true;
        }
        // Datagrams keep no order. The end of the dial wakes this conn.
        if peer.awaits_dial(ConnRole::Bulk) {
            return false;
        }
        // A stream that was reset says nothing about the next one.
        if !shared.tasks.is_closed() && peer.with_routes(|routes| routes.may_accept_stream()) {
            if peer.with_conns(|conns| conns.link(ConnRole::Bulk).is_none()) {
                tracing::debug!("a transfer waits for a new stream");
                shared.dials.request_dial(peer, ConnRole::Bulk, DialReason::Transfer);
            }
            return false;
        }
        peer.transfers.fail(|| TransferError::NoStream);
        true
    }

    /// Whether a stream has to wait for acks before it sends more messages.
    fn is_full(&self) -> bool {
        let ConnContext { link, .. } = self.context;
        !self.is_lossy() && link.state() == OPEN && self.state.sent_frames.is_full()
    }

    /// Whether the acks fit into the frame with the messages. They do not if a single message is
    /// already too long for a packet.
    fn has_room(&self) -> bool {
        let max_len = match self.context.info.caps.delivery {
            Delivery::Stream => self.context.max_frame,
            Delivery::Datagram => self.packet_size(),
        };
        self.payloads.is_empty()
            || HEAD + self.payloads.len() + self.state.pending_acks.max_len() + SIGNATURE_LEN
                <= max_len
    }

    /// Whether another datagram joins the batch, which its transport can send in one system call. Signatures
    /// would take too long under the lock.
    fn has_room_in_batch(&self) -> bool {
        self.is_lossy()
            && self.sealing.is_some()
            && self.context.link.state() != ABORTED
            && self.state.batch.bytes() + self.packet_size() <= Caps::DATAGRAM.max_message
    }

    fn packet_size(&self) -> usize {
        self.state.sent_frames.packet_size().current()
    }

    /// Returns the room for messages in a datagram of `packet` bytes. A probe may follow them.
    fn room_in(&self, packet: usize) -> usize {
        let signature = if self.sealing.is_some() { 0 } else { SIGNATURE_LEN };
        packet.saturating_sub(HEAD + signature + MESSAGE_HEAD)
    }

    /// Whether a stream sends all that it has at once, since it closes. Datagrams would overflow the link.
    fn ignores_window(&self) -> bool {
        self.context.link.state() != OPEN && !self.is_lossy()
    }

    fn is_lossy(&self) -> bool {
        self.context.is_lossy()
    }
}
