//! The router of a topic: fanout or queue.

use rumormill_transport_api::Batch;
use tokio::time::Instant;

use super::{
    Capacity, Cause, ConnId, FetchRemaining, Flow, Output, TopicContext, context::Frame,
    fanout::Fanout, queue::Queue,
};
use crate::{
    OverflowPolicy, Routing, TopicConfig,
    stats::{TopicStats, UndeliveredRange},
    wire::{AckKind, Block, EndReason, RefusedWhy, Resume},
};

/// Routes messages to all subscribers or to one of them.
#[derive(Debug)]
pub(super) enum Router {
    Fanout(Box<Fanout>),
    Queue(Box<Queue>),
}

impl Router {
    pub(super) fn new(routing: Routing) -> Self {
        match routing {
            Routing::Fanout => Self::Fanout(Box::new(Fanout::starting_at(TopicContext::FIRST_SEQ))),
            Routing::Queue => Self::Queue(Box::default()),
        }
    }

    pub(super) fn subscribers(&self) -> usize {
        match self {
            Self::Fanout(fanout) => fanout.len(),
            Self::Queue(queue) => queue.len(),
        }
    }

    /// Returns whether a conn is subscribed, rather than only subscriptions to patterns, or messages
    /// are kept for later subscribers.
    pub(super) fn is_kept(&self) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.conns() != 0 || fanout.has_retained(),
            Self::Queue(queue) => queue.len() != 0,
        }
    }

    /// Returns whether messages wait for subscribers that come later.
    pub(super) fn holds_messages(&self) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.keeps_messages(),
            Self::Queue(_) => true,
        }
    }

    /// Returns the number of the last message that was sent to a subscriber of a fanout topic.
    pub(super) fn last_sent(&self, conn: ConnId) -> Option<u64> {
        match self {
            Self::Fanout(fanout) => fanout.last_sent(conn),
            Self::Queue(_) => None,
        }
    }

    /// Returns whether there is room for a whole block. For a fanout topic, a `false` may be wrong.
    pub(super) fn has_room(&self, context: &TopicContext, block: &Block) -> bool {
        let messages = block.count().into();
        let bytes = block.payload() as u64;
        match self {
            Self::Fanout(fanout) => fanout.has_room_for(context.limits(), messages, bytes),
            Self::Queue(queue) => {
                let room = queue.room(context);
                messages <= room.messages && bytes <= room.bytes
            }
        }
    }

    /// Returns how much may be queued now.
    pub(super) fn room(&self, context: &TopicContext) -> Capacity {
        match self {
            Self::Fanout(fanout) => fanout.room(context.limits()),
            Self::Queue(queue) => queue.room(context),
        }
    }

    /// Returns whether there is certainly no room for the first parked message.
    pub(super) fn is_full(&self) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.is_full(),
            Self::Queue(_) => false,
        }
    }

    /// Marks the subscribers without room for the first parked message, which has `parked_len`
    /// bytes.
    pub(super) fn mark_full_subscribers(
        &mut self,
        context: &TopicContext,
        now: Instant,
        parked_len: Option<u64>,
    ) {
        if let Self::Fanout(fanout) = self {
            fanout.mark_full_subscribers(context, now, parked_len);
        }
    }

    /// Numbers and queues a block, if the policy accepts it.
    ///
    /// # Errors
    /// Nothing is queued.
    pub(super) fn publish(
        &mut self,
        context: &mut TopicContext,
        from: ConnId,
        block: &Block,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let count = block.count();
        let payload = block.payload();
        match self {
            Self::Fanout(fanout) if !fanout.needs_log() => fanout.discard(context, count, payload),
            Self::Fanout(fanout) => {
                let len = context.stored_len(block);
                let permit = context.memory.try_acquire_buffer(len).ok_or(RefusedWhy::Memory)?;
                fanout.push(context, from, context.frame(block, permit), count, out);
            }
            Self::Queue(queue) => {
                queue.admits(context, block)?;
                queue.push(context, context.copy_block(block)?, out);
            }
        }
        context.stats.published.add(count, payload);
        Ok(())
    }

    /// Removes from a block what there is no room for, and returns it. Only for queues whose policy
    /// refuses messages, and only if a part of the block fits.
    pub(super) fn split_excess(&self, context: &TopicContext, block: &mut Block) -> Option<Block> {
        let refuses = matches!(
            context.config.policy,
            OverflowPolicy::Disconnect | OverflowPolicy::DropNewest
        );
        let Self::Queue(queue) = self else { return None };
        let room = queue.room(context);
        let count = block.fitting(room.messages, room.bytes);
        if !refuses || count == 0 || block.count() <= count {
            return None;
        }
        let front = block.split_front(count);
        Some(std::mem::replace(block, front))
    }

    /// Reports what a leaving subscriber has missed. The messages of a queue's consumer go to
    /// others.
    pub(super) fn note_departure(
        &self,
        context: &TopicContext,
        conn: ConnId,
        into: &mut Vec<UndeliveredRange>,
    ) {
        if let Self::Fanout(fanout) = self {
            fanout.undelivered_for(context, conn, into);
        }
    }

    /// Numbers and queues a block that has its memory permit already.
    pub(super) fn push(
        &mut self,
        context: &mut TopicContext,
        from: ConnId,
        block: Block,
        out: &mut Vec<Output>,
    ) {
        let count = block.count();
        let payload = block.payload();
        match self {
            Self::Fanout(fanout) if !fanout.needs_log() => fanout.discard(context, count, payload),
            Self::Fanout(fanout) => {
                let frame = match block.annotation() {
                    Some(_) => {
                        let permit = context.memory.acquire_copy(context.stored_len(&block));
                        context.frame(&block, permit)
                    }
                    None => Frame { bytes: block.into_bytes(), head: 0, annotation: None },
                };
                fanout.push(context, from, frame, count, out);
            }
            Self::Queue(queue) => queue.push(context, block, out),
        }
        context.stats.published.add(count, payload);
    }

    /// Checks whether the policy accepts a block that has its memory permit already.
    pub(super) fn admits(&self, context: &TopicContext, block: &Block) -> Result<(), RefusedWhy> {
        match self {
            Self::Queue(queue) if context.config.policy != OverflowPolicy::Block => {
                queue.admits(context, block)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn subscribe(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        window: u32,
        resume: Option<Resume>,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        match self {
            Self::Fanout(fanout) => fanout.subscribe(context, now, conn, window, resume, out),
            // A consumer has missed nothing: the messages are still there, or went to others.
            Self::Queue(queue) => queue.subscribe(context, now, conn, window, Flow::Push, out),
        }
    }

    /// Notes that messages may have come, and drops those that are kept for too long.
    pub(super) fn retain(&mut self, now: Instant) {
        if let Self::Fanout(fanout) = self {
            fanout.retain(now);
        }
    }

    /// Removes a subscription. Returns whether there was one.
    pub(super) fn remove(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        cause: Cause,
        out: &mut Vec<Output>,
    ) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.remove(context, conn),
            Self::Queue(queue) => queue.remove(context, now, conn, cause, out),
        }
    }

    pub(super) fn seen(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        messages: (u64, u64),
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        match self {
            Self::Fanout(fanout) => fanout.seen(context, conn, messages, out),
            Self::Queue(queue) => queue.count_ignored(context, conn),
        }
    }

    /// Forgets messages that were sent to a subscriber. Returns how many were not acked.
    pub(super) fn forget_sent(&mut self, conn: ConnId, messages: (u64, u64)) -> u64 {
        match self {
            Self::Fanout(fanout) => fanout.forget_sent(conn, messages),
            Self::Queue(_) => 0,
        }
    }

    pub(super) fn settle(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        verdict: AckKind,
        runs: &[(u64, u32)],
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        match self {
            Self::Fanout(fanout) => fanout.count_ignored(context, conn),
            Self::Queue(queue) => queue.settle(context, now, conn, verdict, runs, out),
        }
    }

    pub(super) fn take(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        remaining: FetchRemaining,
        into: &mut Batch,
        out: &mut Vec<Output>,
    ) {
        match self {
            Self::Fanout(fanout) => fanout.take(context, conn, remaining, into),
            Self::Queue(queue) => queue.take(context, now, conn, remaining, into, out),
        }
    }

    /// Returns whether a subscriber may get more at once. If not, it is notified later.
    pub(super) fn is_ready(&mut self, conn: ConnId) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.is_ready(conn),
            Self::Queue(queue) => queue.is_ready(conn),
        }
    }

    pub(super) fn deadline(&self, config: &TopicConfig) -> Option<Instant> {
        match self {
            Self::Fanout(fanout) => fanout.deadline(config),
            Self::Queue(queue) => queue.deadline(),
        }
    }

    pub(super) fn wake(&mut self, context: &mut TopicContext, now: Instant, out: &mut Vec<Output>) {
        match self {
            Self::Fanout(fanout) => fanout.wake(context, now, out),
            Self::Queue(queue) => queue.wake(context, now, out),
        }
    }

    pub(super) fn reconfigure(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        out: &mut Vec<Output>,
    ) {
        match self {
            Self::Fanout(fanout) => {
                fanout.reconfigure(context, out);
                fanout.apply_retention(context, now);
            }
            Self::Queue(queue) => queue.reconfigure(context, now, out),
        }
    }

    pub(super) fn end(
        &mut self,
        context: &mut TopicContext,
        reason: EndReason,
        out: &mut Vec<Output>,
    ) {
        match self {
            Self::Fanout(fanout) => fanout.end(context, reason, out),
            Self::Queue(queue) => queue.end(context, reason, out),
        }
    }

    pub(super) fn is_drained(&self) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.is_drained(),
            Self::Queue(queue) => queue.is_drained(),
        }
    }

    pub(super) fn undelivered(&self, context: &TopicContext, into: &mut Vec<UndeliveredRange>) {
        match self {
            Self::Fanout(fanout) => fanout.undelivered(context, into),
            Self::Queue(queue) => queue.undelivered(context, into),
        }
    }

    pub(super) fn count(&self, stats: &mut TopicStats) {
        match self {
            Self::Fanout(fanout) => fanout.count(stats),
            Self::Queue(queue) => queue.count(stats),
        }
    }

    pub(super) fn queued_for(&self, conn: ConnId) -> u64 {
        match self {
            Self::Fanout(fanout) => fanout.queued_for(conn),
            Self::Queue(queue) => queue.queued_for(conn),
        }
    }
}
