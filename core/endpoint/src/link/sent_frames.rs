//! The frames that were sent over a conn and not acked yet.
//!
//! Unacked frames outlive their connection, and the peer's replay window refuses those that had
//! arrived. Over datagrams, urgent messages are not retransmitted: a late probe is worthless, and
//! gossip repeats itself.

mod foreign_acks;
mod measurement;
mod packets;
mod pieces;
mod recovery;

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use rumormill_primitives::long_buffers;
use rumormill_transport_api::{Delivery, Timeouts};
use tokio::time::{Duration, Instant};

use self::{measurement::Measurement, pieces::DatagramPieces};
use crate::{
    ack::AnyAck,
    flow::{PROGRESS_TIMEOUT, receipt::Receipt},
    frame::{
        Frame, HEAD, Lane, Payload, Payloads, encoded_payloads::EncodedPayloads, is_plain,
        piece::SentPiece,
    },
    handshake_message,
    link::{
        ETHERNET_MTU, Stuck,
        packet_size::PacketSize,
        window::{AckTiming, Flight, MAX_WINDOW, SendWindow},
    },
    seal::replay_window,
    session::{Position, Sequence, SessionKey},
};

/// The frames that were sent over a conn and not acked yet, in order.
#[derive(Debug)]
pub(crate) struct SentFrames {
    /// Whether the frames are datagrams.
    is_lossy: bool,
    frames: VecDeque<SentFrame>,
    /// The total length of the frames whose bytes are kept.
    bytes: usize,
    /// The number of frames that the transport has not accepted yet.
    fresh: usize,
    /// The number of frames sent so far.
    sent: u64,
    /// The number of the latest acked frame.
    largest_acked: u64,
    /// When the last ack arrived.
    last_ack: Option<Instant>,
    /// When the latest acked frame was sent, or the conn was opened.
    worked_at: Instant,
    probed: Option<Instant>,
    /// The probes since the last ack.
    probes: u8,
    is_probe_requested: bool,
    measurement: Option<Box<Measurement>>,
    /// Whether frames of the peer, and so its acks, are not read at the moment.
    is_read_paused: bool,
    is_bulk_ack_repeated: bool,
    /// Whether a frame waits until older ones are acked.
    is_held_back: bool,
    highest: [u64; 3],
    last_activity: Instant,
    /// When a frame was last acked while half of the window was used.
    backlog_acked_at: Option<Instant>,
    window: SendWindow,
    /// For each lane; `None` until a piece is sent as a datagram.
    datagram_pieces: [Option<Box<DatagramPieces>>; 3],
    /// The length of the longest datagram that needs no IP fragments.
    max_packet: usize,
    /// When a longer frame was last acked, and whether such frames are only lost.
    fragments_acked_at: Option<Instant>,
    loses_fragments: bool,
    packet_size: PacketSize,
}

/// A sent frame, which may have to be sent again over another conn. Its receiver opens it only
/// once.
#[derive(Debug)]
pub(crate) struct SentFrame {
    pub(crate) lane: Lane,
    pub(crate) counter: u64,
    /// The encoded frame; `None` if there was no room to keep it.
    pub(crate) bytes: Option<Bytes>,
    /// The number of its messages in each class.
    pub(crate) messages: [u32; 3],
    /// Whether a transport has accepted it.
    pub(crate) is_carried: bool,
    /// Whether the peer has received it but could not open it, because it had restarted.
    pub(crate) is_unopened: bool,
    /// Whether it was sent more than once.
    is_retransmit: bool,
    /// Whether this conn has sent it in fragments.
    is_split: bool,
    /// Whether the peer has to ack it.
    is_ack_eliciting: bool,
    /// Whether the peer has acked later frames, but not this one.
    is_reported_missing: bool,
    /// Whether the peer acks it at once.
    is_prompt: bool,
    /// Whether it waits to be sent again over this conn, and how often it was.
    is_lost: bool,
    retransmits: u8,
    sent: Instant,
    /// When it was last sent.
    last_sent: Instant,
    /// Its number on the conn. Times do not suffice: a clock may show the same time twice.
    number: u64,
    /// The number of the latest frame when it was last sent.
    last_number: u64,
    /// The session key and the position with which it is encrypted, if it is.
    encryption: Option<(Arc<SessionKey>, Position)>,
    /// The piece that it has. Another conn cuts it from its message again, so only a datagram is kept.
    pub(crate) piece: Option<SentPiece>,
    flight: Flight,
    /// Its length as it was sent.
    pub(crate) wire_len: usize,
    receipts: Vec<Receipt>,
    /// The number of conns that have had time to carry it, and got no ack.
    pub(crate) stalled_conns: u8,
}

/// The result of an ack.
#[derive(Debug, Default)]
pub(crate) struct AckOutcome {
    /// The number of messages in each class of which the ack shows for the first time that they
    /// have left this node.
    pub(crate) carried: [u32; 3],
    /// The pieces that have arrived, in order.
    pub(crate) pieces: Vec<SentPiece>,
    /// The length of the longest frame that has arrived whole.
    pub(crate) longest: usize,
}

/// The unacked frames of a lane that is handed over.
#[derive(Debug)]
pub(crate) struct Unacked {
    /// Frames that may not have arrived, to be sent again.
    pub(crate) retransmits: VecDeque<SentFrame>,
    /// Frames that have not arrived, and are too old to be sent again.
    pub(crate) lost: Vec<SentFrame>,
}

/// How long a peer may take to ack a frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AckTimeouts {
    silence: Duration,
    /// Where frames may get lost, after what time to ask for a missing ack.
    probe: Option<Duration>,
}

/// What to do about the unacked frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextAction {
    /// Nothing until this time, or until something happens.
    Wait(Option<Instant>),
    /// Send [some](SentFrames::take_retransmits) again.
    Retransmit,
    /// Send a probe, which the peer acks at once.
    Probe,
    /// Close the conn: its peer has acked nothing for too long.
    Silent,
}

impl AckTimeouts {
    /// Returns after what time a frame without an ack is taken for lost.
    pub(crate) fn silence(&self) -> Duration {
        self.silence
    }

    pub(crate) fn times(self, factor: u32) -> Self {
        Self { silence: self.silence * factor, probe: self.probe.map(|probe| probe * factor) }
    }

    /// Returns the timeouts of conns of this kind. In a data centre the peer of a stream, which
    /// loses no frames while it lives, may be silent for 5 s; that of datagrams for 2 s.
    pub(crate) fn of(delivery: Delivery, timeouts: Timeouts) -> Self {
        match delivery {
            Delivery::Stream => Self { silence: timeouts.read, probe: None },
            Delivery::Datagram => {
                Self { silence: timeouts.read * 2 / 5, probe: Some(timeouts.read / 10) }
            }
        }
    }
}

impl SentFrame {
    pub(crate) fn new(lane: Lane, counter: u64, bytes: Bytes, now: Instant) -> Self {
        Self {
            lane,
            counter,
            wire_len: bytes.len(),
            bytes: Some(bytes),
            receipts: Vec::new(),
            messages: [0; 3],
            is_carried: false,
            is_unopened: false,
            is_retransmit: false,
            is_split: false,
            is_ack_eliciting: false,
            is_reported_missing: false,
            is_prompt: false,
            is_lost: false,
            retransmits: 0,
            sent: now,
            last_sent: now,
            number: 0,
            last_number: 0,
            encryption: None,
            piece: None,
            flight: Flight::default(),
            stalled_conns: 0,
        }
    }

    /// Sets the session key with which the frame is encrypted, if it is, and for which position.
    pub(crate) fn with_encryption(self, encryption: Option<(Arc<SessionKey>, Position)>) -> Self {
        Self { encryption, ..self }
    }

    /// Sets the piece that the frame has, if any.
    pub(crate) fn with_piece(self, piece: Option<SentPiece>) -> Self {
        Self { piece, ..self }
    }

    /// Sets whether the peer acks the frame at once.
    pub(crate) fn with_prompt_ack(self, is_prompt: bool) -> Self {
        Self { is_prompt, ..self }
    }

    pub(crate) fn with_receipts(self, receipts: Vec<Receipt>) -> Self {
        Self { receipts, ..self }
    }

    pub(crate) fn is_plain(&self) -> bool {
        self.bytes.as_ref().is_some_and(|bytes| is_plain(bytes))
    }

    /// Encrypts the frame with `key` as the next one of `sequence`. The peer may never have had the key
    /// before. The frame keeps its counter, so the peer opens it once.
    ///
    /// Returns `None` if that is not possible; the frame and the sequence are unchanged then.
    pub(crate) fn encrypt(
        &mut self,
        key: &Arc<SessionKey>,
        sequence: &mut Sequence,
    ) -> Option<Bytes> {
        let bytes = self.bytes.as_ref()?;
        let mut payloads = EncodedPayloads::default();
        payloads.push_encoded(&[&self.body(bytes)?]);
        let position = sequence.advance();
        let frame = key.seal_payloads((self.lane, self.counter), position, payloads);
        self.bytes = Some(frame.clone());
        self.encryption = Some((key.clone(), position));
        Some(frame)
    }

    /// Returns the payloads in the clear, if they are not signed.
    fn body(&self, bytes: &Bytes) -> Option<Bytes> {
        if is_plain(bytes) {
            return Some(bytes.slice(HEAD.min(bytes.len())..));
        }
        let (key, position) = self.encryption.as_ref()?;
        key.open_own(*position, bytes)
    }

    /// Sets the number of its messages in each class, and whether the peer has to ack the frame.
    pub(crate) fn with(mut self, messages: [u32; 3], is_ack_eliciting: bool) -> Self {
        self.messages = messages;
        self.is_ack_eliciting = is_ack_eliciting;
        self
    }

    /// Returns the frame as it is sent now over another conn.
    fn again(self, now: Instant) -> Self {
        let is_unopened = false;
        let sent = now;
        let last_sent = now;
        Self {
            is_ack_eliciting: true,
            sent,
            last_sent,
            is_retransmit: true,
            is_split: false,
            is_lost: false,
            retransmits: 0,
            is_unopened,
            ..self
        }
    }
}

impl SentFrames {
    pub(crate) fn new(delivery: Delivery, handshake_time: Duration, now: Instant) -> Self {
        Self {
            is_lossy: delivery == Delivery::Datagram,
            frames: VecDeque::new(),
            bytes: 0,
            fresh: 0,
            sent: 0,
            largest_acked: 0,
            last_ack: None,
            worked_at: now,
            probed: None,
            is_probe_requested: false,
            measurement: None,
            probes: 0,
            is_read_paused: false,
            is_bulk_ack_repeated: false,
            is_held_back: false,
            highest: [0; 3],
            last_activity: now,
            backlog_acked_at: None,
            window: SendWindow::new(delivery, handshake_time, now),
            datagram_pieces: Default::default(),
            max_packet: usize::MAX,
            fragments_acked_at: None,
            loses_fragments: false,
            packet_size: PacketSize::fixed(usize::MAX),
        }
    }

    pub(crate) fn set_max_packet(&mut self, max_packet: usize) {
        self.max_packet = max_packet;
    }

    /// Notes that a frame is about to be sent.
    pub(crate) fn on_sent(&mut self, frame: SentFrame) {
        self.sent += 1;
        // With nothing in flight, no ack could show that the peer has read on.
        self.is_bulk_ack_repeated &= self.window.unacked() > 0;
        self.begin_measurement(&frame);
        let flight = match frame.lane {
            Lane::Urgent => Flight::default(),
            Lane::Bulk | Lane::Heavy => {
                self.window.on_sent(frame.len(), frame.is_prompt, frame.sent)
            }
        };
        let is_datagram_piece = frame.has_datagram_piece();
        if let Some(piece) = frame.piece.filter(|_| is_datagram_piece) {
            self.pieces_of(frame.lane).on_sent(frame.counter, frame.wire_len, piece);
        }
        let bytes = frame.bytes.filter(|_| frame.piece.is_none() || is_datagram_piece);
        let frame = SentFrame { number: self.sent, last_number: self.sent, flight, bytes, ..frame };
        let highest = &mut self.highest[frame.lane as usize];
        *highest = (*highest).max(frame.counter);
        self.last_activity = frame.sent;
        self.bytes += frame.len();
        self.fresh += 1;
        self.frames.push_back(frame);
        // A frame that is not kept any more counts as arrived. So those of the window stay, or it would never fill.
        while self.frames.len() > MAX_FRAMES
            && (self.frames[0].lane == Lane::Urgent || self.frames.len() > MAX_WINDOW_FRAMES)
            && let urgent = self.frames.iter().position(|frame| frame.lane == Lane::Urgent)
            && let Some(first) = self.frames.remove(urgent.unwrap_or(0))
        {
            self.on_given_up(&first);
        }
        let mut whole = self.frames.iter_mut();
        while self.bytes > MAX_BYTES
            && let Some(oldest) = whole.next()
        {
            self.bytes -= oldest.len();
            oldest.bytes = None;
        }
    }

    fn on_removed(&mut self, frame: &SentFrame) {
        self.bytes -= frame.len();
        self.window.on_removed(frame.flight);
    }

    /// Returns the window as it is after the pause that may have passed.
    pub(crate) fn window_at(&mut self, now: Instant) -> &SendWindow {
        self.window.resume(now);
        &self.window
    }

    pub(crate) fn inherit_window(&mut self, size: usize) {
        self.window.inherit(size);
    }

    pub(crate) fn window(&self) -> &SendWindow {
        &self.window
    }

    /// Returns how long the next ack may take because of the bytes that have to arrive before it. Each ack
    /// is progress, so only the oldest frame counts.
    pub(crate) fn transfer_time(&self) -> Duration {
        let oldest = self.frames.iter().find(|frame| self.awaits_ack(frame));
        self.window.transfer_time(oldest.map_or(0, |oldest| oldest.wire_len))
    }

    /// Returns the lowest unacked counter of a lane.
    pub(crate) fn oldest(&self, lane: Lane) -> Option<u64> {
        self.frames.iter().find(|frame| frame.lane == lane).map(|frame| frame.counter)
    }

    /// Whether a counter is near enough to all unacked ones, and to one that is `waiting` for another conn. The peer
    /// does not open a frame below its replay window.
    pub(crate) fn admits(&mut self, lane: Lane, counter: u64, waiting: Option<u64>) -> bool {
        let width = if self.is_lossy { replay_window::MAX_WIDTH } else { replay_window::WIDTH };
        let is_near = self
            .oldest(lane)
            .into_iter()
            .chain(waiting)
            .all(|oldest| counter < oldest + width - SPARE_COUNTERS);
        self.is_held_back |= !is_near;
        is_near
    }

    /// Whether a frame was not [admitted](Self::admits) since the last ack.
    pub(crate) fn is_held_back(&self) -> bool {
        self.is_held_back
    }

    /// Notes that the transport has accepted all frames. Returns the number of messages in each
    /// class for which this is new.
    pub(crate) fn carried(&mut self) -> [u32; 3] {
        let mut messages = [0; 3];
        let batch = self.frames.iter_mut().rev().take(std::mem::take(&mut self.fresh));
        // A frame of a closed conn may have been accepted by its transport before.
        for frame in batch.filter(|frame| !frame.is_carried) {
            frame.is_carried = true;
            add(&mut messages, frame);
        }
        messages
    }

    /// Handles an ack, with the time at which the peer got its highest frame.
    pub(crate) fn on_ack(
        &mut self,
        ack: &AnyAck,
        arrival: Option<u32>,
        now: Instant,
    ) -> AckOutcome {
        if self.is_foreign(ack) {
            return self.on_foreign_ack(ack);
        }
        let lane = ack.lane();
        let has_arrived = |frame: &SentFrame| frame.lane == lane && ack.acks(frame.counter);
        self.is_held_back = false;
        self.end_measurement(ack, now);
        self.packet_size.on_ack(ack, now);
        let covered = self.covered_by(ack);
        let latest = self
            .frames
            .range(..covered)
            .rfind(|frame| has_arrived(frame))
            .map(|frame| frame.number);
        if lane == Lane::Bulk {
            self.is_bulk_ack_repeated = latest.is_none();
        }
        let had_backlog = self.window.unacked() >= self.window.size() / 2;
        if self.largest_acked < latest.unwrap_or_default() {
            let is_prompt =
                self.frames.range(..covered).any(|frame| frame.is_prompt && has_arrived(frame));
            self.measure_round_trip(latest, is_prompt, arrival, now);
        }
        self.largest_acked = self.largest_acked.max(latest.unwrap_or_default());
        let mut outcome = AckOutcome::default();
        let mut acked = 0;
        let later = self.frames.len() - covered;
        for _ in 0..covered {
            let Some(mut frame) = self.frames.pop_front() else { break };
            if has_arrived(&frame) {
                self.worked_at = self.worked_at.max(frame.sent);
                acked += frame.flight.len;
                if let Some(len) = frame.packet_len() {
                    outcome.longest = outcome.longest.max(len);
                    self.packet_size.on_passed(len);
                }
                self.on_arrived(frame, &mut outcome);
            } else {
                frame.is_reported_missing |= frame.lane == lane;
                self.frames.push_back(frame);
            }
        }
        self.frames.rotate_left(later);
        // Beyond a router, a frame may exceed the declared packet and still need no fragments.
        if outcome.longest > self.max_packet.max(ETHERNET_MTU) {
            self.fragments_acked_at = Some(now);
        }
        self.last_ack = Some(now);
        self.probed = None;
        self.probes = 0;
        if acked > 0 {
            self.window.on_acked(acked, now);
            self.backlog_acked_at = had_backlog.then_some(now).or(self.backlog_acked_at);
        }
        let is_missing = |lane| self.is_recovering(lane);
        if self.window.has_losses() && !is_missing(Lane::Heavy) && !is_missing(Lane::Bulk) {
            self.window.on_repaired(now);
        }
        outcome
    }

    /// Returns how many frames, from the oldest on, an ack may concern. Thousands of later ones may be in flight.
    fn covered_by(&self, ack: &AnyAck) -> usize {
        let of_lane = self.frames.iter().zip(1..).filter(|(frame, _)| frame.lane == ack.lane());
        let covered = of_lane.take_while(|(frame, _)| frame.counter <= ack.highest());
        covered.last().map_or(0, |(_, end)| end)
    }

    /// Releases a frame that the peer has, over whichever conn.
    fn on_arrived(&mut self, frame: SentFrame, outcome: &mut AckOutcome) {
        self.on_removed(&frame);
        if frame.has_datagram_piece() {
            self.pieces_of(frame.lane).on_acked(frame.counter, &mut outcome.pieces);
        } else {
            outcome.pieces.extend(frame.piece);
        }
        // The peer may have the beginning of a batch before the transport has accepted its end.
        if !frame.is_carried {
            add(&mut outcome.carried, &frame);
        }
        frame.receipts.into_iter().for_each(Receipt::on_acked);
        frame.bytes.into_iter().for_each(long_buffers::keep);
    }

    /// Measures the time from the frame with this number to its ack.
    fn measure_round_trip(
        &mut self,
        number: Option<u64>,
        is_prompt: bool,
        arrival: Option<u32>,
        now: Instant,
    ) {
        // After a retransmit, it is unknown which of the frames was acked (Karn's algorithm).
        let is_sample = |frame: &&SentFrame| Some(frame.number) == number && !frame.is_retransmit;
        let Some(frame) = self.frames.iter().find(is_sample) else { return };
        let timing = if !frame.is_ack_eliciting {
            AckTiming::Unbounded
        } else if is_prompt {
            AckTiming::Prompt
        } else {
            AckTiming::Delayed
        };
        self.window.on_sample(frame.flight, now - frame.sent, timing, arrival, now);
    }

    /// Returns what to do at `now`.
    pub(crate) fn next_action(&self, timeouts: &AckTimeouts, now: Instant) -> NextAction {
        if self.is_probe_requested {
            return NextAction::Probe;
        }
        let is_open =
            |frame: &&SentFrame| frame.is_ack_eliciting && self.largest_acked < frame.number;
        if self.may_retransmit() {
            return NextAction::Retransmit;
        }
        let next = self.loss_time(timeouts);
        let Some(oldest) = self.frames.iter().find(is_open) else { return NextAction::Wait(next) };
        let since = Some(oldest.sent).max(self.last_ack).unwrap_or(oldest.sent);
        let silent = since + timeouts.silence + self.transfer_time();
        if silent <= now {
            return NextAction::Silent;
        }
        let Some(interval) = timeouts.probe else { return NextAction::Wait(Some(silent)) };
        // The probes of many conns could fill a slow link. The timeout grows with the round trip, too.
        let interval = interval.max(self.window.rtt().latest() * 3 / 4);
        let probe = Some(since).max(self.probed).unwrap_or(since) + self.probe_timeout(interval);
        if probe <= now {
            NextAction::Probe
        } else {
            NextAction::Wait(next.into_iter().chain([probe, silent]).min())
        }
    }

    /// Returns when the last ack arrived.
    pub(crate) fn last_ack(&self) -> Option<Instant> {
        self.last_ack
    }

    /// Whether the last ack of bulk frames had nothing new, as those of a peer that waits for its inbox.
    pub(crate) fn is_bulk_ack_repeated(&self) -> bool {
        self.is_bulk_ack_repeated
    }

    pub(crate) fn backlog_acked_at(&self) -> Option<Instant> {
        self.backlog_acked_at
    }

    /// Returns when the conn was last known to work in both directions. An ack may be older than it seems.
    pub(crate) fn worked_at(&self) -> Instant {
        self.worked_at
    }

    /// Notes whether frames of the peer are still not read. They may contain acks.
    pub(crate) fn set_read_paused(&mut self, is_paused: bool, now: Instant) {
        self.is_read_paused = is_paused;
        self.last_ack = self.last_ack.max(Some(now));
    }

    pub(crate) fn is_read_paused(&self) -> bool {
        self.is_read_paused
    }

    /// Whether only urgent frames may be sent until an ack arrives.
    pub(crate) fn is_window_full(&self) -> bool {
        let has_max_frames = self.frames.len() + MAX_FRAMES >= MAX_WINDOW_FRAMES;
        let has_max_pieces = self.datagram_pieces.iter().flatten().any(|pieces| pieces.is_full());
        // Beyond these bounds, a lost datagram could not be repaired.
        if has_max_pieces || (self.is_lossy && (has_max_frames || self.bytes >= MAX_WINDOW)) {
            return true;
        }
        // A program that sends before it reads its full inbox would wait for its own acks for ever.
        !self.is_read_paused && (self.window.is_full() || has_max_frames)
    }

    /// Whether a stream must wait for acks before it sends more. Messages of frames that are not
    /// kept would be lost without being counted if the conn broke.
    pub(crate) fn is_full(&self) -> bool {
        MAX_FRAMES <= self.frames.len() + MAX_BATCH
    }

    /// Notes that a probe was sent.
    pub(crate) fn on_probe_sent(&mut self, now: Instant) {
        self.probed = Some(now);
        self.probes = self.probes.saturating_add(1);
        self.is_probe_requested = false;
    }

    /// Has a probe be the next action.
    pub(crate) fn request_probe(&mut self) {
        self.is_probe_requested = true;
    }

    /// Returns from when on the next ack could arrive; `None` if none is awaited.
    pub(crate) fn next_ack_at(&self) -> Option<Instant> {
        let oldest = self.frames.iter().find(|frame| self.awaits_ack(frame))?;
        let since = self.last_ack.map_or(oldest.sent, |last_ack| last_ack.max(oldest.sent));
        Some(since + self.transfer_time())
    }

    /// Like [`next_ack_at`](Self::next_ack_at), but `None` if messages would be lost with the conn because
    /// their frame was not kept.
    pub(crate) fn ack_expected_at(&self) -> Option<Instant> {
        let oldest = self.frames.iter().find(|frame| self.awaits_ack(frame))?;
        self.next_ack_at().filter(|_| oldest.bytes.is_some() || oldest.piece.is_some())
    }

    /// Describes the unacked frames if the next ack is overdue. Otherwise they are only in flight.
    pub(crate) fn stuck(&self, now: Instant) -> Option<Stuck> {
        let oldest = self.frames.iter().find(|frame| self.awaits_ack(frame))?;
        let overdue_at = oldest.sent + self.transfer_time() + PROGRESS_TIMEOUT;
        let len = self.frames.iter().map(|frame| frame.wire_len).max()?;
        (now >= overdue_at).then_some(Stuck { len, worked_at: self.worked_at, overdue_at })
    }

    /// Notes that the peer has received the frame that ends with `token`, and could not open it.
    /// Returns whether there is such a frame. The peer could not open the frames after it either;
    /// those that were sent before, over another conn, may have been opened then.
    pub(crate) fn on_stateless_reset(&mut self, token: &handshake_message::ResetToken) -> bool {
        let ends = |frame: &SentFrame| {
            frame.bytes.as_ref().and_then(|bytes| handshake_message::reset_token(bytes)).as_ref()
                == Some(token)
        };
        let from = self.frames.iter().position(ends);
        let behind = self.frames.iter_mut().skip(from.unwrap_or(usize::MAX));
        behind.for_each(|frame| frame.is_unopened = !frame.is_retransmit);
        from.is_some()
    }

    /// Whether the transport has accepted all frames, and none needs an ack.
    pub(crate) fn is_settled(&self) -> bool {
        self.frames.iter().all(|frame| frame.is_carried && !self.awaits_ack(frame))
    }

    /// Whether the peer still has to ack a frame.
    fn awaits_ack(&self, frame: &SentFrame) -> bool {
        frame.is_ack_eliciting && self.largest_acked < frame.number
    }

    /// Returns when the last frame was sent that did not only carry acks, or when the last ack
    /// arrived. The peer repeats acks only while its application is slow to take messages.
    pub(crate) fn last_activity(&self) -> Instant {
        self.last_ack.unwrap_or(self.last_activity).max(self.last_activity)
    }

    /// Removes all frames of a conn for which no more acks can arrive. Returns those that were
    /// reported missing; the others count as arrived.
    pub(crate) fn take_missing(&mut self) -> Vec<SentFrame> {
        self.bytes = 0;
        self.fresh = 0;
        std::mem::take(&mut self.frames)
            .into_iter()
            .filter(|frame| frame.is_reported_missing)
            .collect()
    }

    /// Removes all frames of a lane. The ack of an urgent datagram may get lost or was not requested, so an
    /// old one counts as arrived, unless the peer has reported it missing.
    pub(crate) fn take_unacked(
        &mut self,
        lane: Lane,
        timeouts: &AckTimeouts,
        now: Instant,
    ) -> Unacked {
        self.fresh = self.frames.iter().rev().take(self.fresh).filter(|it| it.lane != lane).count();
        self.datagram_pieces[lane as usize] = None;
        let (taken, kept) =
            std::mem::take(&mut self.frames).into_iter().partition(|frame| frame.lane == lane);
        self.frames = kept;
        let may_expire = timeouts.probe.is_some() && lane == Lane::Urgent;
        let mut retransmits = VecDeque::new();
        let mut lost = Vec::new();
        for mut frame in taken {
            self.on_removed(&frame);
            // A lane can move several times within a moment, as when both sides dial.
            if now - frame.sent >= PROGRESS_TIMEOUT {
                frame.stalled_conns = frame.stalled_conns.saturating_add(1);
            }
            let is_recent = now - frame.last_sent <= timeouts.silence;
            if !may_expire || !frame.is_carried || self.awaits_ack(&frame) || is_recent {
                retransmits.push_back(frame);
            } else if frame.is_reported_missing {
                lost.push(frame);
            }
        }
        Unacked { retransmits, lost }
    }
}

impl SentFrame {
    /// Returns the payloads, if the encoded frame was kept.
    pub(crate) fn payloads(&self) -> Vec<Payload> {
        let Some(bytes) = &self.bytes else { return Vec::new() };
        let payloads = match self.body(bytes) {
            Some(body) => Some(Payloads::of(body, 0, self.lane)),
            None => Frame::parse(bytes.clone()).ok().map(|frame| frame.payloads()),
        };
        payloads.into_iter().flatten().flatten().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.as_ref().map_or(0, Bytes::len)
    }

    fn has_datagram_piece(&self) -> bool {
        self.piece.is_some_and(|piece| piece.is_datagram)
    }
}

fn add(messages: &mut [u32; 3], frame: &SentFrame) {
    messages.iter_mut().zip(frame.messages).for_each(|(sum, more)| *sum += more);
}

/// The part of the replay window that is left for frames which only have acks.
const SPARE_COUNTERS: u64 = 64;
/// The maximum number of frames that are kept for a conn. The oldest ones beyond it count as
/// arrived.
const MAX_FRAMES: usize = 1024;
/// The same while the oldest is not urgent, since a window holds many datagrams. It counts as full while there is
/// still room for [`MAX_FRAMES`] urgent ones.
const MAX_WINDOW_FRAMES: usize = 8192;
/// The room that is left for the frames of a batch.
const MAX_BATCH: usize = 4;
/// The maximum number of bytes that are kept for a conn: the largest window, and the frame that exceeds it. Only a
/// conn that closes or does not read sends more. Its oldest frames then lose their bytes, and cannot be sent again.
const MAX_BYTES: usize = MAX_WINDOW + (16 << 20);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ack::{Ack, RangeAck};

    const LANE: Lane = Lane::Urgent;

    fn timeouts(delivery: Delivery) -> AckTimeouts {
        AckTimeouts::of(delivery, Timeouts::lan())
    }

    fn frame(counter: u64, now: Instant) -> SentFrame {
        SentFrame::new(LANE, counter, vec![counter as u8; 100].into(), now).with([0, 1, 0], true)
    }

    fn ack(highest: u64, seen: u64) -> AnyAck {
        AnyAck::Bitmap(Ack { lane: LANE, highest, seen })
    }

    /// Returns an ack with ranges that names one frame.
    pub(super) fn range_ack(lane: Lane, counter: u64) -> AnyAck {
        AnyAck::Ranges(RangeAck::new(lane, counter))
    }

    #[test]
    fn a_frame_that_fits_an_ethernet_packet_does_not_show_that_fragments_pass() {
        let now = Instant::now();
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::ZERO, now);
        sent_frames.set_max_packet(1200);
        for (counter, len, expected) in [(1, 1400, None), (2, 3000, Some(now))] {
            sent_frames.on_sent(SentFrame::new(Lane::Bulk, counter, vec![0; len].into(), now));
            sent_frames.on_ack(&range_ack(Lane::Bulk, counter), None, now);
            assert_eq!(sent_frames.fragments_acked_at, expected, "{len}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn acked_frames_are_removed() {
        let (mut now, timeouts) = (Instant::now(), timeouts(Delivery::Stream));
        let mut sent_frames = SentFrames::new(Delivery::Stream, Duration::ZERO, now);
        assert_eq!(sent_frames.next_action(&timeouts, now), NextAction::Wait(None));
        (1..4).for_each(|counter| sent_frames.on_sent(frame(counter, now)));
        assert_eq!(sent_frames.carried(), [0, 3, 0]);
        assert_eq!(sent_frames.carried(), [0, 0, 0], "counted once");
        now += Duration::from_secs(4);
        sent_frames.on_sent(frame(4, now));
        let outcome = sent_frames.on_ack(&ack(4, 0b111), None, now);
        assert_eq!(outcome.carried, [0, 1, 0]);
        assert_eq!(sent_frames.next_action(&timeouts, now), NextAction::Wait(None));
        assert!(sent_frames.take_unacked(LANE, &timeouts, now).retransmits.is_empty());
    }

    #[test]
    fn a_repeated_bulk_ack_counts_until_the_peer_reads_on() {
        let now = Instant::now();
        let mut sent_frames = SentFrames::new(Delivery::Stream, Duration::ZERO, now);
        for counter in [1, 2] {
            sent_frames.on_sent(SentFrame { lane: Lane::Bulk, ..frame(counter, now) });
        }
        for (lane, highest, expected) in [
            (Lane::Bulk, 1, false),
            (Lane::Urgent, 1, false),
            (Lane::Bulk, 1, true),
            (Lane::Bulk, 2, false),
            (Lane::Bulk, 2, true),
        ] {
            sent_frames.on_ack(&AnyAck::Bitmap(Ack { lane, highest, seen: 0 }), None, now);
            assert_eq!(sent_frames.is_bulk_ack_repeated(), expected, "{lane:?} {highest}");
        }
        sent_frames.on_sent(SentFrame { lane: Lane::Bulk, ..frame(3, now) });
        assert!(!sent_frames.is_bulk_ack_repeated(), "that was before this frame");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_without_acks_is_silent() {
        let (start, timeouts) = (Instant::now(), timeouts(Delivery::Stream));
        let mut sent_frames = SentFrames::new(Delivery::Stream, Duration::ZERO, start);
        sent_frames.on_sent(frame(1, start));
        sent_frames.on_sent(frame(2, start + Duration::from_secs(3)));
        let at = |seconds: u64| start + Duration::from_millis(seconds * 1000 + 10);
        assert!(matches!(sent_frames.next_action(&timeouts, at(4)), NextAction::Wait(Some(_))));
        assert_eq!(sent_frames.next_action(&timeouts, at(5)), NextAction::Silent);
        sent_frames.on_ack(&ack(1, 0), None, at(5));
        assert!(
            matches!(sent_frames.next_action(&timeouts, at(19)), NextAction::Wait(Some(_))),
            "it lives, and twice its round trip of 5 s is added to the timeout"
        );
        assert_eq!(sent_frames.next_action(&timeouts, at(21)), NextAction::Silent);
        assert_eq!(sent_frames.take_unacked(LANE, &timeouts, start).retransmits.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn probes_are_sent_before_a_datagram_conn_is_silent() {
        let (start, timeouts) = (Instant::now(), timeouts(Delivery::Datagram));
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::ZERO, start);
        sent_frames.on_sent(frame(1, start));
        let mut probes = Vec::new();
        let mut now = start;
        loop {
            match sent_frames.next_action(&timeouts, now) {
                NextAction::Wait(Some(until)) => now = until,
                NextAction::Wait(None) | NextAction::Retransmit => panic!("an urgent one is open"),
                NextAction::Probe => {
                    probes.push((now - start).as_millis());
                    sent_frames.on_probe_sent(now);
                }
                NextAction::Silent => break,
            }
        }
        assert_eq!((&probes[..3], (now - start).as_millis()), (&[500, 1000, 1500][..], 2006));
    }

    #[tokio::test(start_paused = true)]
    async fn bulk_datagrams_are_sent_again() {
        let (start, timeouts) = (Instant::now(), timeouts(Delivery::Datagram));
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::from_millis(40), start);
        sent_frames.on_sent(frame(1, start));
        sent_frames.on_sent(SentFrame { lane: Lane::Bulk, ..frame(2, start) });
        sent_frames.on_sent(SentFrame { lane: Lane::Bulk, ..frame(3, start) });
        let half = start + Duration::from_millis(500);
        sent_frames.take_lost(&timeouts, half);
        assert_eq!(sent_frames.next_action(&timeouts, half), NextAction::Probe, "late is not lost");
        let acked = start + Duration::from_millis(40);
        sent_frames.on_ack(&range_ack(Lane::Bulk, 3), None, acked);
        let due = start + Duration::from_millis(77);
        assert_eq!(sent_frames.next_action(&timeouts, acked), NextAction::Wait(Some(due)));
        sent_frames.take_lost(&timeouts, due);
        assert_eq!(
            sent_frames.next_action(&timeouts, due),
            NextAction::Probe,
            "it may be out of order"
        );
        sent_frames.on_probe_sent(due);
        sent_frames.on_sent(frame(4, due));
        let due = due + Duration::from_millis(40);
        sent_frames.on_ack(&range_ack(LANE, 4), None, due);
        sent_frames.on_ack(&range_ack(LANE, 1), None, due);
        let window = sent_frames.window.size();
        assert!(sent_frames.take_lost(&timeouts, due).is_empty());
        assert_eq!(sent_frames.window.size(), window * 7 / 10);
        assert_eq!(sent_frames.next_action(&timeouts, due), NextAction::Retransmit);
        assert_eq!(sent_frames.take_retransmits(due), [vec![2; 100]]);
        sent_frames.take_lost(&timeouts, half);
        assert!(sent_frames.take_retransmits(half).is_empty(), "no later frame is acked");
        assert!(!sent_frames.on_stateless_reset(&[9; 16]));
        sent_frames.on_stateless_reset(&[2; 16]);
        let retransmits = sent_frames.take_unacked(Lane::Bulk, &timeouts, half).retransmits;
        assert!(
            retransmits.iter().all(|frame| !frame.is_unopened),
            "the first may have been opened"
        );
    }

    #[test]
    fn a_packet_that_never_arrives_is_given_up_soon_after_a_short_fault_would_have_ended() {
        let start = Instant::now();
        let timeouts = timeouts(Delivery::Datagram);
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::from_millis(1), start);
        sent_frames.set_max_packet(1200);
        sent_frames.on_sent(SentFrame { lane: Lane::Bulk, ..frame(1, start) });
        let given_up = (1..=350).find_map(|counter| {
            let now = start + Duration::from_millis(10 * counter);
            sent_frames.on_sent(frame(counter, now));
            sent_frames.on_ack(&range_ack(LANE, counter), None, now);
            let mut given_up = sent_frames.take_lost(&timeouts, now);
            sent_frames.take_retransmits(now);
            given_up.pop()
        });
        let last_sent = given_up.expect("it is given up within 3.5 s").last_sent - start;
        assert!(last_sent > Duration::from_secs(3), "{last_sent:?}");
    }

    #[test]
    fn a_packet_on_a_long_path_may_be_a_quarter_of_a_round_trip_late() {
        let start = Instant::now();
        let round_trip = Duration::from_millis(300);
        let timeouts = timeouts(Delivery::Datagram);
        let mut sent_frames = SentFrames::new(Delivery::Datagram, round_trip, start);
        sent_frames.on_sent(SentFrame { lane: Lane::Bulk, ..frame(1, start) });
        sent_frames.on_sent(frame(1, start));
        sent_frames.on_ack(&range_ack(LANE, 1), None, start + round_trip);
        assert!(sent_frames.loss_time(&timeouts) >= Some(start + round_trip * 5 / 4));
    }

    #[tokio::test(start_paused = true)]
    async fn a_datagram_that_later_ones_overtook_is_lost() {
        let (start, timeouts) = (Instant::now(), timeouts(Delivery::Datagram));
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::ZERO, start);
        sent_frames.on_sent(frame(1, start));
        let later = start + Duration::from_secs(3);
        sent_frames.on_sent(frame(2, later));
        sent_frames.carried();
        let outcome = sent_frames.on_ack(&range_ack(LANE, 2), None, later);
        assert_eq!((outcome.carried, sent_frames.take_lost(&timeouts, later).len()), ([0; 3], 1));
        assert_eq!(sent_frames.next_action(&timeouts, later), NextAction::Wait(None));
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_reported_missing_is_lost_even_if_its_lane_is_handed_over() {
        let (start, timeouts) = (Instant::now(), timeouts(Delivery::Datagram));
        let later = start + Duration::from_secs(90);
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::ZERO, start);
        (1..=2).for_each(|counter| sent_frames.on_sent(frame(counter, start)));
        sent_frames.carried();
        sent_frames.on_ack(&range_ack(LANE, 2), None, start);
        let lost = sent_frames.take_unacked(LANE, &timeouts, later).lost;
        let counters: Vec<u64> = lost.iter().map(|frame| frame.counter).collect();
        assert_eq!(counters, [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_overtaken_datagram_is_lost_without_further_acks() {
        let (start, timeouts) = (Instant::now(), timeouts(Delivery::Datagram));
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::ZERO, start);
        sent_frames.on_sent(frame(1, start));
        sent_frames.on_sent(frame(2, start));
        sent_frames.on_ack(&range_ack(LANE, 2), None, start);
        assert!(sent_frames.take_lost(&timeouts, start).is_empty(), "it may be late");
        let due = start + timeouts.silence;
        assert_eq!(sent_frames.next_action(&timeouts, start), NextAction::Wait(Some(due)));
        assert_eq!(sent_frames.take_lost(&timeouts, due).len(), 1);
        assert_eq!(sent_frames.next_action(&timeouts, due), NextAction::Wait(None));
    }

    #[test]
    fn the_frames_of_the_largest_window_can_be_sent_again() {
        let now = Instant::now();
        let mut sent_frames = SentFrames::new(Delivery::Stream, Duration::ZERO, now);
        let bytes = Bytes::from(vec![0; 1 << 20]);
        for counter in 0..=MAX_WINDOW / bytes.len() {
            sent_frames.on_sent(SentFrame::new(Lane::Bulk, counter as u64, bytes.clone(), now));
        }
        let retransmits =
            sent_frames.take_unacked(Lane::Bulk, &timeouts(Delivery::Stream), now).retransmits;
        assert!(retransmits.iter().map(SentFrame::len).sum::<usize>() > MAX_WINDOW);
    }

    #[tokio::test(start_paused = true)]
    async fn unacked_frames_are_bounded() {
        let now = Instant::now();
        let mut sent_frames = SentFrames::new(Delivery::Stream, Duration::ZERO, now);
        let bytes = Bytes::from(vec![0; 64 << 10]);
        for counter in 1..=2 * MAX_FRAMES as u64 {
            sent_frames.on_sent(SentFrame::new(LANE, counter, bytes.clone(), now));
            sent_frames.carried();
        }
        let retransmits =
            sent_frames.take_unacked(LANE, &timeouts(Delivery::Stream), now).retransmits;
        let whole = retransmits.iter().filter(|frame| frame.bytes.is_some()).count();
        assert_eq!((retransmits.len(), whole), (MAX_FRAMES, MAX_BYTES / bytes.len()));
        assert!(retransmits.back().is_some_and(|youngest| youngest.bytes.is_some()));
    }

    #[tokio::test(start_paused = true)]
    async fn frames_that_a_restarted_peer_could_not_open_are_marked() {
        let now = Instant::now();
        let mut sent_frames = SentFrames::new(Delivery::Datagram, Duration::ZERO, now);
        sent_frames.on_sent(frame(1, now));
        sent_frames.on_sent(frame(2, now));
        sent_frames.on_sent(frame(3, now).again(now));
        assert!(!sent_frames.on_stateless_reset(&[9; 16]));
        assert!(sent_frames.on_stateless_reset(&[2; 16]));
        let unopened: Vec<bool> = sent_frames
            .take_unacked(LANE, &timeouts(Delivery::Datagram), now)
            .retransmits
            .iter()
            .map(|frame| frame.is_unopened)
            .collect();
        assert_eq!(unopened, [false, true, false], "the last may have been opened before");
    }
}
