//! The bounded queue from the driver to one subscriber of a topic.
//!
//! The messages of a batch stay encoded and together, so each side takes the lock once for all of them, and
//! subscribers share their bytes.

use std::{
    collections::VecDeque,
    num::NonZeroU64,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::{Buf, Bytes};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;

use crate::{GapCause, Time, TopicGap, broadcast::OVERHEAD, signed::batch::topic_entries};

/// What waits for a subscriber.
#[derive(Debug, Default)]
pub(super) struct SubscriberQueue(Mutex<State>);

/// The latest arrivals at all queues of a node. Only those may exceed the limits of a queue, so the queues share
/// one bound for their bursts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Burst {
    pub(super) end: Arrival,
    pub(super) max_bytes: u64,
    /// Whether the node has held the last item back, behind missing messages.
    pub(super) is_held_back: bool,
}

/// When an item has arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Arrival {
    pub(super) time: Time,
    /// The cost of all items of the node up to this one.
    pub(super) offset: u64,
}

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
    pub(super) epoch: u64,
    /// The number of the first entry. Without it, other topics lay in between, and its number precedes each entry.
    pub(super) next: Option<NonZeroU64>,
    /// As they are encoded in a batch.
    pub(super) entries: Bytes,
    pub(super) count: u64,
    /// The length of the buffer that `entries` keeps alive.
    pub(super) buffer_len: usize,
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<(Arrival, Item)>,
    /// The memory of those.
    bytes: usize,
    /// The messages and gaps that were dropped before the first item.
    missed: u64,
    /// Whether the subscriber has missed any, and has not caught up since. It gets no room for a burst then.
    is_slow: bool,
    /// The part of `bytes` by which the subscriber lags because the node has held messages back.
    excused: usize,
    /// The offset of the first item, and since when it has been seen there.
    front: Arrival,
    waker: Option<Waker>,
    is_closed: bool,
}

/// The bytes in a queue, at most, except for a [`Burst`]. Beyond them, the oldest items are dropped.
const MAX_QUEUED_BYTES: usize = 16 << 20;
/// How long a subscriber has for more than that. One origin may fill the queue in a third of a second, and a
/// repair releases the messages of several seconds at once.
const BURST_TIMEOUT: Duration = Duration::from_secs(2);
/// A queue of so few items is not worth shrinking.
const MIN_SLOTS: usize = 16;

impl SubscriberQueue {
    /// Adds the item with which the burst ends. Returns whether the queue exceeds its limit.
    pub(super) fn push(&self, item: Item, burst: Burst) -> bool {
        let mut state = self.0.lock();
        state.bytes += item.cost();
        if burst.is_held_back && !state.is_slow {
            state.excused += item.cost();
        }
        state.items.push_back((burst.end, item));
        let is_over_limit = state.trim(burst);
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
        is_over_limit
    }

    /// Drops what is left of a burst, even if no further message arrives. Returns whether the queue still exceeds
    /// its limit.
    pub(super) fn trim(&self, burst: Burst) -> bool {
        self.0.lock().trim(burst)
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
        state.is_slow &= !state.items.is_empty();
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

impl Burst {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { end: Arrival::default(), max_bytes: max_bytes as u64, is_held_back: false }
    }

    /// Counts an item once, since the queues that get it share its bytes.
    pub(super) fn add(&mut self, item: &Item) {
        self.end.offset += item.cost() as u64;
    }

    fn contains(self, arrival: Arrival) -> bool {
        self.end.time.since(arrival.time) < BURST_TIMEOUT
            && self.end.offset - arrival.offset < self.max_bytes
    }
}

impl Messages {
    /// Takes the first number and payload. A short one is copied, or a program that keeps it would keep its whole batch.
    pub(super) fn take(&mut self) -> Option<(u64, Bytes)> {
        let number = self.next.map(NonZeroU64::get).or_else(|| self.entries.try_get_u64().ok())?;
        self.next = self.next.map(|next| next.saturating_add(1));
        let entry = topic_entries(&self.entries).next()?;
        let payload = if entry.payload.len() > self.buffer_len / 2 {
            self.entries.slice_ref(entry.payload)
        } else {
            Bytes::copy_from_slice(entry.payload)
        };
        let len = entry.whole.len();
        self.entries.advance(len);
        self.count -= 1;
        Some((number, payload))
    }
}

impl Item {
    fn count(&self) -> u64 {
        match self {
            Self::Messages(messages) => messages.count,
            Self::Gap(_) => 1,
        }
    }

    /// Its memory. The overhead covers its slot, as much spare room in the queue, and the header of its buffer.
    fn cost(&self) -> usize {
        match self {
            Self::Messages(messages) => OVERHEAD + messages.buffer_len,
            Self::Gap(_) => OVERHEAD,
        }
    }
}

impl State {
    fn pop(&mut self) -> Option<Item> {
        let (_, item) = self.items.pop_front()?;
        self.bytes -= item.cost();
        self.excused = self.excused.min(self.bytes);
        release_spare_room(&mut self.items);
        debug_assert_eq!(self.items.is_empty(), self.bytes == 0, "invariant: each item has a cost");
        Some(item)
    }

    fn trim(&mut self, burst: Burst) -> bool {
        if self.excused > 0 && !self.is_catching_up(burst) {
            self.excused = 0;
        }
        // The excused bytes take none of the room for a burst, either.
        let burst = Burst { max_bytes: burst.max_bytes + self.excused as u64, ..burst };
        while self.bytes - self.excused > MAX_QUEUED_BYTES
            && let Some((arrival, item)) = self.items.front()
            && (self.is_slow || !burst.contains(*arrival))
        {
            self.is_slow = true;
            self.missed += item.count();
            self.pop();
        }
        self.bytes > MAX_QUEUED_BYTES
    }

    /// Whether the subscriber takes items, and lags by less than a full release and a burst together. That bounds
    /// the excused bytes of all queues, and frees those of a subscriber that has stopped.
    fn is_catching_up(&mut self, burst: Burst) -> bool {
        let Some((first, _)) = self.items.front() else { return true };
        if first.offset != self.front.offset {
            self.front = Arrival { offset: first.offset, time: burst.end.time };
        }
        !self.is_slow && Burst { max_bytes: 2 * burst.max_bytes, ..burst }.contains(self.front)
    }
}

/// Frees the slots that a backlog has left behind, which no limit counts.
pub(super) fn release_spare_room<T>(queue: &mut VecDeque<T>) {
    let needed = queue.len().max(MIN_SLOTS);
    if queue.capacity() > 4 * needed {
        queue.shrink_to(2 * needed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 100 messages, each of which is its index.
    fn messages(buffer_len: usize) -> Item {
        let entries = (0..100).flat_map(|index| [1, b't', 0, 0, 0, 1, index]).collect();
        Item::Messages(Messages {
            origin: NodeId([1; 32]),
            epoch: 1,
            next: NonZeroU64::new(1),
            entries,
            count: 100,
            buffer_len,
        })
    }

    fn take(queue: &SubscriberQueue) -> Result<Messages, u64> {
        match queue.poll_take(&Context::from_waker(Waker::noop())) {
            Poll::Ready(Some(Item::Messages(messages))) => Ok(messages),
            Poll::Ready(Some(Item::Gap(gap))) => Err(gap.count),
            other => panic!("{other:?}"),
        }
    }

    fn push(queue: &SubscriberQueue, burst: &mut Burst, items: usize, buffer_len: usize) {
        for _ in 0..items {
            let item = messages(buffer_len);
            burst.add(&item);
            queue.push(item, *burst);
        }
    }

    fn empty_queue() -> (SubscriberQueue, Burst) {
        (SubscriberQueue::default(), Burst::new(96 << 20))
    }

    #[test]
    fn a_burst_may_exceed_the_limit_for_a_short_time() {
        let (queue, mut burst) = empty_queue();
        push(&queue, &mut burst, 20, 1 << 20);
        burst.end.time = Time(BURST_TIMEOUT / 2);
        queue.trim(burst);
        assert_eq!(take(&queue).map(|messages| messages.count), Ok(100));
        burst.end.time = Time(BURST_TIMEOUT);
        queue.trim(burst);
        assert_eq!(take(&queue).err(), Some(100 * (19 - 15)));
        let mut rest = take(&queue).unwrap();
        assert!(std::iter::from_fn(|| rest.take()).map(|(_, payload)| payload[0]).eq(0..100));
    }

    #[test]
    fn held_back_messages_count_only_against_a_subscriber_that_stops() {
        let (queue, mut burst) = empty_queue();
        burst.is_held_back = true;
        push(&queue, &mut burst, 100, 1 << 20);
        burst.is_held_back = false;
        for _ in 0..10 {
            push(&queue, &mut burst, 10, 1 << 20);
            (0..15).for_each(|_| assert!(take(&queue).is_ok()));
            burst.end.time = burst.end.time + BURST_TIMEOUT / 2;
        }
        queue.trim(burst);
        burst.end.time = burst.end.time + BURST_TIMEOUT;
        queue.trim(burst);
        assert_eq!(take(&queue).err(), Some(100 * (50 - 15)));
    }

    #[test]
    fn held_back_messages_are_bounded_too() {
        let (queue, mut burst) = empty_queue();
        burst.is_held_back = true;
        push(&queue, &mut burst, 200, 1 << 20);
        assert_eq!(take(&queue).err(), Some(100 * (200 - 15)));
    }

    #[test]
    fn the_slots_of_short_batches_count_against_the_limit_and_are_freed() {
        let queue = SubscriberQueue::default();
        let item = messages(100);
        (0..100_000).for_each(|_| _ = queue.push(item.clone(), Burst::new(0)));
        let memory = || {
            let items = &queue.0.lock().items;
            items.capacity() * size_of::<(Arrival, Item)>() + items.len() * 100
        };
        assert!(memory() <= MAX_QUEUED_BYTES, "{}", memory());
        while queue.poll_take(&Context::from_waker(Waker::noop())).is_ready() {}
        assert!(memory() < 10_000, "{}", memory());
    }

    #[test]
    fn the_whole_buffer_of_a_batch_counts_against_the_limits() {
        let (queue, mut burst) = empty_queue();
        push(&queue, &mut burst, 96, 1 << 20);
        assert_eq!(queue.0.lock().missed, 0);
        push(&queue, &mut burst, 1, 1 << 20);
        assert_eq!(take(&queue).err(), Some(100 * (97 - 15)));
    }

    #[test]
    fn a_slow_subscriber_gets_room_for_a_burst_only_after_it_has_caught_up() {
        let (queue, mut burst) = empty_queue();
        push(&queue, &mut burst, 150, 1 << 20);
        assert_eq!(take(&queue).err(), Some(100 * (150 - 15)));
        (0..15).for_each(|_| assert!(take(&queue).is_ok()));
        push(&queue, &mut burst, 50, 1 << 20);
        assert!(take(&queue).is_ok());
    }
}
