//! The log of a fanout topic. It holds each block once, until no subscriber waits for it.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use super::{ConnId, context::Frame};
use crate::wire::{Annotation, LENGTH_PREFIX_LEN, fitting, lengths};

/// The blocks that subscribers wait for, in the order of the topic.
#[derive(Debug, Default)]
pub(super) struct Log {
    entries: VecDeque<LogEntry>,
    /// The number of entries that no subscriber waits for, but that are not removed yet.
    unneeded: usize,
    /// The end of the topic.
    end: Position,
}

/// A position between two messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The sequence number of the next message.
    pub(super) seq: u64,
    /// Bytes of all messages before, without length prefixes.
    pub(super) bytes: u64,
}

/// A block.
#[derive(Debug)]
pub(super) struct LogEntry {
    /// The position of its first message.
    pub(super) start: Position,
    pub(super) count: u32,
    /// The number of subscribers that still wait for its last messages.
    pub(super) waiting: u32,
    /// Bytes of `frame` before the block. If 0, the frame is the block alone, without a Deliver
    /// header.
    pub(super) head: u32,
    /// What those bytes have, too. Only some subscribers know it.
    pub(super) annotation: Option<Arc<Annotation>>,
    pub(super) publisher: ConnId,
    pub(super) frame: Bytes,
}

impl Log {
    pub(super) fn starting_at(seq: u64) -> Self {
        Self { end: Position { seq, bytes: 0 }, ..Self::default() }
    }

    pub(super) fn end(&self) -> Position {
        self.end
    }

    /// Returns the start of the oldest block that a subscriber waits for.
    pub(super) fn start(&self) -> Position {
        self.entries.front().map_or(self.end, |entry| entry.start)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Moves the end past messages without subscribers.
    pub(super) fn skip(&mut self, count: u32, payload: usize) {
        self.end.seq += u64::from(count);
        self.end.bytes += payload as u64;
    }

    /// Appends a block that `waiting` subscribers wait for, at least one.
    pub(super) fn push(&mut self, publisher: ConnId, frame: Frame, count: u32, waiting: usize) {
        let start = self.end;
        let waiting = waiting as u32;
        let Frame { bytes: frame, head, annotation } = frame;
        let entry =
            LogEntry { start, count, waiting, head: head as u32, annotation, publisher, frame };
        self.skip(count, entry.payload());
        self.entries.push_back(entry);
    }

    /// Returns the index of the entry with this message. A subscriber must wait for it.
    pub(super) fn find(&self, seq: u64) -> usize {
        match (self.entries.front(), self.entries.back()) {
            (Some(first), _) if seq < first.end() => 0,
            (_, Some(last)) if last.start.seq <= seq => self.entries.len() - 1,
            _ => self.entries.partition_point(|entry| entry.end() <= seq),
        }
    }

    pub(super) fn entry(&self, index: usize) -> Option<&LogEntry> {
        self.entries.get(index)
    }

    /// Returns the position of a message, which must be in the log, or its end.
    pub(super) fn position(&self, seq: u64) -> Position {
        if self.end.seq <= seq {
            return self.end;
        }
        let entry = self.entries.get(self.find(seq));
        entry.map_or(self.end, |entry| {
            entry.after(entry.start, seq.saturating_sub(entry.start.seq), u64::MAX)
        })
    }

    /// Notes that one more subscriber waits for everything from a position on.
    pub(super) fn join(&mut self, at: Position) {
        if at.seq < self.end.seq {
            let first = self.find(at.seq);
            self.entries.range_mut(first..).for_each(|entry| entry.waiting += 1);
        }
    }

    /// Notes that one more subscriber has passed an entry. It stays until [`prune`](Self::prune).
    pub(super) fn pass(&mut self, index: usize) {
        if let Some(entry) = self.entries.get_mut(index) {
            entry.waiting -= 1;
            if entry.waiting == 0 {
                entry.frame = Bytes::new();
                entry.annotation = None;
                self.unneeded += 1;
            }
        }
    }

    /// Removes entries that no subscriber waits for. This changes the indexes.
    pub(super) fn prune(&mut self) {
        while self.entries.front().is_some_and(|entry| entry.waiting == 0) {
            self.entries.pop_front();
            self.unneeded -= 1;
        }
        while self.entries.back().is_some_and(|entry| entry.waiting == 0) {
            self.entries.pop_back();
            self.unneeded -= 1;
        }
        if self.entries.len() < 2 * self.unneeded {
            self.entries.retain(|entry| entry.waiting > 0);
            self.unneeded = 0;
        }
        if self.entries.is_empty() && MAX_IDLE_CAPACITY < self.entries.capacity() {
            self.entries.shrink_to(MAX_IDLE_CAPACITY);
        }
    }
}

impl LogEntry {
    pub(super) fn end(&self) -> u64 {
        self.start.seq + u64::from(self.count)
    }

    pub(super) fn payload(&self) -> usize {
        self.frame
            .len()
            .saturating_sub(self.head as usize + LENGTH_PREFIX_LEN * self.count as usize)
    }

    /// Returns the bytes of the headers, which count for windows.
    pub(super) fn headers_len(&self) -> usize {
        self.annotation.as_deref().map_or(0, Annotation::cost)
    }

    /// Returns the offset of a position in the frame.
    pub(super) fn offset(&self, position: Position) -> usize {
        let lengths = LENGTH_PREFIX_LEN as u64 * (position.seq - self.start.seq);
        self.head as usize + (position.bytes - self.start.bytes + lengths) as usize
    }

    fn bytes_after(&self, position: Position) -> &[u8] {
        self.frame.get(self.offset(position)..).unwrap_or_default()
    }

    /// Returns the position after as many messages as fit into `messages` and `payload` bytes.
    pub(super) fn after(&self, from: Position, messages: u64, payload: u64) -> Position {
        if from.seq + messages == self.end() && payload == u64::MAX {
            let bytes = self.start.bytes + self.payload() as u64;
            return Position { seq: self.end(), bytes };
        }
        let (count, bytes) = fitting(self.bytes_after(from), messages, payload);
        Position { seq: from.seq + u64::from(count), bytes: from.bytes + bytes as u64 }
    }

    /// Returns the position after as few messages as have at least `messages` and `payload` bytes.
    /// They are `max` messages at most.
    pub(super) fn after_at_least(
        &self,
        from: Position,
        max: u64,
        messages: u64,
        payload: u64,
    ) -> Position {
        if max <= messages {
            return self.after(from, max, u64::MAX);
        }
        let mut at = from;
        for len in lengths(self.bytes_after(from)).take(max as usize) {
            if messages <= at.seq - from.seq && payload <= at.bytes - from.bytes {
                break;
            }
            at.seq += 1;
            at.bytes += len as u64;
        }
        at
    }
}

/// The capacity that an empty log keeps.
const MAX_IDLE_CAPACITY: usize = 1_024;
