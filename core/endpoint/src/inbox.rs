//! The inboxes: queues of received messages that the application has not taken yet.

pub(crate) mod overflow;
pub(crate) mod reassembly;
mod waiters;

#[cfg(feature = "stream")]
use std::pin::Pin;
use std::{
    collections::{BTreeSet, VecDeque},
    future::poll_fn,
    mem,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use crate::{
    frame::{
        Class,
        message_batch::{Message, MessageBatch, MessageRef},
    },
    inbox::{
        overflow::{Overflow, Reservation},
        waiters::{Space, Waiter, Waiters},
    },
    limits::{
        accept::Place,
        queue::{OVERHEAD, QueueLimits},
    },
    stats::EndpointCounters,
};

/// The received messages of one class.
///
/// With the feature `stream`, it is a `Stream` of them, which ends when [`recv`](Self::recv) returns
/// `None`. A stream of `&mut inbox` can be dropped at any time, and takes no message along.
#[derive(Debug)]
pub struct Inbox(Arc<InboxSender>);

/// Takes the payloads of named protocols in the read loop of a conn, so it must never block.
pub trait NamedReceiver: Send + Sync {
    /// Requests from this session of a peer have arrived in one frame. The first 8 bytes of each are the id for
    /// its reply.
    fn on_requests(
        &self,
        from: NodeId,
        session: u64,
        arrival: Instant,
        requests: &mut dyn Iterator<Item = Bytes>,
    );
    /// A request of a peer that has only an invitation has arrived. By default it is ignored.
    fn on_invited_request(&self, _from: NodeId, _session: u64, _request: Bytes) {}
    /// A message has arrived.
    fn on_message(&self, from: NodeId, message: Bytes);
}

/// The sending side of an [`Inbox`], shared by all conns.
#[derive(Debug)]
pub(crate) struct InboxSender {
    class: Class,
    queue: Mutex<InboxQueue>,
    limits: QueueLimits,
    /// The bytes that the [backlogs](Backlog) of all peers may still take.
    backlog_room: Arc<Semaphore>,
    overflow: Overflow,
    counters: Arc<EndpointCounters>,
}

/// Messages that were not delivered yet. They are counted if they never are.
#[derive(Debug)]
pub(crate) struct Undelivered {
    class: Class,
    counters: Arc<EndpointCounters>,
    messages: MessageBatch,
}

/// The position of a batch among those that wait for room. Dropping it lets the next one in.
pub(crate) struct Position<'a> {
    inbox: &'a InboxSender,
    waiter: Arc<Waiter>,
}

#[derive(Debug, Default)]
struct InboxQueue {
    /// Messages in order. No batch is empty.
    batches: VecDeque<MessageBatch>,
    /// The number of messages.
    len: usize,
    /// Their length with [`OVERHEAD`], in bytes.
    cost: usize,
    /// The number of messages that were ever added.
    pushed: u64,
    /// A moment at which the queue was full, and `pushed` at that moment.
    full_at: Option<(Instant, u64)>,
    /// Requests whose callers have stopped waiting, by sender and id. They are not handed out.
    cancelled: BTreeSet<(NodeId, u64)>,
    /// How many of those were removed since the last count.
    skipped: u64,
    waiters: Waiters,
    is_closed: bool,
    /// Wakes the task that waits for a message. There is at most one, since the inbox has one owner.
    reader: Option<Waker>,
}

/// The messages of a peer that wait for room in the inbox, while its conn is read on. Their [`Room`] bounds
/// the backlogs of all peers together.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<Option<VecDeque<Waiting>>>);

pub(crate) type Waiting = (Undelivered, Room);

/// What bounds messages in a backlog.
#[derive(Debug)]
pub(crate) enum Room {
    Bytes {
        _permit: OwnedSemaphorePermit,
    },
    /// Their conn has ended while the backlogs were full, and still counts as open.
    Conn {
        _place: Box<(Place, Option<Reservation>)>,
    },
}

pub(crate) fn inbox(
    class: Class,
    limits: QueueLimits,
    counters: Arc<EndpointCounters>,
) -> (Arc<InboxSender>, Inbox) {
    let sender = Arc::new(InboxSender {
        class,
        queue: Mutex::default(),
        limits,
        backlog_room: Arc::new(Semaphore::new(limits.bytes.min(MAX_BACKLOG_BYTES))),
        overflow: Overflow::new(),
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
        let before = into.len();
        let batches = poll_fn(|context| self.poll_take(context, take_all)).await?;
        batches.into_iter().for_each(|batch| into.extend(batch));
        Some(into.len() - before)
    }

    /// Drops all further messages, as dropping the inbox does.
    #[doc(hidden)]
    pub fn close(&self) {
        self.0.close();
    }

    /// Calls `take` on the queue if it is not empty. Otherwise, a message or the end wakes the task.
    fn poll_take<T>(
        &mut self,
        context: &Context<'_>,
        take: impl FnOnce(&mut InboxQueue) -> Option<T>,
    ) -> Poll<Option<T>> {
        let mut queue = self.0.lock();
        let before = Space { messages: queue.len, bytes: queue.cost };
        queue.skip_cancelled();
        let taken = if queue.len == 0 { None } else { take(&mut queue) };
        if queue.len < before.messages {
            let freed =
                Space { messages: before.messages - queue.len, bytes: before.bytes - queue.cost };
            queue.waiters.on_freed(freed);
            self.0.on_taken(&mut queue);
        }
        if taken.is_some() {
            return Poll::Ready(taken);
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
    pub(crate) fn undelivered(&self, messages: MessageBatch) -> Undelivered {
        Undelivered { class: self.class, counters: self.counters.clone(), messages }
    }

    /// Delivers `messages`. Bulk messages wait for room; of the other classes, the oldest messages are
    /// dropped.
    pub(crate) async fn deliver(&self, mut messages: Undelivered) {
        if self.offer(&mut messages) {
            return;
        }
        let position = self.enqueue(&messages);
        while !position.offer(&mut messages) {
            position.woken().await;
        }
    }

    /// Delivers as many of `messages` as there is room for beside those that wait. Returns whether none is left.
    pub(crate) fn offer(&self, Undelivered { messages, .. }: &mut Undelivered) -> bool {
        while !messages.is_empty() && self.deliver_some(messages, None) {}
        messages.is_empty()
    }

    /// Takes a position for `messages` behind those that wait already.
    pub(crate) fn enqueue(&self, Undelivered { messages, .. }: &Undelivered) -> Position<'_> {
        let wanted = Space { messages: messages.len(), bytes: cost(messages) };
        Position { inbox: self, waiter: self.lock().waiters.push(wanted) }
    }

    /// Whether a message that was in the full queue [`SLOW_INTERVAL`] ago is still there.
    pub(crate) fn is_slow(&self) -> bool {
        let mut queue = self.lock();
        let now = Instant::now();
        let pushed = queue.pushed;
        let taken = queue.pushed - queue.len as u64;
        queue.full_at.take_if(|(_, end)| *end <= taken);
        now >= queue.full_at.get_or_insert((now, pushed)).0 + SLOW_INTERVAL
    }

    /// Waits for room for `messages` in the backlogs. Cancel-safe.
    pub(crate) async fn reserve_backlog(
        &self,
        messages: &Undelivered,
    ) -> Option<OwnedSemaphorePermit> {
        self.backlog_room.clone().acquire_many_owned(self.backlog_cost(messages)).await.ok()
    }

    pub(crate) fn try_reserve_backlog(
        &self,
        messages: &Undelivered,
    ) -> Option<OwnedSemaphorePermit> {
        self.backlog_room.clone().try_acquire_many_owned(self.backlog_cost(messages)).ok()
    }

    pub(crate) fn has_backlog_room_for(&self, len: usize) -> bool {
        self.backlog_room.available_permits() >= len + size_of::<Waiting>() + OVERHEAD
    }

    /// Waits for room for a message that begins to arrive while the inbox is full. Cancel-safe.
    pub(crate) async fn reserve_overflow(&self, id: u64, len: usize) -> Reservation {
        self.overflow.reserve(id, len, || self.is_full_for(len)).await
    }

    pub(crate) fn is_full_for(&self, len: usize) -> bool {
        let queue = self.lock();
        let is_over =
            queue.len >= self.refill_mark() || queue.cost + len + OVERHEAD > self.limits.bytes;
        is_over && queue.len > 0 && !queue.is_closed
    }

    /// A batch keeps its whole frame alive, so that is what it costs.
    fn backlog_cost(&self, Undelivered { messages, .. }: &Undelivered) -> u32 {
        let cost = messages.buffer_len() + size_of::<Waiting>() + OVERHEAD;
        cost.min(self.limits.bytes).min(MAX_BACKLOG_BYTES) as u32
    }

    pub(crate) fn is_backlog_half_empty(&self) -> bool {
        self.backlog_room.available_permits() > self.limits.bytes.min(MAX_BACKLOG_BYTES) / 2
    }

    fn has_backlogs(&self) -> bool {
        self.backlog_room.available_permits() < self.limits.bytes.min(MAX_BACKLOG_BYTES)
    }

    /// Notes that the caller of a request has stopped waiting. The request may have been handed out.
    pub(crate) fn cancel(&self, from: NodeId, id: u64) {
        let mut queue = self.lock();
        if queue.cancelled.len() >= MAX_CANCELLED {
            queue.cancelled.clear();
        }
        if queue.len > 0 || self.has_backlogs() {
            queue.cancelled.insert((from, id));
        }
    }

    /// The number of messages at which waiting conns are woken. A conn that is woken for each single message would
    /// cost more than the message.
    fn refill_mark(&self) -> usize {
        self.limits.messages - self.limits.messages / 16
    }

    fn on_taken(&self, queue: &mut InboxQueue) {
        if queue.len <= self.refill_mark() {
            queue.waiters.wake();
        }
        if queue.skipped > 0 {
            self.counters.overflowed(self.class, mem::take(&mut queue.skipped));
        }
        if queue.len == 0 && !queue.cancelled.is_empty() && !self.has_backlogs() {
            queue.cancelled.clear();
        }
    }

    /// Delivers as many of `messages`, which must not be empty, as there is room for. Returns
    /// whether there was any.
    fn deliver_some(&self, messages: &mut MessageBatch, waiter: Option<&Arc<Waiter>>) -> bool {
        let mut queue = self.lock();
        if queue.is_closed {
            self.counters.overflowed(self.class, messages.len() as u64);
            messages.split_to(messages.len());
            return true;
        }
        let mut count = 0;
        let mut overflowed = 0;
        loop {
            let fitting = if queue.waiters.is_next(waiter) {
                // An empty queue takes one message of any length.
                queue.room_for(messages, self.limits).max(usize::from(queue.len == 0))
            } else {
                queue.room_for(messages, queue.waiters.left_of(self.limits))
            };
            if fitting > 0 {
                queue.push(messages.split_to(fitting));
                count += fitting as u64;
            }
            if messages.is_empty() || self.class == Class::Bulk || queue.pop().is_none() {
                break;
            }
            overflowed += 1;
        }
        self.counters.overflowed(self.class, overflowed);
        let reader = queue.reader.take_if(|_| count > 0);
        drop(queue);
        self.counters.delivered(self.class, count);
        reader.into_iter().for_each(Waker::wake);
        count > 0
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    pub(crate) fn close(&self) {
        let mut queue = self.lock();
        queue.is_closed = true;
        queue.waiters.wake_first();
        let reader = queue.reader.take();
        drop(queue);
        reader.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, InboxQueue> {
        self.queue.lock()
    }
}

impl Position<'_> {
    /// Delivers as many of `messages` as there is room for. Returns whether none is left.
    pub(crate) fn offer(&self, Undelivered { messages, .. }: &mut Undelivered) -> bool {
        while !messages.is_empty() && self.inbox.deliver_some(messages, Some(&self.waiter)) {}
        messages.is_empty()
    }

    /// Waits until there may be room. Cancel-safe.
    pub(crate) async fn woken(&self) {
        self.waiter.woken.notified().await;
    }
}

impl Drop for Position<'_> {
    fn drop(&mut self) {
        self.inbox.lock().waiters.remove(&self.waiter);
    }
}

impl InboxQueue {
    /// Returns how many of the first `messages` there is room for.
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
        messages.iter().take(max).take_while(fits).count()
    }

    fn push(&mut self, batch: MessageBatch) {
        self.len += batch.len();
        self.pushed += batch.len() as u64;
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

    /// Removes the first batch, up to a cancelled request. It must not begin with one.
    fn pop_batch(&mut self) -> Option<MessageBatch> {
        let first = self.batches.front_mut()?;
        let is_cancelled = |message: MessageRef<'_>| {
            message.request_id.is_some_and(|id| self.cancelled.contains(&(first.from(), id)))
        };
        let end =
            if self.cancelled.is_empty() { None } else { first.iter().position(is_cancelled) };
        let batch = match end {
            Some(end) => first.split_to(end),
            None => self.batches.pop_front()?,
        };
        self.len -= batch.len();
        self.cost -= cost(&batch);
        Some(batch)
    }

    fn take_all(&mut self) -> VecDeque<MessageBatch> {
        if self.cancelled.is_empty() {
            self.len = 0;
            self.cost = 0;
            return mem::take(&mut self.batches);
        }
        let next = || {
            self.skip_cancelled();
            self.pop_batch()
        };
        std::iter::from_fn(next).collect()
    }

    /// Removes the cancelled requests at the front.
    fn skip_cancelled(&mut self) {
        while !self.cancelled.is_empty()
            && let Some(first) = self.batches.front()
            && let Some(id) = first.first_request()
            && self.cancelled.remove(&(first.from(), id))
        {
            self.pop();
            self.skipped += 1;
        }
    }
}

fn cost(messages: &MessageBatch) -> usize {
    messages.bytes() + messages.len() * OVERHEAD
}

impl Drop for Undelivered {
    fn drop(&mut self) {
        self.counters.overflowed(self.class, self.messages.len() as u64);
    }
}

impl Backlog {
    /// Whether a task is delivering the backlog, so that later messages have to follow it.
    pub(crate) fn is_active(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Adds messages. Returns whether the caller has to start the task that delivers them.
    pub(crate) fn push(&self, waiting: Waiting) -> bool {
        let mut queue = self.0.lock();
        let is_first = queue.is_none();
        queue.get_or_insert_default().push_back(waiting);
        is_first
    }

    /// Takes the oldest messages. After `None`, the task has to end.
    pub(crate) fn pop(&self) -> Option<Waiting> {
        let mut queue = self.0.lock();
        let next = queue.as_mut()?.pop_front();
        queue.take_if(|_| next.is_none());
        next
    }
}

/// An inbox is slow if its reader takes longer than this for one filling.
pub(crate) const SLOW_INTERVAL: Duration = Duration::from_millis(50);
/// The backlogs take as many bytes as their inbox, up to this. Beyond it, conns are not read.
const MAX_BACKLOG_BYTES: usize = 256 << 20;
/// The number of cancelled requests that are remembered. Beyond it, all are forgotten, and so handed out.
const MAX_CANCELLED: usize = 65_536;

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;
    use crate::{
        frame::{Kind, Lane, encoded_payloads::EncodedPayloads},
        opened_frame::OpenedFrame,
    };

    /// Returns requests without contents, whose ids begin with `first`.
    fn messages(first: u64, count: usize) -> MessageBatch {
        batch((first..).take(count).map(|id| (Kind::Request(id), 0)))
    }

    /// Returns messages of these kinds and lengths.
    fn batch(messages: impl Iterator<Item = (Kind, usize)>) -> MessageBatch {
        let mut payloads = EncodedPayloads::default();
        messages.for_each(|(kind, len)| payloads.push(Class::Bulk, kind, &vec![7; len]));
        let opened = OpenedFrame::read(payloads.into_frame(&[]).finish(&[]), Lane::Bulk);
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
        sender.deliver(sender.undelivered(messages(1, 5))).await;
        let gossip = counters.snapshot().class(Class::Gossip).clone();
        assert_eq!((gossip.delivered, gossip.overflowed), (5, 2), "the oldest gave way");
        sender.deliver(sender.undelivered(batch([(Kind::Message, 9999)].into_iter()))).await;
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
                sender.deliver(sender.undelivered(messages(sent, count))).await;
                sent += count as u64;
            }
            total.extend(inbox.recv().await);
            total.extend(inbox.recv_batch().await.into_iter().flatten());
            inbox.recv_many(&mut taken).await;
            total.append(&mut taken);
        }
        assert!(total.iter().map(|message| message.request_id).eq((0..sent).map(Some)));
    }

    #[tokio::test]
    async fn cancelled_requests_are_skipped_however_messages_are_taken() {
        let counters = Arc::new(EndpointCounters::default());
        let (sender, mut inbox) = inbox(Class::Bulk, limits(99, 9999), counters.clone());
        sender.deliver(sender.undelivered(messages(0, 10))).await;
        [0, 2, 5, 7, 9].into_iter().for_each(|id| sender.cancel(NodeId([1; 32]), id));
        sender.cancel(NodeId([2; 32]), 1);
        let mut taken = Vec::from_iter(inbox.recv().await);
        taken.extend(inbox.recv_batch().await.into_iter().flatten());
        assert_eq!(inbox.recv_many(&mut taken).await, Some(2));
        assert!(taken.iter().filter_map(|message| message.request_id).eq([1, 3, 4, 6, 8]));
        assert_eq!(counters.snapshot().class(Class::Bulk).overflowed, 5);
        assert!(inbox.0.lock().cancelled.is_empty());
    }

    #[tokio::test]
    async fn half_of_the_freed_room_is_reserved_for_the_first_waiter() {
        let (sender, mut inbox) = inbox(Class::Bulk, limits(99, 5000), Arc::default());
        let of_len = |len| sender.undelivered(batch([(Kind::Message, len)].into_iter()));
        assert!([1000, 2000, 1700].into_iter().all(|len| sender.offer(&mut of_len(len))));
        let mut large = [of_len(2000), of_len(2000)];
        let [first, _second] = large.each_ref().map(|messages| sender.enqueue(messages));
        inbox.recv().await;
        assert!(sender.offer(&mut of_len(400)), "the other half");
        assert!(!sender.offer(&mut of_len(400)) && !first.offer(&mut large[0]));
        inbox.recv().await;
        assert!(first.offer(&mut large[0]));
        drop(first);
        assert!(sender.offer(&mut of_len(400)), "what the first one has not needed");
    }

    #[tokio::test]
    async fn undelivered_messages_are_counted_when_their_conn_ends() {
        let counters = Arc::new(EndpointCounters::default());
        let (sender, mut inbox) = inbox(Class::Bulk, limits(2, 9999), counters.clone());
        {
            let mut delivery = std::pin::pin!(sender.deliver(sender.undelivered(messages(1, 5))));
            assert!(delivery.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        let bulk = counters.snapshot().class(Class::Bulk).clone();
        assert_eq!((bulk.delivered, bulk.overflowed), (2, 3));
        let mut taken: Vec<Message> = messages(1, 4).collect();
        assert_eq!(inbox.recv_many(&mut taken).await, Some(2), "those that it added");
        assert_eq!(taken.len(), 6);
    }
}
