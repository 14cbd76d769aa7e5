//! A topic as a pure state machine: which subscribers get which messages, and when.
//!
//! There is no clock, no lock and no waiting here. The driver reports what has happened and when,
//! and carries out the [`Output`]s.
//!
//! Topics move blocks, not messages. The broker numbers the messages of a block, copies it once
//! into the frame for all subscribers, and queues references to it. So a topic is locked once for
//! each block. A fanout topic has one log, in which a subscriber is a position: messages are held
//! once, however many subscribers wait for them.
//!
//! A subscription's window opens when its program has processed messages, so a stuck subscriber is
//! visible here and not hidden in a kernel's buffers.

mod attempts;
mod consumer;
mod context;
mod fanout;
mod fetch;
mod in_flight;
mod limits;
mod log;
mod parked_jobs;
mod publishers;
mod queue;
mod retention;
mod routing;
mod slab;
mod subscriber;
mod trouble;
mod unacked;
mod unassigned;

#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::Batch;
use tokio::time::Instant;

pub(crate) use self::{
    attempts::Cause,
    consumer::Flow,
    fetch::{NextBlock, TakenBlock},
    limits::FetchLimit,
    queue::DeadLetter,
    trouble::Trouble,
};
use self::{
    context::TopicContext,
    fanout::Fanout,
    limits::{Capacity, FetchRemaining},
    publishers::{Admitted, Publishers},
    routing::Router,
};
pub(crate) use crate::stats::ConnId;
use crate::{
    OverflowPolicy, Routing, TopicConfig, TopicName,
    memory::MemoryLimiter,
    stats::{TopicStats, UndeliveredRange, UndeliveredState},
    wire::{AckKind, Block, EndReason, Pull, RefusedWhy, Resume, lengths},
};

/// A topic with its subscribers and publishers.
#[derive(Debug)]
pub(crate) struct Topic {
    context: TopicContext,
    router: Router,
    publishers: Publishers,
    is_stopping: bool,
    /// What subscribers missed that left while the topic drained. They cannot come back for it.
    departed: Vec<UndeliveredRange>,
}

/// What the driver of a topic has to do, in this order.
#[derive(Clone, Debug)]
pub(crate) enum Output {
    /// There are messages for the conn's subscription. This is not repeated until
    /// [`take`](Topic::take) has returned false.
    Ready(ConnId),
    /// Send a frame to the conn, in order with other such frames.
    Send(ConnId, Bytes),
    /// Close the conn after its frames are written.
    Cut(ConnId),
    /// Publish a job to the dead-letter topic after this topic's lock is released, and report the result to
    /// [`on_dead_letter`](Topic::on_dead_letter).
    DeadLetter { topic: TopicName, job: DeadLetter },
}

impl Topic {
    /// Creates an empty topic. A conn may publish `window` bytes of blocks before more is granted.
    pub(crate) fn new(
        now: Instant,
        name: TopicName,
        config: TopicConfig,
        epoch: u64,
        memory: MemoryLimiter,
        window: usize,
    ) -> Self {
        let router = Router::new(config.routing);
        let next = TopicContext::FIRST_SEQ;
        let stats = TopicStats::default();
        let mut topic = Self {
            context: TopicContext {
                name,
                config: config.clone(),
                epoch,
                memory,
                next,
                stats,
                unrouted: 0,
            },
            router,
            publishers: Publishers::new(window),
            is_stopping: false,
            departed: Vec::new(),
        };
        topic.reconfigure(now, config, &mut Vec::new());
        topic
    }

    /// Accepts a block, or parks it until there is room.
    ///
    /// # Errors
    /// Nothing was accepted, and the driver has to tell the publisher. The credit is already
    /// counted.
    pub(crate) fn publish(
        &mut self,
        now: Instant,
        from: ConnId,
        receipt: Option<u64>,
        block: Block,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let count = block.count();
        let bytes = block.cost();
        let admitted = self.admit(now, from, receipt, block, out);
        self.router.retain(now);
        admitted.inspect_err(|why| {
            self.context.count_refused(*why, count);
            self.publishers.on_accepted(&self.context, from, bytes, out);
        })
    }

    /// Does the same for a publisher that cannot learn of a refusal. Returns false if the topic blocks
    /// and the broker has no memory for the block now. It is then not counted, and has to be offered again.
    pub(crate) fn offer(
        &mut self,
        now: Instant,
        from: ConnId,
        block: &Block,
        out: &mut Vec<Output>,
    ) -> Result<bool, RefusedWhy> {
        let admitted = self.admit(now, from, None, block.clone(), out);
        self.router.retain(now);
        let may_wait = |context: &TopicContext| {
            context.config.policy == OverflowPolicy::Block
                && context.stored_len(block) + MemoryLimiter::OVERHEAD <= context.memory.limit()
        };
        if admitted == Err(RefusedWhy::Memory) && may_wait(&self.context) {
            return Ok(false);
        }
        admitted.map(|()| true).inspect_err(|why| self.refuse(from, *why, block, out))
    }

    /// Counts a block that the driver has refused.
    pub(crate) fn refuse(
        &mut self,
        from: ConnId,
        why: RefusedWhy,
        block: &Block,
        out: &mut Vec<Output>,
    ) {
        self.context.count_refused(why, block.count());
        self.publishers.on_accepted(&self.context, from, block.cost(), out);
    }

    /// Counts what a conn has published to an earlier topic of this name, since clients count
    /// credit by name.
    pub(crate) fn carry_over_credit(&mut self, from: ConnId, bytes: u64, out: &mut Vec<Output>) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.publishers.on_accepted(&self.context, from, bytes, out);
    }

    /// Returns the bytes of blocks that a conn has published, without parked ones.
    pub(crate) fn accepted(&self, from: ConnId) -> u64 {
        self.publishers.accepted(from)
    }

    /// Returns whether a conn has parked messages.
    pub(crate) fn has_parked_from(&self, from: ConnId) -> bool {
        self.publishers.has_parked_from(from)
    }

    /// Tells a conn how much the topic has accepted, if further messages of it are parked.
    pub(crate) fn report_parked(&mut self, from: ConnId, out: &mut Vec<Output>) {
        self.publishers.report_parked(&self.context, from, out);
    }

    fn admit(
        &mut self,
        now: Instant,
        from: ConnId,
        receipt: Option<u64>,
        block: Block,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        // Dead letters are still accepted while the topic drains.
        if self.is_stopping && from != ConnId::BROKER {
            return Err(RefusedWhy::Stopping);
        }
        if self.context.config.max_message_size < block.largest() as usize {
            return Err(RefusedWhy::TooLarge);
        }
        if self.must_wait(&block) {
            return self.park(now, from, receipt, &block, out);
        }
        let bytes = block.cost();
        let first = self.context.next;
        let mut block = block;
        // A block with a receipt is accepted as a whole or not at all.
        let rest = match receipt {
            None => self.router.split_excess(&self.context, &mut block),
            Some(_) => None,
        };
        self.router.publish(&mut self.context, from, &block, out)?;
        self.publishers.on_accepted(&self.context, from, bytes, out);
        if let Some(rest) = rest {
            self.context.count_refused(RefusedWhy::Full, rest.count());
            let refused = self.context.refused(RefusedWhy::Full, None, rest.count());
            out.push(Output::Send(from, refused));
        }
        if let Some(receipt) = receipt {
            let to = self.receivers(&block);
            let receipt = self.context.receipt(receipt, first, block.count(), to);
            out.push(Output::Send(from, receipt));
        }
        Ok(())
    }

    fn must_wait(&self, block: &Block) -> bool {
        let is_blocking = self.context.config.policy == OverflowPolicy::Block;
        self.publishers.has_parked() || (is_blocking && !self.router.has_room(&self.context, block))
    }

    fn park(
        &mut self,
        now: Instant,
        from: ConnId,
        receipt: Option<u64>,
        block: &Block,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        self.publishers.may_park(&self.context, from, receipt)?;
        let block = self.context.copy_block(block)?;
        let is_first = !self.publishers.has_parked();
        self.publishers.park(from, receipt, block);
        if is_first {
            self.admit_parked(now, out);
        }
        Ok(())
    }

    /// Accepts parked messages as far as there is room.
    fn admit_parked(&mut self, now: Instant, out: &mut Vec<Output>) {
        while let Some(block) = self.publishers.first() {
            let room = self.router.room(&self.context);
            let count = block.fitting(room.messages, room.bytes);
            if count == 0 {
                self.mark_full_subscribers(now);
                break;
            }
            self.admit_parked_front(count, out);
        }
        self.router.retain(now);
    }

    /// Numbers and queues the first `count` messages of the first parked block.
    fn admit_parked_front(&mut self, count: u32, out: &mut Vec<Output>) {
        let Some(admitted) = self.publishers.admit(count, self.context.next) else { return };
        let Admitted { block, from, receipt } = admitted;
        let bytes = block.cost();
        let to = self.receivers(&block);
        self.router.push(&mut self.context, from, block, out);
        self.publishers.on_accepted(&self.context, from, bytes, out);
        if let Some((receipt, first, count)) = receipt {
            out.push(Output::Send(from, self.context.receipt(receipt, first, count, to)));
        }
    }

    /// Accepts parked messages if there may be room.
    fn admit_parked_if_room(&mut self, now: Instant, out: &mut Vec<Output>) {
        if self.publishers.has_parked() && !self.fanout().is_some_and(Fanout::is_full) {
            self.admit_parked(now, out);
        }
    }

    /// Adds a subscriber. Before the first [`Output::Ready`] it is sent a Subscribed, and a Gap if
    /// it missed messages since its last subscription.
    pub(crate) fn subscribe(
        &mut self,
        now: Instant,
        conn: ConnId,
        window: u32,
        flow: Flow,
        resume: Option<Resume>,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let context = &mut self.context;
        match &mut self.router {
            _ if self.is_stopping => Err(RefusedWhy::Stopping),
            Router::Fanout(fanout) => fanout.subscribe(context, now, conn, window, resume, out),
            // A consumer has missed nothing: the messages are still there, or went to others.
            Router::Queue(queue) => queue.subscribe(context, now, conn, window, flow, out),
        }
    }

    /// Handles the Pull of a queue's consumer.
    pub(crate) fn pull(
        &mut self,
        now: Instant,
        conn: ConnId,
        pull: &Pull<'_>,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let Router::Queue(queue) = &mut self.router else { return Err(RefusedWhy::NotSubscribed) };
        queue.pull(&mut self.context, now, conn, pull, out)
    }

    /// Starts the ack timeout of a consumer's messages again. Those that it does not have are ignored.
    pub(crate) fn in_progress(
        &mut self,
        now: Instant,
        conn: ConnId,
        runs: &[(u64, u32)],
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let Router::Queue(queue) = &mut self.router else { return Err(RefusedWhy::NotSubscribed) };
        queue.extend_timeouts(conn, runs, now + self.context.config.ack_timeout, out)
    }

    /// Adds a subscription to a pattern, unless this is a queue. The server limits what is in flight
    /// to it.
    pub(crate) fn add_subscription(&mut self, now: Instant, id: ConnId) {
        if !self.is_queue() {
            // The other one may have come first: then it has the topic already.
            let _ = self.subscribe(now, id, u32::MAX, Flow::Push, None, &mut Vec::new());
        }
    }

    /// Returns the number of the last message that was sent to a subscriber of a fanout topic.
    pub(crate) fn last_sent(&self, conn: ConnId) -> Option<u64> {
        self.fanout()?.last_sent(conn)
    }

    /// Returns whether there are messages for a subscriber. If not, an [`Output::Ready`] follows when
    /// there are.
    pub(crate) fn is_ready(&mut self, conn: ConnId) -> bool {
        match &mut self.router {
            Router::Fanout(fanout) => fanout.is_ready(conn),
            Router::Queue(queue) => queue.is_ready(conn),
        }
    }

    /// Removes a subscriber and sends it an Ended. Messages that are queued for it are dropped, or
    /// go to other consumers.
    pub(crate) fn unsubscribe(
        &mut self,
        now: Instant,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        self.end_subscription(now, conn, Cause::Leave, out)
    }

    /// Does the same for any cause, which the messages of a queue count as their failure.
    pub(crate) fn end_subscription(
        &mut self,
        now: Instant,
        conn: ConnId,
        cause: Cause,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        if !self.router.remove(&mut self.context, now, conn, cause, out) {
            return Err(RefusedWhy::NotSubscribed);
        }
        out.push(Output::Send(conn, self.context.ended(EndReason::Unsubscribed)));
        self.admit_parked_if_room(now, out);
        Ok(())
    }

    /// Publishes a dead letter of another topic. Returns false if it is refused, would have to wait for room, or
    /// would reach no subscriber.
    pub(crate) fn take_dead_letter(
        &mut self,
        now: Instant,
        block: Block,
        out: &mut Vec<Output>,
    ) -> bool {
        let has_receivers = self.subscribers() > 0 || self.router.holds_messages();
        has_receivers
            && !self.must_wait(&block)
            && self.publish(now, ConnId::BROKER, None, block, out).is_ok()
    }

    /// Handles the result of an [`Output::DeadLetter`].
    pub(crate) fn on_dead_letter(
        &mut self,
        now: Instant,
        job: DeadLetter,
        is_taken: bool,
        out: &mut Vec<Output>,
    ) {
        if let Router::Queue(queue) = &mut self.router {
            queue.on_dead_letter(&mut self.context, now, job, is_taken, out);
        }
        self.admit_parked_if_room(now, out);
    }

    /// Removes a closed conn. To be called for every conn that has published or subscribed.
    pub(crate) fn remove_conn(&mut self, now: Instant, conn: ConnId, out: &mut Vec<Output>) {
        // The messages of a queue's consumer go to others.
        if self.is_stopping
            && let Router::Fanout(fanout) = &self.router
        {
            fanout.undelivered_for(&self.context, conn, &mut self.departed);
        }
        self.router.remove(&mut self.context, now, conn, Cause::Crash, out);
        self.publishers.remove_conn(&mut self.context, conn);
        self.mark_full_subscribers(now);
        self.admit_parked_if_room(now, out);
    }

    /// Marks the subscribers without room for the first parked message, which may have changed.
    fn mark_full_subscribers(&mut self, now: Instant) {
        let Router::Fanout(fanout) = &mut self.router else { return };
        let parked_len = self.publishers.first().map(|block| block.first_len() as u64);
        fanout.mark_full_subscribers(&self.context, now, parked_len);
    }

    /// Handles the ack of a fanout subscriber for the messages between two numbers.
    pub(crate) fn seen(
        &mut self,
        _now: Instant,
        conn: ConnId,
        messages: (u64, u64),
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        match &mut self.router {
            Router::Fanout(fanout) => fanout.seen(&mut self.context, conn, messages, out),
            Router::Queue(queue) => queue.count_ignored(&mut self.context, conn),
        }
    }

    /// Forgets what was sent to a member of a subscription that has left. It is not sent again.
    pub(crate) fn forget_sent(&mut self, subscription: ConnId, messages: (u64, u64)) {
        let Router::Fanout(fanout) = &mut self.router else { return };
        let count = fanout.forget_sent(subscription, messages);
        if self.is_stopping && count > 0 {
            let conn = Some(subscription);
            let state = UndeliveredState::Unconfirmed;
            self.context.report(conn, messages, count, state, &mut self.departed);
        }
    }

    /// Handles acks and nacks of a queue's consumer. Messages that it does not have are ignored,
    /// except for acks of those that have timed out.
    pub(crate) fn settle(
        &mut self,
        now: Instant,
        conn: ConnId,
        verdict: AckKind,
        runs: &[(u64, u32)],
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let context = &mut self.context;
        match &mut self.router {
            Router::Fanout(fanout) => fanout.count_ignored(context, conn)?,
            Router::Queue(queue) => queue.settle(context, now, conn, verdict, runs, out)?,
        }
        self.admit_parked_if_room(now, out);
        Ok(())
    }

    /// Moves the Deliver and Gap frames that the subscriber may get now into a batch, for good.
    /// Returns whether there is more at once. If not, an [`Output::Ready`] follows when there is.
    pub(crate) fn take(
        &mut self,
        now: Instant,
        conn: ConnId,
        limit: FetchLimit,
        into: &mut Batch,
        out: &mut Vec<Output>,
    ) -> bool {
        let context = &mut self.context;
        match &mut self.router {
            Router::Fanout(fanout) => fanout.take(context, conn, limit.into(), into),
            Router::Queue(queue) => queue.take(context, now, conn, limit.into(), into, out),
        }
        self.admit_parked_if_room(now, out);
        self.is_ready(conn)
    }

    /// Returns the next messages for a subscriber of a fanout topic, whatever its window. Gaps before
    /// them are sent. If there are none, an [`Output::Ready`] follows when there are.
    pub(crate) fn peek(&mut self, conn: ConnId, out: &mut Vec<Output>) -> Option<NextBlock> {
        let Router::Fanout(fanout) = &mut self.router else { return None };
        let next = fanout.peek(&mut self.context, conn, out);
        if next.is_none() {
            fanout.is_ready(conn);
        }
        next
    }

    /// Takes up to `max` of the messages that [`peek`](Self::peek) has returned. They count as acked.
    pub(crate) fn take_block(
        &mut self,
        now: Instant,
        conn: ConnId,
        max: u64,
        out: &mut Vec<Output>,
    ) -> Option<TakenBlock> {
        let taken = self.skip_block(now, conn, max, out)?;
        self.context.stats.delivered.add(taken.count, taken.payload());
        self.context.stats.confirmed += u64::from(taken.count);
        Some(taken)
    }

    /// Does the same for messages that the subscriber is not to get. They do not count.
    pub(crate) fn skip_block(
        &mut self,
        now: Instant,
        conn: ConnId,
        max: u64,
        out: &mut Vec<Output>,
    ) -> Option<TakenBlock> {
        let Router::Fanout(fanout) = &mut self.router else { return None };
        let taken = fanout.take_block(&self.context, conn, max);
        self.admit_parked_if_room(now, out);
        taken
    }

    /// Returns whether the driver may give a message to subscriptions by itself: they are the only
    /// subscribers, they have everything, and nothing is kept.
    pub(crate) fn allows_direct(&self) -> bool {
        let is_idle = matches!(&self.router, Router::Fanout(fanout) if fanout.allows_direct());
        is_idle && !self.is_stopping && !self.publishers.has_parked()
    }

    /// Numbers such a message of `len` bytes, which so many subscriptions have got.
    pub(crate) fn on_direct(&mut self, len: usize, subscribers: u32) {
        if let Router::Fanout(fanout) = &mut self.router {
            fanout.skip(&mut self.context, 1, len);
            self.context.stats.count_direct(len, subscribers);
        }
    }

    /// Counts messages that were taken for a subscriber that has left before it got them.
    pub(crate) fn count_dropped(&mut self, messages: u64) {
        self.context.stats.dropped.ended += messages;
    }

    /// Returns the number of subscribers. A subscription to a pattern or of a group counts once.
    pub(crate) fn subscribers(&self) -> usize {
        match &self.router {
            Router::Fanout(fanout) => fanout.len(),
            Router::Queue(queue) => queue.len(),
        }
    }

    fn fanout(&self) -> Option<&Fanout> {
        if let Router::Fanout(fanout) = &self.router { Some(fanout) } else { None }
    }

    pub(crate) fn is_queue(&self) -> bool {
        self.context.config.routing == Routing::Queue
    }

    /// Returns the number that a message gets if it is published now.
    pub(crate) fn next_after_parked(&self) -> u64 {
        self.context.next + self.publishers.parked_size().messages
    }

    /// Returns the number of subscribers for the receipt of a block.
    fn receivers(&self, block: &Block) -> usize {
        self.subscribers().max(self.holds_request(block).into())
    }

    /// Returns whether a block is a request that a later subscriber may get. Its publisher must not be
    /// told that there are no responders.
    pub(crate) fn holds_request(&self, block: &Block) -> bool {
        block.annotation().is_some_and(|it| it.is_request()) && self.router.holds_messages()
    }

    /// Returns the number of subscribers without subscriptions to patterns and of groups.
    pub(crate) fn subscribed_conns(&self) -> usize {
        self.fanout().map_or_else(|| self.subscribers(), Fanout::conns)
    }

    /// Returns when [`wake`](Self::wake) has to be called.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.router {
            Router::Fanout(fanout) => fanout.deadline(&self.context.config),
            Router::Queue(queue) => queue.deadline(),
        }
    }

    /// Does what is due: disconnects subscribers that block for too long, and redelivers unacked
    /// messages.
    pub(crate) fn wake(&mut self, now: Instant, out: &mut Vec<Output>) {
        match &mut self.router {
            Router::Fanout(fanout) => fanout.wake(&mut self.context, now, out),
            Router::Queue(queue) => queue.wake(&mut self.context, now, out),
        }
        self.admit_parked_if_room(now, out);
    }

    /// Applies another configuration with the same routing. Smaller limits also apply to queued
    /// messages.
    pub(crate) fn reconfigure(&mut self, now: Instant, config: TopicConfig, out: &mut Vec<Output>) {
        let config = TopicConfig { routing: self.context.config.routing, ..config };
        self.context.config = TopicConfig { policy: config.effective_policy(), ..config };
        match &mut self.router {
            Router::Fanout(fanout) => {
                fanout.reconfigure(&mut self.context, out);
                fanout.apply_retention(&self.context, now);
            }
            Router::Queue(queue) => queue.reconfigure(&mut self.context, now, out),
        }
        self.review_parked(out);
        self.mark_full_subscribers(now);
        self.admit_parked_if_room(now, out);
    }

    /// Refuses parked messages for which there can never be room. Accepts the others if the policy
    /// no longer blocks.
    fn review_parked(&mut self, out: &mut Vec<Output>) {
        let TopicConfig { max_message_size, max_bytes, policy, .. } = self.context.config;
        let max_len = max_message_size.min(max_bytes);
        let is_too_large = |rest: &Block| lengths(rest.bytes()).any(|len| max_len < len);
        let context = &mut self.context;
        self.publishers.refuse(context, RefusedWhy::TooLarge, is_too_large, out);
        if policy == OverflowPolicy::Block {
            return;
        }
        while let Some(block) = self.publishers.first() {
            let count = block.count();
            let admits = match &self.router {
                Router::Fanout(_) => Ok(()),
                Router::Queue(queue) => queue.admits(&self.context, block),
            };
            match admits {
                Ok(()) => self.admit_parked_front(count, out),
                Err(why) => self.publishers.refuse_first(&mut self.context, why, out),
            }
        }
    }

    /// Returns about the bytes that are kept for later subscribers; 0 only if there are no messages.
    pub(crate) fn kept_len(&self) -> u64 {
        self.fanout().map_or(0, Fanout::kept_len)
    }

    /// Drops the older half of those messages, and the last one if it is alone. Returns how many.
    pub(crate) fn evict_kept(&mut self) -> u64 {
        let Router::Fanout(fanout) = &mut self.router else { return 0 };
        fanout.evict_kept()
    }

    /// Returns whether a publisher waits with more than its first window.
    pub(crate) fn has_extra_blocks(&self) -> bool {
        self.publishers.has_extra_blocks()
    }

    /// Refuses one block of such a publisher, or else evicts kept messages. Returns how many were evicted.
    pub(crate) fn free_memory(&mut self, now: Instant, out: &mut Vec<Output>) -> u64 {
        if !self.has_extra_blocks() {
            return self.evict_kept();
        }
        self.publishers.refuse_last_extra(&mut self.context, out);
        // It may have been the first one, and the next may be shorter.
        self.admit_parked_if_room(now, out);
        0
    }

    /// Returns when the last kept message came, if such messages are all that the topic is there for.
    pub(crate) fn only_kept_since(&self) -> Option<Instant> {
        let Router::Fanout(fanout) = &self.router else { return None };
        fanout.last_kept().filter(|_| self.is_drained() && fanout.conns() == 0)
    }

    /// Returns how many messages had no subscriber and were not kept, since the last call.
    pub(crate) fn take_unrouted(&mut self) -> u64 {
        std::mem::take(&mut self.context.unrouted)
    }

    /// Refuses the messages of clients that wait for room, since the topic was removed.
    pub(crate) fn refuse_waiting_clients(&mut self, out: &mut Vec<Output>) {
        self.publishers.refuse(&mut self.context, RefusedWhy::UnknownTopic, |_| true, out);
    }

    /// Refuses publishers and new subscribers from now on. Queued messages are still delivered.
    pub(crate) fn stop_accepting(&mut self) {
        self.is_stopping = true;
    }

    /// Lets a queue redeliver after at most `max_delay`.
    pub(crate) fn begin_stop(&mut self, now: Instant, max_delay: Duration, out: &mut Vec<Output>) {
        if let Router::Queue(queue) = &mut self.router {
            queue.begin_stop(&self.context, now, max_delay, out);
        }
    }

    /// Ends the topic. Subscribers and the publishers of parked messages are told. Returns the
    /// undelivered messages.
    pub(crate) fn end(
        &mut self,
        reason: EndReason,
        out: &mut Vec<Output>,
    ) -> Vec<UndeliveredRange> {
        let undelivered = self.undelivered();
        self.is_stopping = true;
        let why = match reason {
            EndReason::Removed => RefusedWhy::UnknownTopic,
            _ => RefusedWhy::Stopping,
        };
        self.publishers.refuse(&mut self.context, why, |_| true, out);
        match &mut self.router {
            Router::Fanout(fanout) => fanout.end(&mut self.context, reason, out),
            Router::Queue(queue) => queue.end(&mut self.context, reason, out),
        }
        undelivered
    }

    /// Returns whether no message is left: all were delivered and acked, or their conns are gone.
    pub(crate) fn is_drained(&self) -> bool {
        !self.publishers.has_parked()
            && match &self.router {
                Router::Fanout(fanout) => fanout.is_drained(),
                Router::Queue(queue) => queue.is_drained(),
            }
    }

    /// Returns whether this is a queue that has nothing to deliver but parked jobs that have failed again.
    pub(crate) fn has_only_parked_jobs(&self) -> bool {
        matches!(&self.router, Router::Queue(queue) if queue.has_only_parked_jobs())
    }

    /// Returns whether the topic has no messages, and no subscribers but those to a pattern.
    pub(crate) fn is_unused(&self) -> bool {
        let is_kept =
            self.subscribed_conns() > 0 || self.fanout().is_some_and(Fanout::has_retained);
        // A topic that stops may have messages to report.
        !self.is_stopping && self.is_drained() && !is_kept
    }

    /// Returns the conns that have published, and the bytes of their blocks.
    pub(crate) fn publishers(&self) -> impl Iterator<Item = (ConnId, u64)> {
        self.publishers.accepted_bytes()
    }

    /// Returns the messages that were not delivered or not acked.
    pub(crate) fn undelivered(&self) -> Vec<UndeliveredRange> {
        let mut undelivered = self.departed.clone();
        match &self.router {
            Router::Fanout(fanout) => fanout.undelivered(&self.context, &mut undelivered),
            Router::Queue(queue) => queue.undelivered(&self.context, &mut undelivered),
        }
        self.publishers.undelivered(&self.context, &mut undelivered);
        undelivered
    }

    /// Returns the bytes of the messages that are queued for a conn, and of those of a queue that it
    /// has not acked.
    pub(crate) fn queued_for(&self, conn: ConnId) -> u64 {
        match &self.router {
            Router::Fanout(fanout) => fanout.queued_for(conn),
            Router::Queue(queue) => queue.queued_for(conn),
        }
    }

    /// Returns the topic's statistics.
    pub(crate) fn stats(&self) -> TopicStats {
        let TopicConfig { routing, policy, .. } = self.context.config;
        let parked = self.publishers.parked_size();
        let blocked = self.publishers.has_parked();
        let next = self.context.next;
        let known = self.context.stats.clone();
        let mut stats = TopicStats { routing, policy, next, parked, blocked, ..known };
        match &self.router {
            Router::Fanout(fanout) => fanout.count(&mut stats),
            Router::Queue(queue) => queue.count(&mut stats),
        }
        stats
    }
}
