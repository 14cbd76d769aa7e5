//! A subscriber of a fanout topic: its position in the log, and what was dropped for it.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::{
    Capacity, ConnId,
    in_flight::InFlight,
    log::{Log, LogEntry, Position},
};

/// A subscriber of a fanout topic. Everything in the log from `at` on is queued for it, except
/// `dropped`.
#[derive(Debug)]
pub(super) struct Subscriber {
    pub(super) conn: ConnId,
    at: Position,
    /// The first message of a gap that ends at `at` and was not sent yet.
    gap_start: Option<u64>,
    /// Dropped ranges after `at`, in order and not adjacent. Each of them ends where a log entry
    /// ends.
    dropped: VecDeque<DroppedRange>,
    /// The messages and bytes in `dropped`.
    dropped_size: Position,
    pub(super) in_flight: InFlight,
    /// Whether an [`Output::Ready`](super::Output::Ready) was sent and not all messages were taken
    /// since.
    pub(super) is_notified: bool,
    /// Its position in the list of idle subscribers.
    pub(super) idle_index: Option<u32>,
    /// Since when there is no room for the first parked message.
    pub(super) full_since: Option<Instant>,
}

/// Messages that were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DroppedRange {
    from: Position,
    to: Position,
}

/// The next item for a subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextItem {
    /// There is none.
    Nothing,
    /// Messages that the subscriber misses.
    Gap {
        /// The first.
        from: u64,
        /// The last.
        to: u64,
    },
    /// Messages of one log entry.
    Messages {
        /// The index of the entry.
        index: usize,
        /// The number after the last of them.
        end: u64,
    },
}

impl Subscriber {
    pub(super) fn new(conn: ConnId, window: u32, at: Position) -> Self {
        Self {
            conn,
            at,
            gap_start: None,
            dropped: VecDeque::new(),
            dropped_size: Position::default(),
            in_flight: InFlight::new(window, at.seq.saturating_sub(1)),
            is_notified: false,
            idle_index: None,
            full_since: None,
        }
    }

    pub(super) fn at(&self) -> Position {
        self.at
    }

    /// Returns the number and bytes of the messages that are queued.
    pub(super) fn queued(&self, end: Position) -> Position {
        Position {
            seq: end.seq - self.at.seq - self.dropped_size.seq,
            bytes: end.bytes - self.at.bytes - self.dropped_size.bytes,
        }
    }

    pub(super) fn is_over(&self, end: Position, limits: Capacity) -> bool {
        let queued = self.queued(end);
        limits.messages < queued.seq || limits.bytes < queued.bytes
    }

    /// Returns whether the subscriber has everything, gaps included.
    pub(super) fn is_current(&self, end: Position) -> bool {
        self.at == end && self.gap_start.is_none()
    }

    /// Returns the next item, whatever the window.
    pub(super) fn next(&self, log: &Log) -> NextItem {
        let dropped = self.dropped.front();
        let dropped_here = dropped.filter(|range| range.from.seq == self.at.seq);
        match (self.gap_start, dropped_here) {
            (Some(from), None) => return NextItem::Gap { from, to: self.at.seq - 1 },
            (gap_start, Some(range)) => {
                return NextItem::Gap {
                    from: gap_start.unwrap_or(range.from.seq),
                    to: range.to.seq - 1,
                };
            }
            (None, None) => (),
        }
        if self.at.seq == log.end().seq {
            return NextItem::Nothing;
        }
        let index = log.find(self.at.seq);
        let end = log.entry(index).map_or(self.at.seq, LogEntry::end);
        NextItem::Messages { index, end: dropped.map_or(end, |range| end.min(range.from.seq)) }
    }

    /// Returns whether the next item may be sent now.
    pub(super) fn is_ready(&self, log: &Log) -> bool {
        match self.next(log) {
            NextItem::Nothing => false,
            NextItem::Gap { .. } => self.in_flight.admits(1),
            NextItem::Messages { index, end } => {
                let entry = log.entry(index);
                entry.is_some_and(|entry| self.in_flight.admits(self.block_len(entry, end)))
            }
        }
    }

    /// Returns the length in bytes of the block from `at` to the message `end`.
    fn block_len(&self, entry: &LogEntry, end: u64) -> usize {
        let to = entry.after(self.at, end - self.at.seq, u64::MAX);
        entry.offset(to) - entry.offset(self.at) + entry.headers_len()
    }

    /// Moves past the next gap after it was sent.
    pub(super) fn skip_gap(&mut self) {
        self.skip_dropped();
        self.gap_start = None;
        self.in_flight.skip_through(self.at.seq - 1);
    }

    /// Moves past the next dropped range, if it starts at `at`.
    fn skip_dropped(&mut self) {
        if let Some(range) = self.dropped.front().copied()
            && range.from.seq == self.at.seq
        {
            self.dropped.pop_front();
            self.uncount_dropped(range);
            self.at = range.to;
        }
    }

    fn uncount_dropped(&mut self, range: DroppedRange) {
        self.dropped_size.seq -= range.to.seq - range.from.seq;
        self.dropped_size.bytes -= range.to.bytes - range.from.bytes;
    }

    /// Moves to `to` within the next messages, which end at `end`.
    pub(super) fn advance(&mut self, log: &mut Log, index: usize, to: Position, end: u64) {
        self.at = to;
        if to.seq == end {
            log.pass(index);
        }
    }

    /// Moves past messages that are not in the log. Nothing is queued or in flight.
    pub(super) fn skip_to(&mut self, end: Position) {
        self.at = end;
        self.in_flight.on_handed_over(end.seq - 1);
    }

    /// Drops the oldest messages until the queue is within the limits. Returns how many.
    pub(super) fn drop_oldest(&mut self, log: &mut Log, limits: Capacity) -> u64 {
        let from = self.at.seq;
        let mut dropped = 0;
        while self.is_over(log.end(), limits) {
            self.skip_dropped();
            let NextItem::Messages { index, end } = self.next_past_gap(log) else { break };
            let Some(entry) = log.entry(index) else { break };
            let queued = self.queued(log.end());
            let messages = queued.seq.saturating_sub(limits.messages);
            let bytes = queued.bytes.saturating_sub(limits.bytes);
            let to = entry.after_at_least(self.at, end - self.at.seq, messages, bytes);
            dropped += to.seq - self.at.seq;
            self.advance(log, index, to, end);
        }
        if from < self.at.seq {
            self.gap_start.get_or_insert(from);
        }
        dropped
    }

    fn next_past_gap(&mut self, log: &Log) -> NextItem {
        let gap_start = self.gap_start.take();
        let next = self.next(log);
        self.gap_start = gap_start;
        next
    }

    /// Drops the newest messages until the queue is within the limits. Returns how many.
    pub(super) fn drop_newest(&mut self, log: &mut Log, limits: Capacity) -> u64 {
        let mut dropped = 0;
        while self.is_over(log.end(), limits) {
            let last = self.dropped.back().filter(|range| range.to.seq == log.end().seq);
            let end = last.map_or_else(|| log.end(), |range| range.from);
            if end.seq <= self.at.seq {
                break;
            }
            let index = log.find(end.seq - 1);
            let Some(entry) = log.entry(index) else { break };
            let start = if entry.start.seq < self.at.seq { self.at } else { entry.start };
            let queued = self.queued(log.end());
            // What is queued before this entry.
            let messages = queued.seq - (end.seq - start.seq);
            let bytes = queued.bytes - (end.bytes - start.bytes);
            let room = limits.remaining(messages, bytes);
            let to = entry.after(start, room.messages.min(end.seq - start.seq), room.bytes);
            dropped += end.seq - to.seq;
            self.add_dropped(DroppedRange { from: to, to: end }, log.end());
            if to == start {
                log.pass(index);
            }
        }
        dropped
    }

    /// Adds a dropped range: before the last one if that reaches to the end of the log, else as the
    /// last one.
    fn add_dropped(&mut self, range: DroppedRange, end: Position) {
        self.dropped_size.seq += range.to.seq - range.from.seq;
        self.dropped_size.bytes += range.to.bytes - range.from.bytes;
        match self.dropped.back_mut() {
            Some(back) if back.to == end && back.from == range.to => back.from = range.from,
            _ => self.dropped.push_back(range),
        }
        // Merge it with the range before, if they are adjacent.
        let before = self.dropped.len().checked_sub(2);
        if let Some(last) = self.dropped.back().copied()
            && let Some(before) = before.and_then(|index| self.dropped.get_mut(index))
            && before.to.seq == last.from.seq
        {
            before.to = last.to;
            self.dropped.pop_back();
        }
    }

    /// Drops all queued messages. Returns how many.
    pub(super) fn drop_all(&mut self, log: &mut Log) -> u64 {
        let nothing = Capacity { messages: 0, bytes: 0 };
        let queued = self.queued(log.end()).seq;
        self.drop_oldest(log, nothing);
        queued
    }

    /// Returns the first and last number of each dropped range that was not reported yet. `last` is
    /// the number after the topic's last message.
    pub(super) fn missed(&self, last: u64) -> impl Iterator<Item = (u64, u64)> {
        let before = self.gap_start.map(|gap_start| (gap_start, self.at.seq));
        let dropped = self.dropped.iter().map(|range| (range.from.seq, range.to.seq));
        let all = before.into_iter().chain(dropped);
        all.filter(move |(from, to)| from < to && *to <= last).map(|(from, to)| (from, to - 1))
    }

    /// Returns the first and last number of each queued range.
    pub(super) fn ranges(&self, end: Position) -> impl Iterator<Item = (u64, u64)> {
        let starts =
            std::iter::once(self.at.seq).chain(self.dropped.iter().map(|range| range.to.seq));
        let ends = self.dropped.iter().map(|range| range.from.seq).chain([end.seq]);
        starts.zip(ends).filter(|(from, to)| from < to).map(|(from, to)| (from, to - 1))
    }
}
