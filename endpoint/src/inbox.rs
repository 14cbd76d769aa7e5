//! The inboxes: queues of received messages that the application has not taken yet.

pub(crate) mod message_batch;
pub(crate) mod named_receiver;
pub(crate) mod reassembly;

#[cfg(feature = "stream")]
use std::pin::Pin;
use std::{
    collections::VecDeque,
    future::poll_fn,
    mem,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use rumormill_transport_api::sync::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::{
    frame::Class,
    inbox::message_batch::{Message, MessageBatch, MessageRef},
    peer::outbox::{OVERHEAD, QueueLimits},
    stats::EndpointCounters,
};

/// The received messages of one class.
///
/// With the feature `stream`, it is a `Stream` of them, which ends when [`recv`](Self::recv) returns
/// `None`. A stream of `&mut inbox` can be dropped at any time, and takes no message along.
#[derive(Debug)]
pub struct Inbox(Arc<InboxSender>);

/// The sending side of an [`Inbox`], shared by all conns.
#[derive(Debug)]
pub(crate) struct InboxSender {
    class: Class,
    queue: Mutex<InboxQueue>,
    taken: Notify,
    limits: QueueLimits,
    counters: Arc<EndpointCounters>,
}

#[derive(Debug, Default)]
struct InboxQueue {
    /// Messages in order. No batch is empty.
    batches: VecDeque<MessageBatch>,
    /// The number of messages.
    len: usize,
    /// Their length with [`OVERHEAD`], in bytes.
    cost: usize,
    is_closed: bool,
    /// Wakes the task that waits for a message. There is at most one, since the inbox has one owner.
    reader: Option<Waker>,
}

pub(crate) fn inbox(
    class: Class,
    limits: QueueLimits,
    counters: Arc<EndpointCounters>,
) -> (Arc<InboxSender>, Inbox) {
    let sender = Arc::new(InboxSender {
        class,
        queue: Mutex::default(),
        taken: Notify::new(),
        limits,
        counters,
    });
    (sender.clone(), Inbox(sender))
}

impl Inbox {
    /// Waits for a message. Returns `None` if the endpoint is closed and all messages were taken.
    ///
    /// Cancel-safe: a message leaves the queue in the poll that returns it.
    pub async fn recv(&mut self) -> Option<Message> {
        poll_fn(|context| self.poll_take(context, InboxQueue::pop)).await
    }

    /// Waits for messages, and returns those that arrived together, as long as they are from one node.
    /// That costs least for each message. Returns `None` as for [`recv`](Self::recv).
    ///
    /// Cancel-safe: messages leave the queue in the poll that returns.
    pub async fn recv_batch(&mut self) -> Option<MessageBatch> {
        poll_fn(|context| self.poll_take(context, InboxQueue::pop_batch)).await
    }

    /// Waits for messages, and appends all that are queued to `into`. Returns their number; `None`
    /// as for [`recv`](Self::recv), which costs more for each message.
    ///
    /// Cancel-safe: messages leave the queue in the poll that returns.
    pub async fn recv_many(&mut self, into: &mut Vec<Message>) -> Option<usize> {
        let take_all = |queue: &mut InboxQueue| Some(queue.take_all());
        let (before, batches) =
            (into.len(), poll_fn(|context| self.poll_take(context, take_all)).await?);
        batches.into_iter().for_each(|batch| into.extend(batch));
        Some(into.len() - before)
    }

    /// Calls `take` on the queue if it is not empty. Otherwise, a message or the end wakes the task.
    fn poll_take<T>(
        &mut self,
        context: &Context<'_>,
        take: impl FnOnce(&mut InboxQueue) -> Option<T>,
    ) -> Poll<Option<T>> {
        let mut queue = self.0.lock();
        if !queue.batches.is_empty() {
            self.0.taken.notify_one();
            return Poll::Ready(take(&mut queue));
        }
        if queue.is_closed {
            return Poll::Ready(None);
        }
        let former = queue.reader.replace(context.waker().clone());
        // Dropping a waker may run code of the task that it belongs to.
        drop(queue);
        drop(former);
        Poll::Pending
    }
}

#[cfg(feature = "stream")]
impl futures_core::Stream for Inbox {
    type Item = Message;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Message>> {
        self.get_mut().poll_take(context, InboxQueue::pop)
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl InboxSender {
    /// Delivers `messages`. Bulk messages wait for room, and their conn is not read meanwhile; of
    /// the other classes, the oldest messages are dropped.
    ///
    /// If the future is dropped, the remaining messages are lost with their conn, and counted.
    pub(crate) async fn deliver(&self, messages: MessageBatch) {
        let mut pending = CountOnDrop { inbox: self, messages };
        while !pending.messages.is_empty() {
            if !self.deliver_some(&mut pending.messages) {
                self.taken.notified().await;
            }
        }
    }

    /// Delivers as many of `messages`, which must not be empty, as there is room for. Returns
    /// whether there was any.
    fn deliver_some(&self, messages: &mut MessageBatch) -> bool {
        let mut queue = self.lock();
        if queue.is_closed {
            // Passes the notification on to the next waiting task.
            self.taken.notify_one();
            self.counters.overflowed(self.class, messages.len() as u64);
            messages.split_to(messages.len());
            return true;
        }
        let (mut count, mut overflowed) = (0, 0);
        loop {
            let fitting = queue.room_for(messages, self.limits);
            if 0 < fitting {
                queue.push(messages.split_to(fitting));
                count += fitting as u64;
            }
            if messages.is_empty() || self.class == Class::Bulk || queue.pop().is_none() {
                break;
            }
            overflowed += 1;
        }
        self.counters.overflowed(self.class, overflowed);
        let reader = queue.reader.take_if(|_| 0 < count);
        drop(queue);
        self.counters.delivered(self.class, count);
        reader.into_iter().for_each(Waker::wake);
        0 < count
    }

    pub(crate) fn close(&self) {
        let mut queue = self.lock();
        queue.is_closed = true;
        let reader = queue.reader.take();
        drop(queue);
        reader.into_iter().for_each(Waker::wake);
        self.taken.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, InboxQueue> {
        self.queue.lock()
    }
}

impl InboxQueue {
    /// Returns how many of the first `messages` there is room for. An empty queue takes one of any
    /// length.
    fn room_for(&self, messages: &MessageBatch, limits: QueueLimits) -> usize {
        let mut bytes = limits.bytes.saturating_sub(self.cost);
        let max = limits.messages.saturating_sub(self.len);
        if messages.len() <= max && cost(messages) <= bytes {
            return messages.len();
        }
        let fits = |message: &MessageRef<'_>| {
            let rest = bytes.checked_sub(message.bytes.len() + OVERHEAD);
            bytes = rest.unwrap_or_default();
            rest.is_some()
        };
        let fitting = messages.iter().take(max).take_while(fits).count();
        fitting.max(usize::from(self.batches.is_empty()))
    }

    fn push(&mut self, batch: MessageBatch) {
        self.len += batch.len();
        self.cost += cost(&batch);
        self.batches.push_back(batch);
    }

    fn pop(&mut self) -> Option<Message> {
        let first = self.batches.front_mut()?;
        let message = first.next()?;
        if first.is_empty() {
            self.batches.pop_front();
        }
        self.len -= 1;
        self.cost -= message.bytes.len() + OVERHEAD;
        Some(message)
    }

    fn pop_batch(&mut self) -> Option<MessageBatch> {
        let batch = self.batches.pop_front()?;
        self.len -= batch.len();
        self.cost -= cost(&batch);
        Some(batch)
    }

    fn take_all(&mut self) -> VecDeque<MessageBatch> {
        (self.len, self.cost) = (0, 0);
        mem::take(&mut self.batches)
    }
}

fn cost(messages: &MessageBatch) -> usize {
    messages.bytes() + messages.len() * OVERHEAD
}

/// Messages that were not delivered yet. They are counted if they never are.
struct CountOnDrop<'a> {
    inbox: &'a InboxSender,
    messages: MessageBatch,
}

impl Drop for CountOnDrop<'_> {
    fn drop(&mut self) {
        self.inbox.counters.overflowed(self.inbox.class, self.messages.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use rumormill_transport_api::NodeId;

    use super::*;
    use crate::frame::{Kind, Lane, encoded_payloads::EncodedPayloads, opened_frame::OpenedFrame};

    /// Returns requests without contents, whose ids begin with `first`.
    fn messages(first: u64, count: usize) -> MessageBatch {
        batch((first..).take(count).map(|id| (Kind::Request(id), 0)))
    }

    /// Returns messages of these kinds and lengths.
    fn batch(messages: impl Iterator<Item = (Kind, usize)>) -> MessageBatch {
        let mut payloads = EncodedPayloads::default();
        messages.for_each(|(kind, len)| payloads.push(Class::Bulk, kind, &vec![7; len]));
        let opened = OpenedFrame::read(payloads.into_frame(&[]).freeze(), Lane::Bulk);
        let opened = opened.expect("it is valid");
        let via = Arc::new("mem://a".parse().expect("an address"));
        opened.batches(NodeId([1; 32]), &via).next().expect("it has messages").1
    }

    fn limits(messages: usize, bytes: usize) -> QueueLimits {
        QueueLimits { messages, bytes }
    }

    #[tokio::test]
    async fn bytes_are_bounded_too() {
        let counters = Arc::new(EndpointCounters::default());
        let (sender, mut inbox) = inbox(Class::Gossip, limits(99, 3 * OVERHEAD), counters.clone());
        sender.deliver(messages(1, 5)).await;
        let gossip = counters.snapshot().class(Class::Gossip).clone();
        assert_eq!((gossip.delivered, gossip.overflowed), (5, 2), "the oldest gave way");
        sender.deliver(batch([(Kind::Message, 9999)].into_iter())).await;
        assert_eq!(inbox.recv().await.map(|message| message.bytes.len()), Some(9999));
        let queue = inbox.0.lock();
        assert_eq!((queue.len, queue.cost), (0, 0));
    }

    #[tokio::test]
    async fn messages_stay_in_order_however_they_are_taken() {
        let (sender, mut inbox) =
            inbox(Class::Bulk, limits(15, 9999), Arc::new(EndpointCounters::default()));
        let (mut sent, mut taken, mut total) = (0_u64, Vec::new(), Vec::new());
        for count in [3, 2, 5, 1, 4] {
            for _ in 0..3 {
                sender.deliver(messages(sent, count)).await;
                sent += count as u64;
            }
            total.extend(inbox.recv().await);
            total.extend(inbox.recv_batch().await.into_iter().flatten());
            inbox.recv_many(&mut taken).await;
            total.append(&mut taken);
        }
        assert!(total.iter().map(|message| message.question).eq((0..sent).map(Some)));
    }

    #[tokio::test]
    async fn undelivered_messages_are_counted_when_their_conn_ends() {
        let counters = Arc::new(EndpointCounters::default());
        let (sender, mut inbox) = inbox(Class::Bulk, limits(2, 9999), counters.clone());
        {
            let mut delivery = std::pin::pin!(sender.deliver(messages(1, 5)));
            assert!(delivery.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        let bulk = counters.snapshot().class(Class::Bulk).clone();
        assert_eq!((bulk.delivered, bulk.overflowed), (2, 3));
        let mut taken: Vec<Message> = messages(1, 4).collect();
        assert_eq!(inbox.recv_many(&mut taken).await, Some(2), "those that it added");
        assert_eq!(taken.len(), 6);
    }
}
