//! The bounded queue from the driver to one subscriber of a topic.
//!
//! The messages of a batch stay encoded and together, so each side takes the lock once for all of them, and
//! subscribers share their bytes.

use std::{
    collections::VecDeque,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::{Buf, Bytes};
use rumormill_transport_api::{NodeId, sync::Mutex};

use crate::{GapCause, Time, TopicGap, config::MAX_BACKLOG_BYTES, signed::batch::topic_entries};

/// What waits for a subscriber.
#[derive(Debug, Default)]
pub(super) struct SubscriberQueue(Mutex<State>);

/// What a subscriber takes at once.
#[derive(Clone, Debug)]
pub(super) enum Item {
    Messages(Messages),
    Gap(TopicGap),
}

/// The messages of one topic in a batch.
#[derive(Clone, Debug)]
pub(super) struct Messages {
    pub(super) origin: NodeId,
    /// As they are encoded in a batch.
    pub(super) entries: Bytes,
    pub(super) count: u64,
    /// The length of the buffer that `entries` keeps alive.
    pub(super) buffer_len: usize,
}

#[derive(Debug, Default)]
struct State {
    /// Each item with the time of its arrival.
    items: VecDeque<(Time, Item)>,
    /// The messages and gaps in those, and their memory.
    count: u64,
    bytes: usize,
    /// The messages and gaps that were dropped before the first item.
    missed: u64,
    waker: Option<Waker>,
    is_closed: bool,
}

/// The messages and bytes that wait for longer than [`BURST_TIMEOUT`], at most. Beyond them, the oldest are dropped.
pub(super) const MAX_QUEUED: u64 = 16_384;
const MAX_QUEUED_BYTES: usize = 16 << 20;
/// How long a subscriber has for more than that, up to [`MAX_BACKLOG_BYTES`]. One origin may fill the queue in a
/// seventh of a second, and a repair releases the messages of several seconds at once.
const BURST_TIMEOUT: Duration = Duration::from_secs(2);

impl SubscriberQueue {
    pub(super) fn push(&self, item: Item, now: Time) {
        let mut state = self.0.lock();
        state.count += item.count();
        state.bytes += item.cost();
        state.items.push_back((now, item));
        state.trim(now);
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Drops what is left of a burst, even if no further message arrives.
    pub(super) fn trim(&self, now: Time) {
        self.0.lock().trim(now);
    }

    /// Ends the queue. Its items can still be taken.
    pub(super) fn close(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Takes the next item; `None` once the queue is closed and empty.
    pub(super) fn poll_take(&self, context: &Context<'_>) -> Poll<Option<Item>> {
        let mut state = self.0.lock();
        if state.missed > 0 {
            let count = std::mem::take(&mut state.missed);
            let gap = TopicGap { cause: GapCause::Slow, origin: None, count };
            return Poll::Ready(Some(Item::Gap(gap)));
        }
        let item = state.pop();
        if item.is_some() || state.is_closed {
            return Poll::Ready(item);
        }
        let former = state.waker.replace(context.waker().clone());
        // Dropping a waker may run code of the task that it belongs to.
        drop(state);
        drop(former);
        Poll::Pending
    }
}

impl Messages {
    /// Takes the first payload. A short one is copied, or a program that keeps it would keep its whole batch.
    pub(super) fn take(&mut self) -> Option<Bytes> {
        let entry = topic_entries(&self.entries).next()?;
        let payload = if entry.payload.len() > self.buffer_len / 2 {
            self.entries.slice_ref(entry.payload)
        } else {
            Bytes::copy_from_slice(entry.payload)
        };
        let len = entry.whole.len();
        self.entries.advance(len);
        self.count -= 1;
        Some(payload)
    }

    fn skip(&mut self, count: u64) {
        let skipped = topic_entries(&self.entries).take(count as usize);
        let len = skipped.map(|entry| entry.whole.len()).sum();
        self.entries.advance(len);
        self.count -= count;
    }
}

impl Item {
    fn count(&self) -> u64 {
        match self {
            Self::Messages(messages) => messages.count,
            Self::Gap(_) => 1,
        }
    }

    fn cost(&self) -> usize {
        match self {
            Self::Messages(messages) => size_of::<Self>() + messages.buffer_len,
            Self::Gap(_) => size_of::<Self>(),
        }
    }
}

impl State {
    fn pop(&mut self) -> Option<Item> {
        let (_, item) = self.items.pop_front()?;
        self.count -= item.count();
        self.bytes -= item.cost();
        debug_assert_eq!(self.items.is_empty(), self.count == 0, "invariant: no item is empty");
        Some(item)
    }

    fn trim(&mut self, now: Time) {
        while let Some((arrived, item)) = self.items.front_mut() {
            let is_old = now.since(*arrived) >= BURST_TIMEOUT;
            let max_bytes = if is_old { MAX_QUEUED_BYTES } else { MAX_BACKLOG_BYTES };
            let surplus = if is_old { self.count.saturating_sub(MAX_QUEUED) } else { 0 };
            if self.bytes > max_bytes || surplus >= item.count() {
                self.missed += item.count();
                self.pop();
                continue;
            }
            if let (Item::Messages(messages), 1..) = (item, surplus) {
                messages.skip(surplus);
                self.count -= surplus;
                self.missed += surplus;
            }
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 100 messages, each of which is its index.
    fn messages(buffer_len: usize) -> Item {
        let entries = (0..100).flat_map(|index| [1, b't', 0, 0, 0, 1, index]).collect();
        Item::Messages(Messages { origin: NodeId([1; 32]), entries, count: 100, buffer_len })
    }

    fn take(queue: &SubscriberQueue) -> Result<Messages, u64> {
        match queue.poll_take(&Context::from_waker(Waker::noop())) {
            Poll::Ready(Some(Item::Messages(messages))) => Ok(messages),
            Poll::Ready(Some(Item::Gap(gap))) => Err(gap.count),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_burst_may_exceed_the_limit_for_a_short_time() {
        let queue = SubscriberQueue::default();
        (0..200).for_each(|_| queue.push(messages(700), Time::default()));
        queue.trim(Time(BURST_TIMEOUT / 2));
        assert_eq!(take(&queue).map(|messages| messages.count), Ok(100));
        queue.trim(Time(BURST_TIMEOUT));
        assert_eq!(take(&queue).err(), Some(19_900 - MAX_QUEUED));
        let mut rest = take(&queue).unwrap();
        assert!(std::iter::from_fn(|| rest.take()).map(|payload| payload[0]).eq(16..100));
    }

    #[test]
    fn the_whole_buffer_of_a_batch_counts_against_the_limits() {
        let queue = SubscriberQueue::default();
        (0..300).for_each(|_| queue.push(messages(1 << 20), Time::default()));
        assert_eq!(take(&queue).err(), Some(100 * (300 - 255)));
        queue.trim(Time(BURST_TIMEOUT));
        assert_eq!(take(&queue).err(), Some(100 * (255 - 15)));
    }
}
