//! The consumers of a queue, and the ranges of messages that they have.

use std::collections::{BTreeMap, VecDeque};

use tokio::time::Instant;

use super::{ConnId, FetchRemaining};
use crate::wire::{Block, LENGTH_PREFIX_LEN, lengths};

/// Consecutive messages of one block.
#[derive(Clone, Debug)]
pub(super) struct MessageRange {
    pub(super) first: u64,
    pub(super) block: Block,
    /// How often the messages were delivered.
    pub(super) deliveries: u8,
    /// The last consumer that had the messages and did not ack them.
    pub(super) last_consumer: Option<ConnId>,
}

/// Messages that were sent and are not acked.
#[derive(Debug)]
struct UnackedRange {
    messages: MessageRange,
    deadline: Instant,
}

/// A consumer of a queue.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) conn: ConnId,
    /// Its index in the queue's consumers.
    pub(super) index: u32,
    window: u64,
    /// Bytes of its blocks, unsent and unacked.
    load: u64,
    unsent_bytes: u64,
    unsent: VecDeque<MessageRange>,
    unacked: BTreeMap<u64, UnackedRange>,
    pub(super) is_notified: bool,
    /// The queue's turn in which it last got messages.
    pub(super) turn: u64,
    pub(super) rank: Option<Rank>,
}

/// The order in which free consumers get messages: those without messages first, then those with
/// the most room, then those that have waited the longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    has_messages: bool,
    missing_room: u64,
    turn: u64,
    pub(super) index: u32,
}

impl MessageRange {
    pub(super) fn last(&self) -> u64 {
        self.first + u64::from(self.block.count()) - 1
    }

    /// Removes and returns the first `count` messages.
    pub(super) fn split_front(&mut self, count: u32) -> Self {
        let first = self.first;
        let block = self.block.split_front(count);
        self.first += u64::from(block.count());
        Self { first, block, ..*self }
    }
}

impl Consumer {
    pub(super) fn new(conn: ConnId, window: u32, turn: u64) -> Self {
        Self {
            conn,
            index: 0,
            window: window.into(),
            load: 0,
            unsent_bytes: 0,
            unsent: VecDeque::new(),
            unacked: BTreeMap::new(),
            is_notified: false,
            turn,
            rank: None,
        }
    }

    /// Returns the rank among the free consumers, or `None` if this one is not free. A consumer
    /// with many unsent bytes is not free, even if its window has room.
    pub(super) fn current_rank(&self) -> Option<Rank> {
        let has_messages = self.load > 0;
        let is_free =
            !has_messages || (self.load < self.window && self.unsent_bytes < MAX_UNSENT_BYTES);
        let missing_room = u64::MAX - self.window.saturating_sub(self.load);
        is_free.then_some(Rank { has_messages, missing_room, turn: self.turn, index: self.index })
    }

    /// Returns how many of the block's first `max` messages fit into the window. If the consumer
    /// has no messages, at least one.
    pub(super) fn fitting(&self, block: &Block, max: u32) -> u32 {
        let room = self.window.saturating_sub(self.load);
        let len = block.cost() as u64;
        if block.count() <= max && len <= room {
            return block.count();
        }
        let fits = self.fitting_in(block, max, room);
        if self.load == 0 { fits.max(1) } else { fits }
    }

    fn fitting_in(&self, block: &Block, max: u32, room: u64) -> u32 {
        let headers = block.cost() - block.bytes().len();
        let mut left = room.saturating_sub(headers as u64);
        let fits = |len: &usize| {
            let needed = (LENGTH_PREFIX_LEN + len) as u64;
            left.checked_sub(needed).inspect(|rest| left = *rest).is_some()
        };
        lengths(block.bytes()).take(max as usize).take_while(fits).count() as u32
    }

    /// Assigns messages to the consumer.
    pub(super) fn assign(&mut self, range: MessageRange) {
        let bytes = range.block.cost() as u64;
        self.load += bytes;
        self.unsent_bytes += bytes;
        self.unsent.push_back(range);
    }

    /// Returns the bytes of the blocks that the consumer has, unsent and unacked.
    pub(super) fn load(&self) -> u64 {
        self.load
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn unsent(&self) -> impl Iterator<Item = &MessageRange> {
        self.unsent.iter()
    }

    /// Returns the next messages to send. The caller passes them to
    /// [`add_unacked`](Self::add_unacked).
    pub(super) fn next(&mut self, remaining: FetchRemaining) -> Option<MessageRange> {
        let messages = u32::try_from(remaining.messages).unwrap_or(u32::MAX);
        let front = self.unsent.front_mut()?;
        let len = front.block.cost();
        if !remaining.admits(len) {
            return None;
        }
        let range = if front.block.count() <= messages {
            self.unsent.pop_front()?
        } else {
            front.split_front(messages)
        };
        self.unsent_bytes -= range.block.cost() as u64;
        Some(range)
    }

    /// Removes the given messages from the unacked ones, and returns those that were there.
    pub(super) fn take_unacked(
        &mut self,
        from: u64,
        count: u32,
        deadlines: &mut AckDeadlines,
    ) -> Vec<MessageRange> {
        let to = from.saturating_add(count.into());
        let mut ranges = Vec::new();
        let before = self.unacked.range(..from).next_back();
        let mut at = before
            .filter(|(_, unacked)| from <= unacked.messages.last())
            .map_or(from, |(at, _)| *at);
        while count > 0
            && at < to
            && let Some(found) = self.unacked.range(at..to).next().map(|(first, _)| *first)
            && let Some(UnackedRange { messages: mut range, deadline }) =
                self.unacked.remove(&found)
        {
            deadlines.remove(&(deadline, found));
            at = range.last() + 1;
            let early = range.split_front(from.saturating_sub(found) as u32);
            let middle = range.split_front((to.min(at) - range.first) as u32);
            self.load -= middle.block.cost() as u64;
            ranges.push(middle);
            for range in [early, range] {
                self.add_unacked(range, deadline, deadlines);
            }
        }
        ranges
    }

    /// Adds sent messages to the unacked ones.
    pub(super) fn add_unacked(
        &mut self,
        range: MessageRange,
        deadline: Instant,
        deadlines: &mut AckDeadlines,
    ) {
        if range.block.count() > 0 {
            deadlines.insert((deadline, range.first), self.index);
            self.unacked.insert(range.first, UnackedRange { messages: range, deadline });
        }
    }

    /// Returns all messages of the consumer, unacked and unsent.
    pub(super) fn into_ranges(
        self,
        deadlines: &mut AckDeadlines,
    ) -> (Vec<MessageRange>, VecDeque<MessageRange>) {
        let unacked = self.unacked.into_values().map(|unacked| {
            deadlines.remove(&(unacked.deadline, unacked.messages.first));
            unacked.messages
        });
        (unacked.collect(), self.unsent)
    }

    /// Returns how many messages the unacked range has that starts at `first`.
    pub(super) fn unacked_count_at(&self, first: u64) -> u32 {
        self.unacked.get(&first).map_or(0, |unacked| unacked.messages.block.count())
    }

    pub(super) fn unacked(&self) -> impl Iterator<Item = &MessageRange> {
        self.unacked.values().map(|unacked| &unacked.messages)
    }
}

/// The deadline and the first number of each unacked range, and the index of its consumer.
pub(super) type AckDeadlines = BTreeMap<(Instant, u64), u32>;

/// A consumer with as many unsent bytes gets no more messages.
const MAX_UNSENT_BYTES: u64 = 64 << 10;
