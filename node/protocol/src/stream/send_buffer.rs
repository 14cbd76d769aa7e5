//! The bytes of a stream that were written and are not acked yet. Pure.

use std::{
    collections::VecDeque,
    mem::{replace, take},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use tokio::time::Instant;

use super::{
    congestion::{Congestion, Sample},
    recv_buffer::{INITIAL_WINDOW, MAX_WINDOW},
};
use crate::wire::{Ack, DATA_HEAD, Data};

/// The sending direction of a stream.
#[derive(Debug)]
pub(crate) struct SendBuffer {
    /// The id of the stream at its peer.
    stream: u64,
    /// The length of the longest piece that the link carries, and of the next ones.
    max_piece: usize,
    piece_len: usize,
    /// The length of a piece that makes other messages wait only briefly.
    link_piece: usize,
    /// Pieces that were never sent, each behind room for its head.
    unsent: VecDeque<BytesMut>,
    in_flight: VecDeque<Piece>,
    /// The buffers of acked pieces, while more are written. New ones would cost page faults.
    spare: Vec<BytesMut>,
    /// How many of the first pieces in flight may have to be retransmitted.
    missing: usize,
    /// Positions in the stream. `sent` and `acked` count its end, too.
    written: u64,
    flushed: u64,
    sent: u64,
    acked: u64,
    limit: u64,
    /// The position at which the window was last given back.
    released_at: Option<u64>,
    /// The end of the last piece that has asked for an ack.
    asked: u64,
    /// What the pieces in flight count for in the congestion window.
    unacked: u64,
    is_shut_down: bool,
    round_trip: Duration,
}

#[derive(Debug)]
struct Piece {
    /// The position behind it.
    end: u64,
    message: Bytes,
    /// What it counts for in the congestion window.
    len: u64,
    sent_at: Instant,
    /// The bytes of all streams that were in flight with it; `None` if it has asked for no ack.
    in_flight: Option<u64>,
    is_missing: bool,
    was_retransmitted: bool,
}

impl SendBuffer {
    pub(crate) fn new(stream: u64, max_message: usize) -> Self {
        let max_piece = max_message.saturating_sub(DATA_HEAD).clamp(1, MAX_PIECE);
        Self {
            stream,
            max_piece,
            piece_len: max_piece,
            link_piece: max_piece,
            unsent: VecDeque::new(),
            in_flight: VecDeque::new(),
            spare: Vec::new(),
            missing: 0,
            written: 0,
            flushed: 0,
            sent: 0,
            acked: 0,
            limit: INITIAL_WINDOW,
            released_at: None,
            asked: 0,
            unacked: 0,
            is_shut_down: false,
            round_trip: INITIAL_ROUND_TRIP,
        }
    }

    /// Limits the next pieces to what suits the speed of the link.
    pub(crate) fn set_link_piece(&mut self, len: usize) {
        self.link_piece = self.max_piece.min(len);
        self.piece_len = self.piece_len.min(len);
    }

    /// Takes as many bytes as fit the window and one piece. Returns their number.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> usize {
        let len = bytes.len().min(self.room() as usize);
        let max = DATA_HEAD + self.piece_len;
        if len == 0 {
            return 0;
        }
        if self.unsent.back().is_none_or(|piece| piece.len() >= max) {
            // While much is written, the piece will be filled.
            let capacity = if self.unsent.is_empty() { max.min(DATA_HEAD + len) } else { max };
            let spare = self.spare.pop().filter(|spare| spare.capacity() / 2 <= capacity);
            let mut piece = spare.unwrap_or_else(|| BytesMut::with_capacity(capacity));
            piece.resize(DATA_HEAD, 0);
            self.unsent.push_back(piece);
        }
        let piece = self.unsent.back_mut().expect("invariant: one was added above");
        let len = len.min(max - piece.len());
        piece.extend_from_slice(&bytes[..len]);
        self.written += len as u64;
        len
    }

    /// Whether a writer that waits should go on. It then writes several pieces.
    pub(crate) fn has_room(&self) -> bool {
        self.room() > 0 && self.unsent.len() <= UNSENT_PIECES / 2
    }

    /// Marks the bytes so far as those that have to arrive even if the stream is dropped.
    pub(crate) fn flush(&mut self) {
        self.flushed = self.written;
    }

    /// Returns how many written bytes were never sent. They fit the peer's window, so they do not wait for its reader.
    pub(crate) fn unsent_len(&self) -> u64 {
        self.written.saturating_sub(self.sent)
    }

    /// Whether the peer has what a flush or a shutdown has promised it.
    pub(crate) fn is_delivered(&self) -> bool {
        if self.is_shut_down { self.is_done() } else { self.acked >= self.flushed }
    }

    pub(crate) fn shut_down(&mut self) {
        self.is_shut_down = true;
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.is_shut_down
    }

    /// Whether the peer has all bytes that were written.
    pub(crate) fn is_acked(&self) -> bool {
        self.acked >= self.written
    }

    /// Whether the peer has all bytes and the end.
    pub(crate) fn is_done(&self) -> bool {
        self.acked > self.written
    }

    /// Whether an ack is awaited, for what was sent or for a larger window.
    pub(crate) fn awaits_ack(&self) -> bool {
        self.acked < self.sent || (self.sent == self.limit && !self.is_shut_down)
    }

    /// Returns the position up to which the peer has the bytes.
    pub(crate) fn acked(&self) -> u64 {
        self.acked
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    pub(crate) fn unacked(&self) -> u64 {
        self.unacked
    }

    pub(crate) fn has_missing(&self) -> bool {
        self.missing > 0
    }

    pub(crate) fn has_next(&self) -> bool {
        self.has_missing() || self.sent < self.written + u64::from(self.is_shut_down)
    }

    /// Returns the next piece to retransmit.
    pub(crate) fn next_missing(&mut self, now: Instant) -> Option<Bytes> {
        let Some(piece) = self.in_flight.iter_mut().take(self.missing).find(|it| it.is_missing)
        else {
            self.missing = 0;
            return None;
        };
        piece.is_missing = false;
        piece.was_retransmitted = true;
        piece.sent_at = now;
        Some(piece.message.clone())
    }

    /// Returns the next new piece or the end, and adds it to the congestion window.
    pub(super) fn next(&mut self, congestion: &mut Congestion, now: Instant) -> Option<Bytes> {
        if self.sent >= self.written + u64::from(self.is_shut_down) {
            return None;
        }
        let mut piece = self.unsent.pop_front().unwrap_or_else(|| BytesMut::zeroed(DATA_HEAD));
        let mut data = Data::empty(self.sent);
        self.sent += (piece.len() - DATA_HEAD) as u64;
        data.is_blocked = self.sent == self.limit;
        data.is_end = self.is_shut_down && self.unsent.is_empty();
        self.sent += u64::from(data.is_end);
        let ack_interval = congestion.ack_interval();
        self.piece_len = self.link_piece.min(ack_interval as usize);
        let is_alone = congestion.in_flight() == self.unacked;
        let is_followed = !self.unsent.is_empty();
        data.needs_no_ack = is_alone && is_followed && self.sent - self.asked < ack_interval;
        // Bytes count in the congestion window once an ack is asked for. Others could keep it closed.
        let len =
            if data.needs_no_ack { 0 } else { self.sent - replace(&mut self.asked, self.sent) };
        let in_flight = congestion.on_sent(len);
        self.unacked += len;
        piece[..DATA_HEAD].copy_from_slice(&data.head(self.stream));
        let message = piece.freeze();
        self.in_flight.push_back(Piece {
            end: self.sent,
            message: message.clone(),
            len,
            sent_at: now,
            in_flight: (!data.needs_no_ack).then_some(in_flight),
            is_missing: false,
            was_retransmitted: false,
        });
        Some(message)
    }

    /// Returns a piece without bytes at the present position. Its ack shows what is missing, so bytes
    /// that are merely slow are never sent twice.
    pub(crate) fn probe(&mut self) -> Data {
        if self.has_unused_window() {
            self.released_at = Some(self.sent);
            self.limit = self.sent + INITIAL_WINDOW;
        }
        Data { is_idle: self.released_at == Some(self.sent), ..Data::empty(self.sent) }
    }

    /// Whether all is acked, and the peer keeps memory for a window that has grown.
    pub(crate) fn has_unused_window(&self) -> bool {
        self.acked == self.written && !self.is_shut_down && self.limit > self.sent + INITIAL_WINDOW
    }

    /// How long an ack may take before a probe asks for it.
    pub(crate) fn probe_timeout(&self) -> Duration {
        (self.round_trip * 3).max(MIN_PROBE_TIMEOUT)
    }

    /// Returns whether the ack has brought progress, and what it shows of the path.
    pub(super) fn on_ack(&mut self, ack: Ack, now: Instant) -> (bool, Option<Sample>) {
        let before = (self.acked, self.limit);
        self.acked = self.acked.max(ack.received.min(self.sent));
        // An ack from before the release may still grant the former window.
        if self.released_at.is_none_or(|at| ack.received > at) {
            self.limit = self.limit.max(ack.limit.min(self.acked + MAX_WINDOW));
        }
        let count = self.in_flight.partition_point(|piece| piece.end <= self.acked);
        // Pieces behind a gap were acked late, so they say nothing of the round trip.
        let is_timely = self.in_flight.iter().take(count).all(|piece| !piece.was_retransmitted);
        let mut sample = None;
        for Piece { len, sent_at, in_flight, message, .. } in self.in_flight.drain(..count) {
            self.unacked -= len;
            if self.spare.len() < MAX_SPARE
                && let Ok(mut buffer) = message.try_into_mut()
            {
                buffer.clear();
                self.spare.push(buffer);
            }
            let in_flight = in_flight.filter(|_| is_timely);
            sample = in_flight.map(|in_flight| Sample::new(now - sent_at, in_flight)).or(sample);
        }
        if self.in_flight.is_empty() && self.unsent.is_empty() {
            self.spare = Vec::new();
        }
        if let Some(sample) = sample {
            self.round_trip = (self.round_trip * 7 + sample.round_trip) / 8;
        }
        self.missing = self.in_flight.partition_point(|piece| piece.end <= ack.gap_end);
        for piece in self.in_flight.iter_mut().take(self.missing) {
            piece.is_missing |=
                !piece.was_retransmitted || now - piece.sent_at > self.round_trip * 2;
        }
        (before != (self.acked, self.limit), sample)
    }

    /// Frees all bytes, since none will be sent any more. Returns how many were unacked.
    pub(crate) fn clear(&mut self) -> u64 {
        (self.unsent, self.in_flight, self.spare, self.missing) = Default::default();
        take(&mut self.unacked)
    }

    fn room(&self) -> u64 {
        if self.in_flight.len() >= MAX_IN_FLIGHT {
            return 0;
        }
        let ahead = (UNSENT_PIECES * self.piece_len).max(MIN_UNSENT) as u64;
        self.limit.min(self.sent + ahead).saturating_sub(self.written)
    }
}

/// A piece fits a datagram of UDP with the head of its frame, so that it can take any route.
const MAX_PIECE: usize = 60 << 10;
/// The pieces by which a writer may be ahead of what was sent, or the bytes if that is more. Beyond
/// it, the writer waits.
const UNSENT_PIECES: usize = 4;
const MIN_UNSENT: usize = 32 << 10;
/// The unacked pieces beyond which the writer waits, however short they are.
const MAX_IN_FLIGHT: usize = 4096;
const MAX_SPARE: usize = 32;
const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(100);
const MIN_PROBE_TIMEOUT: Duration = Duration::from_millis(100);
