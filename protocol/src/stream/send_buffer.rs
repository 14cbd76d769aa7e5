//! The bytes of a stream that were written and are not acked yet. Pure.

use std::{collections::VecDeque, time::Duration};

use bytes::{Bytes, BytesMut};
use tokio::time::Instant;

use super::recv_buffer::{INITIAL_WINDOW, MAX_WINDOW};
use crate::wire::{Ack, DATA_HEAD, Data};

/// The sending direction of a stream.
#[derive(Debug)]
pub(crate) struct SendBuffer {
    /// The id of the stream at its peer.
    stream: u64,
    max_piece: usize,
    /// Pieces that were never sent, each behind room for its head.
    unsent: VecDeque<BytesMut>,
    in_flight: VecDeque<Piece>,
    /// How many of the first pieces in flight may have to be retransmitted.
    missing: usize,
    /// Positions in the stream. `sent` and `acked` count its end, too.
    written: u64,
    sent: u64,
    acked: u64,
    limit: u64,
    is_shut_down: bool,
    round_trip: Duration,
}

#[derive(Debug)]
struct Piece {
    /// The position behind it.
    end: u64,
    message: Bytes,
    sent_at: Instant,
    is_missing: bool,
    was_retransmitted: bool,
}

impl SendBuffer {
    pub(crate) fn new(stream: u64, max_message: usize) -> Self {
        Self {
            stream,
            max_piece: max_message.saturating_sub(DATA_HEAD).clamp(1, MAX_PIECE),
            unsent: VecDeque::new(),
            in_flight: VecDeque::new(),
            missing: 0,
            written: 0,
            sent: 0,
            acked: 0,
            limit: INITIAL_WINDOW,
            is_shut_down: false,
            round_trip: INITIAL_ROUND_TRIP,
        }
    }

    /// Takes as many bytes as fit the window and one piece. Returns their number.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> usize {
        let room = self.limit.min(self.sent + MAX_UNSENT).saturating_sub(self.written);
        let (len, max) = (bytes.len().min(room as usize), DATA_HEAD + self.max_piece);
        if len == 0 || self.in_flight.len() >= MAX_IN_FLIGHT {
            return 0;
        }
        if self.unsent.back().is_none_or(|piece| piece.len() == max) {
            let mut piece = BytesMut::with_capacity(max.min(DATA_HEAD + len));
            piece.resize(DATA_HEAD, 0);
            self.unsent.push_back(piece);
        }
        let piece = self.unsent.back_mut().expect("invariant: one was added above");
        let len = len.min(max - piece.len());
        piece.extend_from_slice(&bytes[..len]);
        self.written += len as u64;
        len
    }

    pub(crate) fn shut_down(&mut self) {
        self.is_shut_down = true;
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.is_shut_down
    }

    /// Whether the peer has all bytes and the end.
    pub(crate) fn is_done(&self) -> bool {
        self.acked > self.written
    }

    /// Whether an ack is awaited, for what was sent or for a larger window.
    pub(crate) fn awaits_ack(&self) -> bool {
        self.acked < self.sent || (self.sent == self.limit && !self.is_shut_down)
    }

    pub(crate) fn has_next(&self) -> bool {
        self.missing > 0 || self.sent < self.written + u64::from(self.is_shut_down)
    }

    /// Returns the next message to send: a missing piece, a new one, or the end.
    pub(crate) fn next(&mut self, now: Instant) -> Option<Bytes> {
        if let Some(piece) = self.in_flight.iter_mut().take(self.missing).find(|it| it.is_missing) {
            (piece.is_missing, piece.was_retransmitted, piece.sent_at) = (false, true, now);
            return Some(piece.message.clone());
        }
        self.missing = 0;
        if !self.has_next() {
            return None;
        }
        let mut piece = self.unsent.pop_front().unwrap_or_else(|| BytesMut::zeroed(DATA_HEAD));
        let mut data = Data::empty(self.sent);
        self.sent += (piece.len() - DATA_HEAD) as u64;
        data.is_blocked = self.sent == self.limit;
        data.is_end = self.is_shut_down && self.unsent.is_empty();
        self.sent += u64::from(data.is_end);
        piece[..DATA_HEAD].copy_from_slice(&data.head(self.stream));
        let message = piece.freeze();
        self.in_flight.push_back(Piece {
            end: self.sent,
            message: message.clone(),
            sent_at: now,
            is_missing: false,
            was_retransmitted: false,
        });
        Some(message)
    }

    /// Returns a piece without bytes at the present position. Its ack shows what is missing, so bytes
    /// that are merely slow are never sent twice.
    pub(crate) fn probe(&self) -> Data {
        Data::empty(self.sent)
    }

    /// How long an ack may take before a probe asks for it.
    pub(crate) fn probe_timeout(&self) -> Duration {
        (self.round_trip * 3).max(MIN_PROBE_TIMEOUT)
    }

    /// Returns whether the ack has brought progress.
    pub(crate) fn on_ack(&mut self, ack: Ack, now: Instant) -> bool {
        let before = (self.acked, self.limit);
        self.acked = self.acked.max(ack.received.min(self.sent));
        self.limit = self.limit.max(ack.limit.min(self.acked + MAX_WINDOW));
        let count = self.in_flight.partition_point(|piece| piece.end <= self.acked);
        // Pieces behind a gap were acked late, so they say nothing of the round trip.
        if count > 0 && !self.in_flight[0].was_retransmitted {
            let sample = now - self.in_flight[count - 1].sent_at;
            self.round_trip = (self.round_trip * 7 + sample) / 8;
        }
        self.in_flight.drain(..count);
        self.missing = self.in_flight.partition_point(|piece| piece.end <= ack.gap_end);
        for piece in self.in_flight.iter_mut().take(self.missing) {
            piece.is_missing |=
                !piece.was_retransmitted || now - piece.sent_at > self.round_trip * 2;
        }
        before != (self.acked, self.limit)
    }

    /// Frees all bytes, since none will be sent any more.
    pub(crate) fn clear(&mut self) {
        (self.unsent, self.in_flight, self.missing) = Default::default();
    }
}

/// A piece fits a datagram of UDP with the head of its frame, so that it can take any route.
const MAX_PIECE: usize = 60 << 10;
/// The bytes that a writer may be ahead of what was sent. Beyond it, the writer waits.
const MAX_UNSENT: u64 = 256 << 10;
/// The unacked pieces beyond which the writer waits, however short they are.
const MAX_IN_FLIGHT: usize = 4096;
const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(100);
const MIN_PROBE_TIMEOUT: Duration = Duration::from_millis(100);
