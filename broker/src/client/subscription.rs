//! Subscriptions.

#[cfg(feature = "stream")]
use std::pin::Pin;
use std::{
    collections::{BTreeSet, VecDeque},
    future::poll_fn,
    mem::{replace, take},
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll},
};

use bytes::Bytes;
use tokio::time::timeout;

use super::{
    config::{AckPolicy, ClientConfig, SubscribeOptions},
    delivery::{Delivery, Gap, SubscriptionEvent},
    delivery_batch::{BatchPart, DeliveryBatch, SubscriptionBatch},
    error::{Ended, SubscribeError},
    handle::ClientHandle,
    inbox::{AckNotice, Entry, Inbox, ReceivedBlock, TakeResult, Unacked},
    outbox::AckTiming,
    prefetch::ReadMode,
    redeliveries::Redeliveries,
    waits::Waiter,
};
use crate::{
    Routing, TopicName,
    wire::{AckKind, Annotation, RefusedWhy, StartAt, encoded_len, message_at},
};

/// The messages of a topic, as they arrive.
///
/// A subscription survives the loss of its conn: the client subscribes again, and missed messages
/// are shown as a [`Gap`](crate::Gap). Dropping it unsubscribes. Messages that were not acked are
/// lost, or go to another consumer if the topic is a queue.
///
/// With the feature `stream`, it is a `Stream` of what [`next`](Self::next) returns. A stream of
/// `&mut subscription` can be dropped at any time, and takes no message along. Adapters that read
/// ahead, such as `buffered`, need [`AckPolicy::Manual`] for a queue.
#[derive(Debug)]
pub struct Subscription {
    handle: Arc<ClientHandle>,
    inbox: Arc<Inbox>,
    acks_on_read: bool,
    has_logged_nack: bool,
    pub(super) joins_batches: bool,
    read_mode: ReadMode,
    /// Only for a queue.
    waiter: Option<Waiter>,
    /// Entries that were taken out of the inbox.
    taken: VecDeque<Entry>,
    /// The generation of the inbox at that time.
    generation: u64,
    current: Option<Current>,
    /// The topic of what was returned last, if the subscription has a pattern.
    last_topic: Option<TopicName>,
    /// The messages of a queue that the user has. They are acked when the next one is asked for.
    unacked: Option<Unacked>,
    /// The numbers of those among them that the user has acked or nacked.
    settled: BTreeSet<u64>,
    redeliveries: Redeliveries,
    ended: Option<Ended>,
    is_removed: bool,
}

/// The block that is being handed out.
#[derive(Debug)]
struct Current {
    block: Bytes,
    /// Where the next message begins in the block, with its length.
    at: usize,
    /// The number of the next message, and the one after the last message.
    seq: u64,
    end: u64,
    redelivered: u8,
    conn: u64,
    routing: Routing,
    /// The bytes that count for the window.
    len: usize,
    annotation: Option<Arc<Annotation>>,
}

impl Subscription {
    /// Subscribes, and waits until the broker has replied. Cancel-safe.
    pub(super) async fn open(
        handle: Arc<ClientHandle>,
        topic: TopicName,
        group: Option<&TopicName>,
        start: Option<StartAt>,
        options: SubscribeOptions,
    ) -> Result<Self, SubscribeError> {
        let ClientConfig { window, timeouts, .. } = handle.inner().config;
        if !handle.inner().outbox().is_open() {
            return Err(SubscribeError::Closed);
        }
        let window = options.window.unwrap_or(window);
        let inbox = Inbox::new(topic.clone(), group, start, window, options.ack_policy);
        if TopicName::MAX_LEN < inbox.name.len() {
            return Err(SubscribeError::Refused(RefusedWhy::BadName));
        }
        let inbox = Arc::new(inbox);
        if !handle.add_subscription(&inbox) {
            return Err(SubscribeError::Already(topic));
        }
        let mut subscription = Self {
            handle,
            inbox,
            acks_on_read: options.ack_policy == Some(AckPolicy::Auto),
            has_logged_nack: false,
            joins_batches: false,
            read_mode: ReadMode::Unknown,
            waiter: None,
            taken: VecDeque::new(),
            generation: 0,
            current: None,
            last_topic: None,
            unacked: None,
            settled: BTreeSet::new(),
            redeliveries: Redeliveries::default(),
            ended: None,
            is_removed: false,
        };
        match timeout(timeouts.read, subscription.inbox.wait_for(Inbox::status)).await {
            Ok(Ok(Routing::Fanout)) => Ok(subscription),
            Ok(Ok(Routing::Queue)) => {
                let client = subscription.handle.inner().clone();
                subscription.waiter = Some(Waiter::new(client, subscription.inbox.clone()));
                Ok(subscription)
            }
            Ok(Err(ended)) => Err(subscribe_error(ended, &topic)),
            Err(_) => Err(SubscribeError::Timeout(timeouts.read)),
        }
    }

    /// Returns the topic, or the pattern.
    pub fn topic(&self) -> &TopicName {
        &self.inbox.topic
    }

    /// Returns the topic of the message or gap that was returned last. If the subscription has a
    /// pattern and its conn was lost, this is the pattern, as for all of its topics it is not known
    /// what was missed.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [("orders.>".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let mut orders = client.subscribe_to("orders.*.new").await?;
    /// client.publish_to("orders.eu.new", "a book").await?;
    /// orders.next().await;
    /// assert_eq!(orders.last_topic().as_str(), "orders.eu.new");
    /// # Ok(())
    /// # }
    /// ```
    pub fn last_topic(&self) -> &TopicName {
        self.last_topic.as_ref().unwrap_or(&self.inbox.topic)
    }

    /// Returns whether a message goes to all subscribers or to one. This can change when the broker
    /// is restarted.
    pub fn routing(&self) -> Routing {
        self.inbox.routing()
    }

    /// Returns the next message, or the gap before it. `None` if the subscription has ended: see
    /// [`ended`](Self::ended).
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let mut events = client.subscribe_to("events").await?;
    /// client.publish_to("events", "hello").await?;
    /// while let Some(event) = events.next().await {
    ///     match event {
    ///         SubscriptionEvent::Message(message) => println!("{}: {:?}", message.seq, message.payload),
    ///         SubscriptionEvent::Gap(gap) => println!("{} to {} are missing", gap.from, gap.to),
    ///     }
    /// #   break;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// In a queue with [`AckPolicy::Auto`], each call acks the messages before, unless they were
    /// [nacked](Self::nack).
    ///
    /// In a biased `select!` over queues of one client, the backlog of an earlier branch goes first.
    ///
    /// Cancel-safe: what has arrived waits for the next call, or goes back to its queue.
    pub async fn next(&mut self) -> Option<SubscriptionEvent> {
        poll_fn(|context| self.poll_until(context, Self::next_buffered)).await
    }

    /// Returns the next messages that have arrived together, or the gap before them. `None` if the
    /// subscription has ended.
    ///
    /// It is like [`next`](Self::next), and can be mixed with it, but costs nothing for each
    /// message: they are read as slices of the buffer that they came in. With [`AckPolicy::Auto`],
    /// the next call acks all of them that were not nacked.
    ///
    /// Batches of a queue begin with one message, and grow as long as that costs the program little
    /// time. The ack timeout applies to a whole batch. Its messages were published together, unless
    /// the subscription has [`join_batches`](crate::SubscribeBuilder::join_batches).
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let topics = [("events".parse()?, TopicConfig::default())].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let mut events = client.subscribe_to("events").await?;
    /// client.publish_to("events", "hello").await?;
    /// while let Some(batch) = events.next_batch().await {
    ///     match batch {
    ///         SubscriptionBatch::Messages(messages) => {
    ///             for message in &messages {
    ///                 println!("{}: {} bytes", message.seq(), message.len());
    ///             }
    ///         }
    ///         SubscriptionBatch::Gap(gap) => println!("{} to {} are missing", gap.from, gap.to),
    ///         _ => (),
    ///     }
    /// #   break;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Cancel-safe: what has arrived waits for the next call.
    pub async fn next_batch(&mut self) -> Option<SubscriptionBatch> {
        self.note_read(ReadMode::Batches);
        poll_fn(|context| self.poll_until(context, Self::next_batch_buffered)).await
    }

    /// Returns what `next` has found, and waits for more if it finds nothing.
    #[inline]
    fn poll_until<T>(
        &mut self,
        context: &mut Context<'_>,
        next: impl Fn(&mut Self) -> Option<T>,
    ) -> Poll<Option<T>> {
        self.note_read(ReadMode::Single);
        let mut is_waiting = false;
        loop {
            if self.waiter.as_mut().is_some_and(|waiter| waiter.poll_turn(context).is_pending()) {
                self.ack_previous();
                return Poll::Pending;
            }
            if let Some(event) = next(self) {
                if let Some(waiter) = &self.waiter {
                    waiter.on_take();
                }
                return Poll::Ready(Some(event));
            }
            match self.inbox.take(&mut self.taken, &mut self.generation) {
                TakeResult::Some => (),
                TakeResult::Ended(ended) => {
                    self.ended = Some(ended);
                    return Poll::Ready(None);
                }
                TakeResult::Nothing if is_waiting => {
                    // Only now, so that a PullStart that comes after this wakes the task.
                    self.schedule_acks(self.inbox.ask());
                    self.flush();
                    if let Some(waiter) = &mut self.waiter {
                        waiter.on_wait();
                    }
                    return Poll::Pending;
                }
                TakeResult::Nothing => {
                    self.inbox.wake_on_change(context);
                    is_waiting = true;
                }
            }
        }
    }

    /// Returns the next message, or the gap before it, if it has arrived.
    ///
    /// `None` does not mean that a queue is empty. While other consumers share it, only about as many
    /// messages are ready as the program has last taken in a row, and a call that finds none asks for more.
    pub fn try_next(&mut self) -> Option<SubscriptionEvent> {
        self.note_read(ReadMode::Polls);
        if let Some(event) = self.next_buffered() {
            return Some(event);
        }
        self.inbox.take(&mut self.taken, &mut self.generation);
        let event = self.next_buffered();
        if event.is_none() {
            self.schedule_acks(self.inbox.ask());
        }
        event
    }

    #[inline]
    fn note_read(&mut self, mode: ReadMode) {
        if mode > self.read_mode {
            self.read_mode = mode;
            self.inbox.set_read_mode(mode);
        }
    }

    #[inline]
    fn next_buffered(&mut self) -> Option<SubscriptionEvent> {
        loop {
            if let Some(delivery) = self.pop() {
                return Some(SubscriptionEvent::Message(delivery));
            }
            if let Some(gap) = self.next_block()? {
                return Some(SubscriptionEvent::Gap(gap));
            }
        }
    }

    fn next_batch_buffered(&mut self) -> Option<SubscriptionBatch> {
        loop {
            if let Some(messages) = self.pop_all() {
                return Some(SubscriptionBatch::Messages(messages));
            }
            if let Some(gap) = self.next_block()? {
                return Some(SubscriptionBatch::Gap(gap));
            }
        }
    }

    /// Moves on to the next block, or returns the gap before it. `None` if nothing else has arrived.
    #[inline(never)]
    fn next_block(&mut self) -> Option<Option<Gap>> {
        self.ack_previous();
        self.finish_block();
        loop {
            match self.taken.pop_front()? {
                Entry::Gap(gap, topic) => {
                    self.last_topic = topic;
                    return Some(Some(gap));
                }
                Entry::Block(old, routing) if !self.inbox.is_current(old.conn, routing) => (),
                Entry::Block(received, routing) => {
                    let ReceivedBlock { first: seq, redelivered, block, conn, topic, len } =
                        received;
                    self.last_topic = topic;
                    let len = if len == 0 { block.cost() } else { len };
                    let annotation = block.annotation().cloned();
                    let end = seq + u64::from(block.count());
                    let block = block.into_bytes();
                    let current = Current {
                        block,
                        at: 0,
                        seq,
                        end,
                        redelivered,
                        conn,
                        routing,
                        len,
                        annotation,
                    };
                    self.current = Some(current);
                    return Some(None);
                }
            }
        }
    }

    #[inline]
    fn pop(&mut self) -> Option<Delivery> {
        let current = self.current.as_mut()?;
        let payload = message_at(&current.block, current.at)?;
        let Current { seq, redelivered, conn, routing, .. } = *current;
        current.at = payload.end;
        current.seq += 1;
        let annotation = current.annotation.clone();
        let payload = current.block.slice(payload);
        let bytes = encoded_len(payload.len());
        let serial = if routing == Routing::Queue {
            self.claim(Unacked { seq, count: 1, conn, bytes }, redelivered, self.generation)?
        } else {
            0
        };
        Some(Delivery { seq, redelivered, payload, conn, serial, annotation })
    }

    /// Returns the messages of the current block that are left. In a queue, further blocks may follow.
    fn pop_all(&mut self) -> Option<DeliveryBatch> {
        let current = self.current.as_mut()?;
        let block = current.block.slice(current.at..);
        let Current { seq, end, redelivered, conn, routing, .. } = *current;
        let count = u32::try_from(end - seq).ok().filter(|count| *count != 0)?;
        current.at = current.block.len();
        current.seq = end;
        let annotation = current.annotation.clone();
        let head = BatchPart { redelivered, block, annotation };
        let mut batch =
            DeliveryBatch { first: seq, count, conn, serial: 0, head, rest: Vec::new() };
        if routing == Routing::Fanout {
            return Some(batch);
        }
        let generation = self.generation;
        // Later deliveries are not joined, since a bad message would fail the same batch each time.
        let may_rejoin = redelivered == 1 && self.handle.inner().rejoin_conn.load(Relaxed) == conn;
        if self.joins_batches && (redelivered == 0 || may_rejoin) {
            self.join_blocks(&mut batch);
        }
        let bytes = batch.rest.iter().chain([&batch.head]).map(|part| part.block.len()).sum();
        let messages = Unacked { seq, count: batch.count, conn, bytes };
        batch.serial = self.claim(messages, redelivered, generation)?;
        Some(batch)
    }

    /// Adds the blocks of a queue whose numbers follow those of a batch.
    fn join_blocks(&mut self, batch: &mut DeliveryBatch) {
        let redelivered = batch.head.redelivered;
        let mut max_len = self.inbox.max_batch_len();
        if redelivered > 0 {
            max_len = max_len.min(MAX_REJOINED_LEN);
        }
        let generation = self.generation;
        loop {
            if self.taken.is_empty() {
                self.inbox.take(&mut self.taken, &mut self.generation);
            }
            let Some(Entry::Block(next, Routing::Queue)) = self.taken.front() else { return };
            let len = u64::from(batch.count);
            // In a later generation, the batch has gone back to the queue, and this block has not.
            let follows = self.generation == generation
                && next.conn == batch.conn
                && next.first == batch.first + len;
            if !follows && len == 1 && redelivered == 0 {
                self.inbox.note_interleaved();
            }
            if !follows
                || next.redelivered != redelivered
                || len + u64::from(next.block.count()) > max_len
            {
                return;
            }
            batch.count += next.block.count();
            batch.rest.push(BatchPart {
                redelivered: next.redelivered,
                block: next.block.bytes().clone(),
                annotation: next.block.annotation().cloned(),
            });
            self.taken.pop_front();
        }
    }

    /// Returns the serial of these messages of a queue if the user may have them, and acks those before them.
    fn claim(&mut self, messages: Unacked, redelivered: u8, generation: u64) -> Option<u32> {
        if !self.settled.is_empty() {
            self.ack_previous();
        }
        let (is_claimed, notice) = self.inbox.claim(self.unacked.take(), &messages, generation);
        self.schedule_acks(notice);
        if !is_claimed {
            return None;
        }
        if self.acks_on_read && redelivered > 0 {
            // The earlier ones are acked.
            self.redeliveries.clear();
        }
        let serial = if redelivered > 0 { self.redeliveries.on_take(&messages) } else { 0 };
        if self.acks_on_read {
            self.unacked = Some(messages);
        }
        Some(serial)
    }

    /// Acks the current block of a fanout topic when the user has got all of its messages.
    fn finish_block(&mut self) {
        if let Some(Current { seq, conn, routing, len, .. }) = self.current.take()
            && routing == Routing::Fanout
        {
            let notice = self.inbox.ack_through(conn, seq.wrapping_sub(1), len);
            self.schedule_acks(notice);
        }
    }

    fn ack_previous(&mut self) {
        let Some(Unacked { mut seq, count, conn, mut bytes }) = self.unacked.take() else { return };
        // The acks leave out nacked messages, since a late ack would complete them at the broker.
        for end in take(&mut self.settled).into_iter().chain([seq + u64::from(count)]) {
            if seq < end {
                let run = Unacked { seq, count: (end - seq) as u32, conn, bytes: take(&mut bytes) };
                self.schedule_acks(self.inbox.settle(AckKind::Done, run));
            }
            seq = end.saturating_add(1);
        }
    }

    /// Acks a message of a queue. Without effect for other topics.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// # let client = Client::connect(registry, [addr], ClientConfig::default()).await?;
    /// let mut tasks = client.subscribe_to("tasks").ack_policy(AckPolicy::Manual).await?;
    /// client.publish_to("tasks", "work").await?;
    /// if let Some(SubscriptionEvent::Message(task)) = tasks.next().await {
    ///     match std::str::from_utf8(&task.payload) {
    ///         Ok(_) => tasks.ack(&task),
    ///         Err(_) => tasks.nack(&task),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A message can be acked once, over the conn that it came over. If that is lost, the broker
    /// redelivers the message. An ack after the ack timeout still completes the job, since it is done.
    pub fn ack(&mut self, delivery: &Delivery) {
        self.settle(delivery, AckKind::Done);
    }

    /// Nacks a message of a queue, so that it is redelivered after its [`Backoff`](crate::Backoff), to
    /// another consumer if one is free. It has no effect once the delivery has timed out or its conn is lost.
    ///
    /// With [`AckPolicy::Auto`], call it before you ask for the next message, which acks this one. A
    /// later nack has no effect, and the first one logs a warning.
    pub fn nack(&mut self, delivery: &Delivery) {
        if self.redeliveries.has_later(delivery) {
            tracing::debug!(topic = %self.topic(), seq = delivery.seq, "a late nack is ignored");
        } else {
            self.settle(delivery, AckKind::GiveBack);
        }
    }

    /// Says that the program still works on a message of a queue, so that its
    /// [`ack_timeout`](crate::TopicConfig::ack_timeout) starts again. This works with each [`AckPolicy`].
    ///
    /// ```
    /// # use std::{pin::pin, time::Duration};
    /// # use rumormill_broker::*;
    /// # async fn render(_: &[u8]) {}
    /// # async fn work(mut jobs: Subscription) {
    /// while let Some(SubscriptionEvent::Message(job)) = jobs.next().await {
    ///     let mut work = pin!(render(&job.payload));
    ///     while tokio::time::timeout(Duration::from_secs(10), &mut work).await.is_err() {
    ///         jobs.in_progress(&job);
    ///     }
    ///     jobs.ack(&job);
    /// }
    /// # }
    /// ```
    ///
    /// It has no effect once the delivery has timed out or its conn is lost.
    pub fn in_progress(&self, delivery: &Delivery) {
        if !self.redeliveries.has_later(delivery) {
            self.schedule_acks(self.inbox.in_progress(delivery.conn, delivery.seq));
        }
    }

    fn settle(&mut self, delivery: &Delivery, kind: AckKind) {
        let Delivery { seq, conn, ref payload, .. } = *delivery;
        if self.acks_on_read {
            if !self.unacked.as_ref().is_some_and(|unacked| unacked.contains(conn, seq)) {
                let is_lost = kind == AckKind::GiveBack && self.routing() == Routing::Queue;
                if is_lost && !replace(&mut self.has_logged_nack, true) {
                    tracing::warn!(
                        topic = %self.topic(),
                        "a nack has no effect once the next message was asked for; \
                         nack earlier, or subscribe with AckPolicy::Manual"
                    );
                }
                return;
            }
            if !self.settled.insert(seq) {
                return;
            }
        }
        self.redeliveries.on_settled(delivery);
        let bytes = encoded_len(payload.len());
        self.schedule_acks(self.inbox.settle(kind, Unacked { seq, count: 1, conn, bytes }));
    }

    /// Before the user waits, acks of a queue are sent at once: the broker may wait for them.
    fn flush(&self) {
        if self.inbox.has_unsent_acks() {
            self.handle.inner().schedule_acks(None, AckTiming::Now);
        }
    }

    fn schedule_acks(&self, notice: AckNotice) {
        self.handle.inner().on_ack_notice(&self.inbox, notice);
    }

    /// Returns why the subscription has ended, after [`next`](Self::next) has returned `None`.
    pub fn ended(&self) -> Option<Ended> {
        self.ended
    }

    /// Unsubscribes, and waits until the broker has replied, or for a timeout. With [`AckPolicy::Auto`],
    /// it first acks the last message unless that was nacked.
    ///
    /// If the future is dropped, the subscription ends anyway.
    pub async fn unsubscribe(mut self) {
        self.ack_previous();
        if !self.start_unsubscribe() {
            return;
        }
        let reply_timeout = self.handle.inner().config.timeouts.read;
        let ended = self.inbox.wait_for(|inbox| inbox.status()?.err());
        // Without a reply, it ends with the conn.
        timeout(reply_timeout, ended).await.ok();
    }

    /// Unsubscribes once. Returns whether the broker will reply.
    fn start_unsubscribe(&mut self) -> bool {
        !replace(&mut self.is_removed, true) && self.handle.inner().remove_subscription(&self.inbox)
    }
}

#[cfg(feature = "stream")]
impl futures_core::Stream for Subscription {
    type Item = SubscriptionEvent;

    fn poll_next(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<SubscriptionEvent>> {
        self.get_mut().poll_until(context, Self::next_buffered)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.start_unsubscribe();
    }
}

/// Returns the error for a subscription that has ended before it began.
fn subscribe_error(ended: Ended, topic: &TopicName) -> SubscribeError {
    match ended {
        Ended::Broker(reason) => SubscribeError::Ended(reason),
        Ended::Closed => SubscribeError::Closed,
        Ended::NoAckPolicy => SubscribeError::NoAckPolicy(topic.clone()),
        Ended::Refused(RefusedWhy::AlreadySubscribed) => SubscribeError::Already(topic.clone()),
        Ended::Refused(why) => SubscribeError::Refused(why),
    }
}

/// No more redelivered messages are joined. If one of them is bad, all come back singly.
const MAX_REJOINED_LEN: u64 = 64;
