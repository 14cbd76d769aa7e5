//! The messages of a queue that no consumer has.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::consumer::MessageRange;
use crate::stats::Traffic;

/// The messages that wait for a consumer or for their back-off. The limits of the queue bound them.
#[derive(Debug, Default)]
pub(super) struct Unassigned {
    /// The messages that are due and that any consumer may get, by their first numbers.
    ready: BTreeMap<u64, MessageRange>,
    /// Nacked messages, which wait for the ready ones up to the number `nacked_behind`.
    nacked: BTreeMap<u64, MessageRange>,
    nacked_behind: u64,
    /// Messages that are due, and wait for a consumer that is not broken.
    reserved: BTreeMap<u64, MessageRange>,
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
        self.due_maps().into_iter().flat_map(BTreeMap::values).chain(delayed)
    }

    fn due_maps(&self) -> [&BTreeMap<u64, MessageRange>; 3] {
        [&self.reserved, &self.nacked, &self.ready]
    }

    /// Adds messages that are due.
    pub(super) fn push(&mut self, range: MessageRange) {
        self.size.add(range.block.count(), range.block.payload());
        self.insert_due(range);
    }

    /// Adds messages behind as many ready ones as fit into `room` bytes, or with earlier nacked ones.
    pub(super) fn push_nacked(&mut self, range: MessageRange, mut room: u64) {
        if self.nacked.is_empty() {
            let ahead = self.ready.values().take(MAX_SCANNED_RANGES).map_while(|ready| {
                room = room.checked_sub(ready.block.cost() as u64)?;
                Some(ready.last())
            });
            self.nacked_behind = ahead.last().unwrap_or(0);
        }
        self.size.add(range.block.count(), range.block.payload());
        self.nacked.insert(range.first, range);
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
        let into = if message.attempts.is_reserved { &mut self.reserved } else { &mut self.ready };
        into.insert(message.first, message);
    }

    pub(super) fn first_reserved(&self) -> Option<&MessageRange> {
        self.reserved.values().next()
    }

    /// Returns a reserved message that a failed trial does not harm.
    pub(super) fn first_for_trial(&self) -> Option<&MessageRange> {
        self.reserved.values().find(|message| message.attempts.may_be_waived())
    }

    pub(super) fn first_ready(&self) -> Option<&MessageRange> {
        let ready = self.ready.values().next();
        let ahead = ready.filter(|ready| ready.first <= self.nacked_behind);
        ahead.or_else(|| self.nacked.values().next()).or(ready)
    }

    /// Removes up to `count` of the oldest messages, whether they are due or not.
    pub(super) fn pop_oldest(&mut self, count: u32) -> Option<MessageRange> {
        let due = self.due_maps().into_iter().filter_map(|map| map.keys().next());
        let seq = *due.chain(self.delayed.keys().next()).min()?;
        self.remove(seq, count)
    }

    /// Removes up to `count` messages of a range from this number on. In a delayed one, it is the first.
    pub(super) fn remove(&mut self, seq: u64, count: u32) -> Option<MessageRange> {
        let range = self.remove_due(seq, count).or_else(|| self.remove_delayed(seq))?;
        self.size.sub(range.block.count(), range.block.payload());
        Some(range)
    }

    fn remove_due(&mut self, seq: u64, count: u32) -> Option<MessageRange> {
        let maps = [&mut self.ready, &mut self.nacked, &mut self.reserved];
        let mut rest = maps.into_iter().find_map(|map| {
            let (&first, range) = map.range(..=seq).next_back()?;
            if seq <= range.last() { map.remove(&first) } else { None }
        })?;
        if seq > rest.first {
            self.insert_due(rest.split_front((seq - rest.first) as u32));
        }
        let front = rest.split_front(count);
        if rest.block.count() > 0 {
            self.insert_due(rest);
        }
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
