//! The messages that were sent to a consumer of a queue, and are not acked.
//!
//! A program takes messages in the order in which they were sent. The *position* of a message is how
//! many were sent before it. Until the program is known to have taken it, it is *prefetched*.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::consumer::MessageRange;
use crate::TopicStats;

/// The unacked messages of a consumer.
#[derive(Debug, Default)]
pub(super) struct Unacked {
    /// By their first numbers.
    ranges: BTreeMap<u64, SentRange>,
    /// The first numbers of the prefetched ranges, by position.
    prefetched: BTreeMap<u64, u64>,
    /// The first numbers of the other ranges, by deadline and position.
    taken: BTreeMap<(Instant, u64), u64>,
    bytes: u64,
}

/// Messages that were sent together.
#[derive(Debug)]
pub(super) struct SentRange {
    pub(super) messages: MessageRange,
    pub(super) position: u64,
    pub(super) sent_at: Instant,
    /// When the ack is due. `None` while they are prefetched.
    pub(super) deadline: Option<Instant>,
}

impl SentRange {
    /// Returns the position after the last message.
    pub(super) fn end(&self) -> u64 {
        self.position + u64::from(self.messages.block.count())
    }

    /// Removes and returns the first `count` messages, or all if there are fewer.
    pub(super) fn split_front(&mut self, count: u64) -> Self {
        let messages = self.messages.split_front(u32::try_from(count).unwrap_or(u32::MAX));
        let front = Self { messages, ..*self };
        self.position = front.end();
        front
    }
}

impl Unacked {
    /// Returns the bytes of the blocks.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &MessageRange> {
        self.ranges.values().map(|range| &range.messages)
    }

    /// Adds a range, unless it is empty.
    pub(super) fn insert(&mut self, range: SentRange) {
        if range.messages.block.count() == 0 {
            return;
        }
        let first = range.messages.first;
        let former = match range.deadline {
            Some(deadline) => self.taken.insert((deadline, range.position), first),
            None => self.prefetched.insert(range.position, first),
        };
        debug_assert!(former.is_none(), "two messages have the same position");
        self.bytes += range.messages.block.cost() as u64;
        self.ranges.insert(first, range);
    }

    fn remove(&mut self, first: u64) -> Option<SentRange> {
        let range = self.ranges.remove(&first)?;
        match range.deadline {
            Some(deadline) => self.taken.remove(&(deadline, range.position)),
            None => self.prefetched.remove(&range.position),
        };
        self.bytes -= range.messages.block.cost() as u64;
        Some(range)
    }

    /// Moves those messages of a run that are here to `into`. Returns how many they are.
    pub(super) fn remove_run(&mut self, from: u64, count: u32, into: &mut Vec<SentRange>) -> u32 {
        let to = from.saturating_add(count.into());
        let before = self.ranges.range(..from).next_back();
        let mut next =
            before.filter(|(_, range)| from <= range.messages.last()).map_or(from, |(at, _)| *at);
        let mut found = 0;
        while found < count
            && next < to
            && let Some((&first, _)) = self.ranges.range(next..to).next()
            && let Some(mut range) = self.remove(first)
        {
            next = range.messages.last() + 1;
            self.insert(range.split_front(from.saturating_sub(first)));
            let middle = range.split_front(to - range.messages.first);
            self.insert(range);
            found += middle.messages.block.count();
            into.push(middle);
        }
        found
    }

    /// Starts the ack timeout of the prefetched messages before a position, and counts them.
    pub(super) fn mark_taken(&mut self, end: u64, deadline: Instant, stats: &mut TopicStats) {
        while self.first_prefetched().is_some_and(|range| range.position < end)
            && let Some(mut range) = self.pop_prefetched()
        {
            let taken = range.split_front(end - range.position);
            taken.messages.count_delivered(stats);
            self.insert(SentRange { deadline: Some(deadline), ..taken });
            self.insert(range);
        }
    }

    /// Moves the deadline of those messages of the runs that the program has taken.
    pub(super) fn extend_timeouts(&mut self, runs: &[(u64, u32)], deadline: Instant) {
        let mut found = Vec::new();
        for &(first, count) in runs {
            self.remove_run(first, count, &mut found);
        }
        for range in found {
            self.insert(SentRange { deadline: range.deadline.and(Some(deadline)), ..range });
        }
    }

    pub(super) fn first_prefetched(&self) -> Option<&SentRange> {
        self.ranges.get(self.prefetched.first_key_value()?.1)
    }

    pub(super) fn pop_prefetched(&mut self) -> Option<SentRange> {
        self.remove(*self.prefetched.first_key_value()?.1)
    }

    /// Returns when the next ack is due, if the program has any message.
    pub(super) fn ack_deadline(&self) -> Option<Instant> {
        self.taken.first_key_value().map(|((deadline, _), _)| *deadline)
    }

    /// Removes the range whose ack is due next.
    pub(super) fn pop_taken(&mut self) -> Option<SentRange> {
        self.remove(*self.taken.first_key_value()?.1)
    }
}
