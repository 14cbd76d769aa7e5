//! A bounded channel from the driver to all subscribers of rumors.

#[cfg(feature = "stream")]
use std::pin::Pin;
use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};

use crate::{Gap, Rumor, driver::subscriber_queue::release_spare_room};

/// Receives the rumors of other members. Each receiver gets all that arrive after its creation.
///
/// Up to 16 MiB of rumors are kept for slow receivers. A receiver
/// that is slower misses the oldest, and learns how many.
///
/// With the feature `stream`, it is a `Stream` of them, which ends when [`recv`](Self::recv) returns
/// `None`. A stream of `&mut rumors` can be dropped at any time, and takes no rumor along.
#[derive(Debug)]
pub struct RumorReceiver {
    channel: Arc<RumorChannel>,
    id: u64,
}

/// What a [`RumorReceiver`] receives.
// Complete: a rumor arrives, is lost to this node, or is missed by this receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RumorEvent {
    /// A member has broadcast a rumor.
    Rumor(Rumor),
    /// Rumors of a member are lost to this node.
    Gap(Gap),
    /// This many rumors and gaps were dropped because the receiver was too slow.
    Missed(u64),
}

/// The sending half. Dropping it closes the channel.
#[derive(Debug)]
pub(super) struct RumorSender(pub(super) Arc<RumorChannel>);

/// The channel that all receivers share.
#[derive(Debug, Default)]
pub(super) struct RumorChannel(Mutex<ChannelState>);

#[derive(Debug, Default)]
struct ChannelState {
    queue: VecDeque<RumorEvent>,
    bytes: usize,
    /// The sequence number of the first event in the queue.
    first_seq: u64,
    receivers: BTreeMap<u64, ReceiverState>,
    is_closed: bool,
    last_receiver: u64,
}

#[derive(Debug)]
struct ReceiverState {
    /// The sequence number that it takes next.
    next: u64,
    /// Wakes the task that waits for an event.
    waker: Option<Waker>,
}

/// The memory of the queued events, at most. Beyond it, the oldest are dropped.
const MAX_QUEUED_BYTES: usize = 16 << 20;
/// The header of a rumor's buffer, or its share of what a batch has besides the payloads.
const BUFFER_OVERHEAD: usize = 32;

impl RumorSender {
    pub(super) fn send(&self, event: RumorEvent) {
        let mut state = self.0.lock();
        state.push(event);
        wake_all(state);
    }
}

impl Drop for RumorSender {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        wake_all(state);
    }
}

/// Wakes the tasks that wait, without holding the lock meanwhile.
fn wake_all(mut state: MutexGuard<'_, ChannelState>) {
    let receivers = state.receivers.values_mut();
    let wakers: Vec<_> = receivers.filter_map(|receiver| receiver.waker.take()).collect();
    drop(state);
    wakers.into_iter().for_each(Waker::wake);
}

impl RumorChannel {
    fn lock(&self) -> MutexGuard<'_, ChannelState> {
        self.0.lock()
    }
}

impl ChannelState {
    fn push(&mut self, event: RumorEvent) {
        if self.receivers.is_empty() {
            return;
        }
        self.bytes += cost(&event);
        self.queue.push_back(event);
        while self.bytes > MAX_QUEUED_BYTES {
            self.pop();
        }
    }

    fn pop(&mut self) {
        self.first_seq += 1;
        self.bytes -= self.queue.pop_front().as_ref().map_or(0, cost);
        release_spare_room(&mut self.queue);
    }

    /// Takes the next event of a receiver.
    fn take(&mut self, receiver: u64) -> Option<RumorEvent> {
        let next = &mut self.receivers.get_mut(&receiver)?.next;
        let missed = self.first_seq.saturating_sub(*next);
        if missed > 0 {
            *next = self.first_seq;
            return Some(RumorEvent::Missed(missed));
        }
        let index = usize::try_from(*next - self.first_seq).ok()?;
        let event = self.queue.get(index)?.clone();
        *next += 1;
        self.drop_taken();
        Some(event)
    }

    /// Drops the events that all receivers have taken.
    fn drop_taken(&mut self) {
        let end = self.first_seq + self.queue.len() as u64;
        let taken = self.receivers.values().map(|receiver| receiver.next).min().unwrap_or(end);
        while self.first_seq < taken {
            self.pop();
        }
    }
}

fn cost(event: &RumorEvent) -> usize {
    match event {
        RumorEvent::Rumor(rumor) => size_of::<RumorEvent>() + BUFFER_OVERHEAD + rumor.bytes.len(),
        RumorEvent::Gap(_) | RumorEvent::Missed(_) => size_of::<RumorEvent>(),
    }
}

impl RumorReceiver {
    pub(super) fn new(channel: &Arc<RumorChannel>) -> Self {
        let mut state = channel.lock();
        state.last_receiver += 1;
        let receiver = state.last_receiver;
        let next = state.first_seq + state.queue.len() as u64;
        state.receivers.insert(receiver, ReceiverState { next, waker: None });
        Self { channel: Arc::clone(channel), id: receiver }
    }

    /// Receives the next event. Returns `None` once membership has ended and all events were taken.
    ///
    /// Cancel-safe: an event leaves the queue in the poll that returns it.
    pub async fn recv(&mut self) -> Option<RumorEvent> {
        poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &Context<'_>) -> Poll<Option<RumorEvent>> {
        let mut state = self.channel.lock();
        let event = state.take(self.id);
        if event.is_some() || state.is_closed {
            return Poll::Ready(event);
        }
        let receiver = state.receivers.get_mut(&self.id);
        let former = receiver.and_then(|receiver| receiver.waker.replace(context.waker().clone()));
        // Dropping a waker may run code of the task that it belongs to.
        drop(state);
        drop(former);
        Poll::Pending
    }
}

#[cfg(feature = "stream")]
impl futures_core::Stream for RumorReceiver {
    type Item = RumorEvent;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<RumorEvent>> {
        self.get_mut().poll_recv(context)
    }
}

impl Drop for RumorReceiver {
    fn drop(&mut self) {
        let mut state = self.channel.lock();
        let removed = state.receivers.remove(&self.id);
        state.drop_taken();
        // With its waker: see `poll_recv`.
        drop(state);
        drop(removed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;
    use crate::signed::rumor::tests::rumor;

    impl RumorChannel {
        /// The number of queued events, and their bytes.
        fn held(&self) -> (usize, usize) {
            let state = self.lock();
            (state.queue.len(), state.bytes)
        }
    }

    fn event(number: u64, len: usize) -> RumorEvent {
        RumorEvent::Rumor(rumor(1, 1, number, &vec![0; len]).entries().next().unwrap().1)
    }

    #[tokio::test]
    async fn each_receiver_gets_all_events_since_its_creation() {
        let channel = Arc::<RumorChannel>::default();
        let sender = RumorSender(Arc::clone(&channel));
        sender.send(event(1, 0));
        let mut one = RumorReceiver::new(&channel);
        sender.send(event(2, 0));
        let mut other = RumorReceiver::new(&channel);
        sender.send(event(3, 0));
        assert_eq!(one.recv().await, Some(event(2, 0)));
        assert_eq!((one.recv().await, other.recv().await), (Some(event(3, 0)), Some(event(3, 0))));
        assert_eq!(channel.held(), (0, 0), "no receiver waits for it");
        sender.send(event(4, 0));
        drop(one);
        drop(sender);
        assert_eq!((other.recv().await, other.recv().await), (Some(event(4, 0)), None));
    }

    #[tokio::test]
    async fn a_slow_receiver_learns_how_many_events_it_missed() {
        let channel = Arc::<RumorChannel>::default();
        let sender = RumorSender(Arc::clone(&channel));
        let mut slow = RumorReceiver::new(&channel);
        let short = event(0, 0);
        (0..20_000).for_each(|_| sender.send(short.clone()));
        assert_eq!(slow.recv().await, Some(short));
        (0..100).for_each(|number| sender.send(event(number, 200_000)));
        assert!(channel.held().1 <= MAX_QUEUED_BYTES);
        // 83 of the long ones fit.
        assert_eq!(slow.recv().await, Some(RumorEvent::Missed(19_999 + 17)));
        assert_eq!(slow.recv().await, Some(event(17, 200_000)));
        drop(slow);
        assert!(channel.lock().queue.capacity() < 100);
        assert_eq!(channel.held(), (0, 0));
    }

    #[tokio::test]
    async fn a_dropped_recv_loses_no_event() {
        let channel = Arc::<RumorChannel>::default();
        let sender = RumorSender(Arc::clone(&channel));
        let mut rumors = RumorReceiver::new(&channel);
        {
            let mut wait = pin!(rumors.recv());
            let poll = poll_fn(|context| Poll::Ready(wait.as_mut().poll(context)));
            assert_eq!(poll.await, Poll::Pending);
            sender.send(event(1, 0));
        }
        assert_eq!(rumors.recv().await, Some(event(1, 0)));
    }
}
