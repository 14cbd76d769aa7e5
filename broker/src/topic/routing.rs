//! The router of a topic: fanout or queue.

use tokio::time::Instant;

use super::{
    Capacity, Cause, ConnId, Output, TopicContext, context::Frame, fanout::Fanout, queue::Queue,
};
use crate::{
    OverflowPolicy, Routing,
    wire::{Block, RefusedWhy},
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

    /// Returns whether messages wait for subscribers that come later.
    pub(super) fn holds_messages(&self) -> bool {
        match self {
            Self::Fanout(fanout) => fanout.keeps_messages(),
            Self::Queue(_) => true,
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
}
