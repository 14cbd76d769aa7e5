//! The bytes of a stream that have arrived and were not read yet. Pure.

use std::{
    collections::{BTreeMap, VecDeque},
    mem::take,
};

use bytes::{Buf, Bytes, BytesMut};

use crate::wire::{Ack, Data};

/// The receiving direction of a stream.
#[derive(Debug)]
pub(crate) struct RecvBuffer {
    /// The bytes from `read` to `received`. Short pieces are gathered in `tail`, since each would keep
    /// the whole frame in which it arrived. Its memory goes with its bytes, so an idle stream keeps none.
    ready: VecDeque<Bytes>,
    tail: BytesMut,
    /// Pieces behind a gap, by offset, and their length.
    early: BTreeMap<u64, Bytes>,
    early_len: u64,
    /// Positions in the stream.
    read: u64,
    received: u64,
    highest: u64,
    limit: u64,
    end: Option<u64>,
    /// The position at which the sender has last run out of window.
    blocked_at: Option<u64>,
    /// The position at which the sender has last given its window back.
    idle_at: Option<u64>,
    window: u64,
    is_ack_due: bool,
}

/// The peer has sent beyond its window or beyond its end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation;

impl RecvBuffer {
    pub(crate) fn new() -> Self {
        Self {
            ready: VecDeque::new(),
            tail: BytesMut::new(),
            early: BTreeMap::new(),
            early_len: 0,
            read: 0,
            received: 0,
            highest: 0,
            limit: INITIAL_WINDOW,
            end: None,
            blocked_at: None,
            idle_at: None,
            window: INITIAL_WINDOW,
            is_ack_due: false,
        }
    }

    pub(crate) fn on_data(&mut self, data: Data) -> Result<(), Violation> {
        let Data { offset, is_end, is_blocked, needs_no_ack, is_idle, bytes } = data;
        let end = offset.saturating_add(bytes.len() as u64);
        self.is_ack_due |= !needs_no_ack || offset != self.received || !self.early.is_empty();
        if bytes.is_empty() && !is_end {
            self.idle_at = is_idle.then_some(offset);
            self.highest = self.highest.max(end.min(self.limit + 1));
            return Ok(());
        }
        let last_early = self.early.last_key_value();
        let stored = last_early.map_or(self.received, |(at, bytes)| at + bytes.len() as u64);
        if end > self.end.unwrap_or(self.limit) || (is_end && end < self.end.unwrap_or(stored)) {
            return Err(Violation);
        }
        self.end = self.end.or_else(|| is_end.then_some(end));
        self.highest = self.highest.max(end + u64::from(is_end));
        self.blocked_at = self.blocked_at.or_else(|| is_blocked.then_some(end));
        if offset > self.received {
            self.keep_early(offset, bytes);
            return Ok(());
        }
        self.append(offset, bytes);
        while let Some(first) = self.early.first_entry().filter(|it| *it.key() <= self.received) {
            let (offset, bytes) = first.remove_entry();
            self.early_len -= bytes.len() as u64;
            self.append(offset, bytes);
        }
        Ok(())
    }

    /// Takes up to `max` bytes; none if none are there.
    pub(crate) fn read(&mut self, max: usize) -> Bytes {
        if self.ready.is_empty() && !self.tail.is_empty() {
            self.ready.push_back(take(&mut self.tail).freeze());
        }
        let Some(first) = self.ready.front_mut() else { return Bytes::new() };
        let bytes = first.split_to(max.min(first.len()));
        if first.is_empty() {
            self.ready.pop_front();
        }
        self.read += bytes.len() as u64;
        if self.read + self.window >= self.limit + self.window / 4 {
            self.limit = self.read + self.window;
            self.is_ack_due = true;
        }
        bytes
    }

    /// Doubles the window if the reader has caught up with a sender that it held back, and `reserve`
    /// grants that many bytes.
    pub(crate) fn grow(&mut self, reserve: impl FnOnce(u64) -> bool) {
        let is_starved = self.read == self.received;
        if self.blocked_at.take_if(|at| *at <= self.read).is_some()
            && is_starved
            && self.window < MAX_WINDOW
            && reserve(self.window)
        {
            self.window *= 2;
            self.limit = self.read + self.window;
            self.is_ack_due = true;
        }
    }

    /// Goes back to the initial window if the sender needs no more, and all is read. Returns whether it did.
    pub(crate) fn shrink(&mut self) -> bool {
        let is_unused =
            self.read == self.received && (self.is_complete() || self.idle_at == Some(self.read));
        if is_unused {
            self.window = INITIAL_WINDOW;
            self.limit = self.read + INITIAL_WINDOW;
        }
        is_unused
    }

    /// Whether all bytes and the end have arrived.
    pub(crate) fn is_complete(&self) -> bool {
        self.end == Some(self.received)
    }

    pub(crate) fn due_ack(&mut self) -> Option<Ack> {
        self.is_ack_due.then(|| self.take_ack())
    }

    pub(crate) fn take_ack(&mut self) -> Ack {
        self.is_ack_due = false;
        let received = self.received + u64::from(self.is_complete());
        let gap_end = self.early.keys().next().copied().unwrap_or(self.highest);
        Ack { received, gap_end: gap_end.max(received), limit: self.limit }
    }

    /// Keeps a piece behind a gap. One that does not fit is dropped, and is reported missing later.
    fn keep_early(&mut self, offset: u64, bytes: Bytes) {
        let len = bytes.len() as u64;
        let fits = self.early.len() < MAX_EARLY && self.early_len + len <= self.window;
        if fits && len > 0 && !self.early.contains_key(&offset) {
            let is_short = bytes.len() < MAX_COPIED;
            self.early
                .insert(offset, if is_short { Bytes::copy_from_slice(&bytes) } else { bytes });
            self.early_len += len;
        }
    }

    /// Appends the new part of a piece that begins at or before `received`.
    fn append(&mut self, offset: u64, mut bytes: Bytes) {
        bytes.advance((self.received - offset).min(bytes.len() as u64) as usize);
        self.received += bytes.len() as u64;
        if bytes.len() < MAX_COPIED {
            return self.tail.extend_from_slice(&bytes);
        }
        if !self.tail.is_empty() {
            self.ready.push_back(take(&mut self.tail).freeze());
        }
        self.ready.push_back(bytes);
    }
}

/// The bytes that each side may send before the other one has read any.
pub(crate) const INITIAL_WINDOW: u64 = 256 << 10;
/// Enough for 670 Mbit/s at a round trip of 100 ms.
pub(crate) const MAX_WINDOW: u64 = 8 << 20;
const MAX_EARLY: usize = 4096;
const MAX_COPIED: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(offset: u64, text: &'static str, is_end: bool) -> Data {
        Data { is_end, bytes: text.into(), ..Data::empty(offset) }
    }

    #[test]
    fn pieces_are_put_in_order_and_the_end_waits_for_them() {
        let mut buffer = RecvBuffer::new();
        buffer.on_data(piece(4, "ef", true)).unwrap();
        buffer.on_data(piece(0, "ab", false)).unwrap();
        assert!(!buffer.is_complete());
        assert_eq!(buffer.take_ack(), Ack { received: 2, gap_end: 4, limit: INITIAL_WINDOW });
        buffer.on_data(piece(1, "bcd", false)).unwrap();
        buffer.on_data(piece(0, "ab", false)).unwrap();
        assert!(buffer.is_complete());
        assert_eq!((buffer.take_ack().received, buffer.read(99)), (7, "abcdef".into()));
    }

    #[test]
    fn bytes_beyond_the_window_or_the_end_are_violations() {
        let mut buffer = RecvBuffer::new();
        assert_eq!(buffer.on_data(piece(INITIAL_WINDOW, "a", false)), Err(Violation));
        assert_eq!(buffer.on_data(piece(u64::MAX, "a", false)), Err(Violation));
        buffer.on_data(piece(2, "cd", false)).unwrap();
        assert_eq!(buffer.on_data(piece(0, "a", true)), Err(Violation));
        buffer.on_data(piece(4, "", true)).unwrap();
        assert_eq!(buffer.on_data(piece(4, "e", false)), Err(Violation));
    }

    #[test]
    fn overlapping_pieces_behind_a_gap_take_no_more_than_the_window() {
        let mut buffer = RecvBuffer::new();
        for offset in 1..1000 {
            let bytes = vec![0; 100_000].into();
            buffer.on_data(Data { bytes, ..Data::empty(offset) }).unwrap();
        }
        assert_eq!(buffer.early_len, 200_000);
    }
}
