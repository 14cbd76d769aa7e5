//! The messages of a queue that no consumer has.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tokio::time::Instant;

use super::consumer::{MessageRange, remove_message};
use crate::stats::Traffic;

/// The messages that wait for a consumer or for their back-off. The limits of the queue bound them.
#[derive(Debug, Default)]
pub(super) struct Unassigned {
    /// The messages that are due and need no isolation, in the order of their delivery.
    ready: VecDeque<MessageRange>,
    /// Single messages that go before those, since their delay is over. They are sorted by their numbers,
    /// so that the oldest goes first and a backlog of them forms batches again.
    released: BTreeMap<u64, MessageRange>,
    /// The messages that are due and need isolation. The others pass them.
    suspects: VecDeque<MessageRange>,
    /// Single messages by their numbers, each with the time at which it is due.
    delayed: BTreeMap<u64, (Instant, MessageRange)>,
    due: BTreeSet<(Instant, u64)>,
    size: Traffic,
}

impl Unassigned {
    pub(super) fn size(&self) -> Traffic {
        self.size
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &MessageRange> {
        let delayed = self.delayed.values().map(|(_, message)| message);
        self.suspects.iter().chain(delayed).chain(self.released.values()).chain(&self.ready)
    }

    /// Appends new messages.
    pub(super) fn push(&mut self, range: MessageRange) {
        self.size.add(range.block.count(), range.block.payload());
        self.ready.push_back(range);
    }

    /// Puts messages back in their order, behind as many ready ones as fit into `room` bytes.
    pub(super) fn put_back(&mut self, room: u64, ranges: Vec<MessageRange>) {
        let mut bytes = 0;
        let fits = |range: &&MessageRange| {
            bytes += range.block.cost() as u64;
            bytes <= room
        };
        let behind = self.ready.iter().take(MAX_SCANNED_RANGES).take_while(fits).count();
        for range in ranges.into_iter().rev() {
            self.size.add(range.block.count(), range.block.payload());
            if range.attempts.needs_isolation {
                self.suspects.push_front(range);
            } else {
                self.ready.insert(behind, range);
            }
        }
    }

    /// Adds a message that waits until it is due.
    pub(super) fn delay(&mut self, message: MessageRange, due: Instant) {
        debug_assert_eq!(message.block.count(), 1, "each message has its own jitter");
        self.size.add(1, message.block.payload());
        self.due.insert((due, message.first));
        self.delayed.insert(message.first, (due, message));
    }

    /// Returns when the next delayed message is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Ends the earliest delays, as long as `is_due` accepts their times.
    pub(super) fn release(&mut self, is_due: impl Fn(Instant) -> bool) {
        while let Some(&(due, seq)) = self.due.first()
            && is_due(due)
        {
            self.due.pop_first();
            let (_, message) =
                self.delayed.remove(&seq).expect("invariant: each due time has its message");
            if message.attempts.needs_isolation {
                self.suspects.push_back(message);
            } else {
                self.released.insert(seq, message);
            }
        }
    }

    pub(super) fn first_ready(&self) -> Option<&MessageRange> {
        self.released.values().next().or_else(|| self.ready.front())
    }

    pub(super) fn first_suspect(&self) -> Option<&MessageRange> {
        self.suspects.front()
    }

    /// Removes up to `count` messages of the first ready range.
    pub(super) fn pop_ready(&mut self, count: u32) -> Option<MessageRange> {
        if let Some(&seq) = self.released.keys().next() {
            return self.remove(seq);
        }
        let rest = self.ready.front_mut()?;
        let front = rest.split_front(count);
        if rest.block.count() == 0 {
            self.ready.pop_front();
        }
        self.size.sub(front.block.count(), front.block.payload());
        Some(front)
    }

    /// Removes up to `count` of the oldest messages, whether they are due or not.
    pub(super) fn pop_oldest(&mut self, count: u32) -> Option<MessageRange> {
        let suspect = self.first_suspect().map(|range| range.first);
        let failed = self.delayed.keys().next().copied().into_iter().chain(suspect).min();
        match failed {
            Some(seq) if self.first_ready().is_none_or(|ready| seq < ready.first) => {
                self.remove(seq)
            }
            _ => self.pop_ready(count),
        }
    }

    /// Removes a message that has failed before. The search is short, since those are near the front.
    pub(super) fn remove(&mut self, seq: u64) -> Option<MessageRange> {
        let message = if let Some((due, message)) = self.delayed.remove(&seq) {
            self.due.remove(&(due, seq));
            message
        } else if let Some(message) = self.released.remove(&seq) {
            message
        } else {
            remove_message(&mut self.suspects, seq)
                .or_else(|| remove_message(&mut self.ready, seq))?
        };
        self.size.sub(1, message.block.payload());
        Some(message)
    }
}

/// A nack looks at no more ready ranges, so that a backlog does not make it slow.
const MAX_SCANNED_RANGES: usize = 64;
