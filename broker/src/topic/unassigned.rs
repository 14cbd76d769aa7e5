//! The messages of a queue that no consumer has.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tokio::time::Instant;

use super::consumer::{MessageRange, remove_message};
use crate::stats::Traffic;

/// The messages that wait for a consumer or for their back-off. The limits of the queue bound them.
#[derive(Debug, Default)]
pub(super) struct Unassigned {
    /// The messages that are due and that any consumer may get, in the order of their delivery.
    ready: VecDeque<MessageRange>,
    /// Messages that go before those, since their delay is over. They are sorted by their numbers,
    /// so that the oldest goes first.
    released: BTreeMap<u64, MessageRange>,
    /// Single messages that are due, and wait for the consumers with the best health.
    reserved: BTreeMap<u64, MessageRange>,
    /// Reserved messages that also need isolation.
    suspects: BTreeMap<u64, MessageRange>,
    /// Ranges by their first numbers, each with the time at which it is due.
    delayed: BTreeMap<u64, (Instant, MessageRange)>,
    due: BTreeSet<(Instant, u64)>,
    size: Traffic,
    delayed_size: Traffic,
}

impl Unassigned {
    pub(super) fn size(&self) -> Traffic {
        self.size
    }

    pub(super) fn delayed_size(&self) -> Traffic {
        self.delayed_size
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &MessageRange> {
        let delayed = self.delayed.values().map(|(_, message)| message);
        let reserved = self.suspects.values().chain(self.reserved.values());
        reserved.chain(delayed).chain(self.released.values()).chain(&self.ready)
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
        for mut range in ranges.into_iter().rev() {
            self.size.add(range.block.count(), range.block.payload());
            if range.attempts.is_reserved() {
                // In one frame they would form a batch, which one bad message could fail again.
                while range.block.count() > 0 {
                    self.insert_due(range.split_front(1));
                }
            } else {
                self.ready.insert(behind, range);
            }
        }
    }

    /// Adds messages that wait until they are due.
    pub(super) fn delay(&mut self, range: MessageRange, due: Instant) {
        let count = range.block.count();
        debug_assert!(count == 1 || !range.attempts.has_timed_out, "a late ack has to find each");
        self.size.add(count, range.block.payload());
        self.delayed_size.add(count, range.block.payload());
        self.due.insert((due, range.first));
        self.delayed.insert(range.first, (due, range));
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
            self.delayed_size.sub(message.block.count(), message.block.payload());
            self.insert_due(message);
        }
    }

    fn insert_due(&mut self, message: MessageRange) {
        let into = match (message.attempts.needs_isolation, message.attempts.is_reserved()) {
            (true, _) => &mut self.suspects,
            (false, true) => &mut self.reserved,
            (false, false) => &mut self.released,
        };
        into.insert(message.first, message);
    }

    /// Lets the suspects run beside other messages again.
    pub(super) fn end_isolation(&mut self) {
        let mut suspects = std::mem::take(&mut self.suspects);
        let delayed = self.delayed.values_mut().map(|(_, message)| message);
        let due = suspects
            .values_mut()
            .chain(self.reserved.values_mut())
            .chain(self.released.values_mut());
        due.chain(delayed).chain(&mut self.ready).for_each(|range| range.attempts.end_isolation());
        suspects.into_values().for_each(|message| self.insert_due(message));
    }

    /// Returns whether any reserved message is due, including suspects.
    pub(super) fn has_reserved(&self) -> bool {
        !self.reserved.is_empty() || !self.suspects.is_empty()
    }

    pub(super) fn first_reserved(&self) -> Option<&MessageRange> {
        self.reserved.values().next()
    }

    /// Returns a reserved message that a failed trial does not harm.
    pub(super) fn first_for_trial(&self) -> Option<&MessageRange> {
        let mut reserved = self.reserved.values().chain(self.suspects.values());
        reserved.find(|message| message.attempts.may_be_waived())
    }

    pub(super) fn first_ready(&self) -> Option<&MessageRange> {
        self.released.values().next().or_else(|| self.ready.front())
    }

    pub(super) fn first_suspect(&self) -> Option<&MessageRange> {
        self.suspects.values().next()
    }

    /// Removes up to `count` messages of the first ready range.
    pub(super) fn pop_ready(&mut self, count: u32) -> Option<MessageRange> {
        if let Some(&seq) = self.released.keys().next() {
            return self.remove_released(seq, count);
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
        let reserved =
            self.first_suspect().into_iter().chain(self.first_reserved()).map(|range| range.first);
        let failed = self.delayed.keys().next().copied().into_iter().chain(reserved).min();
        match failed {
            Some(seq) if self.first_ready().is_none_or(|ready| seq < ready.first) => {
                self.remove(seq)
            }
            _ => self.pop_ready(count),
        }
    }

    /// Removes a message that has timed out, or is the first of its range. The search is short, since
    /// those that have failed are near the front.
    pub(super) fn remove(&mut self, seq: u64) -> Option<MessageRange> {
        if let Some(message) = self.remove_released(seq, 1) {
            return Some(message);
        }
        let message = self
            .remove_delayed(seq)
            .or_else(|| self.reserved.remove(&seq))
            .or_else(|| self.suspects.remove(&seq))
            .or_else(|| remove_message(&mut self.ready, seq))?;
        self.size.sub(1, message.block.payload());
        Some(message)
    }

    fn remove_released(&mut self, first: u64, count: u32) -> Option<MessageRange> {
        let mut rest = self.released.remove(&first)?;
        let front = rest.split_front(count);
        if rest.block.count() > 0 {
            self.released.insert(rest.first, rest);
        }
        self.size.sub(front.block.count(), front.block.payload());
        Some(front)
    }

    fn remove_delayed(&mut self, first: u64) -> Option<MessageRange> {
        let (due, mut rest) = self.delayed.remove(&first)?;
        self.due.remove(&(due, first));
        let message = rest.split_front(1);
        if rest.block.count() > 0 {
            self.due.insert((due, rest.first));
            self.delayed.insert(rest.first, (due, rest));
        }
        self.delayed_size.sub(1, message.block.payload());
        Some(message)
    }
}

/// A nack looks at no more ready ranges, so that a backlog does not make it slow.
const MAX_SCANNED_RANGES: usize = 64;
