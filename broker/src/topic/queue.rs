//! Queue routing: each message goes to one consumer at a time, until one acks it.

use std::collections::{BTreeSet, VecDeque};

use bytes::BytesMut;
use rumormill_transport_api::Batch;
use tokio::time::Instant;

use super::{
    Capacity, ConnId, FetchRemaining, Output, TopicContext,
    consumer::{AckDeadlines, Consumer, MessageRange, Rank},
    slab::Slab,
};
use crate::{
    OverflowPolicy,
    stats::{TopicStats, Traffic, UndeliveredRange, UndeliveredState},
    wire::{AckKind, Block, Deliver, EndReason, RefusedWhy},
};

/// The unacked messages and the consumers of a queue.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Messages without a consumer. There are some only while no consumer is free.
    unassigned: VecDeque<MessageRange>,
    unassigned_size: Traffic,
    /// All messages: unassigned, unsent and unacked.
    total: Traffic,
    consumers: Slab<Consumer>,
    free: BTreeSet<Rank>,
    ack_deadlines: AckDeadlines,
    turn: u64,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.consumers.len()
    }

    pub(super) fn room(&self, limits: Capacity) -> Capacity {
        limits.remaining(self.total.messages, self.total.bytes)
    }

    /// Checks whether the policy accepts a block. Blocking is up to the caller.
    pub(super) fn admits(&self, context: &TopicContext, block: &Block) -> Result<(), RefusedWhy> {
        let limits = context.limits();
        let (messages, bytes) = match context.config.policy {
            OverflowPolicy::Block => return Ok(()),
            OverflowPolicy::Disconnect | OverflowPolicy::DropNewest => {
                (block.count(), block.payload() as u64)
            }
            // Unassigned messages can be dropped to make room, assigned ones cannot.
            OverflowPolicy::DropOldest => (1, block.largest().into()),
        };
        let stays = match context.config.policy {
            OverflowPolicy::DropOldest => self.assigned_size(),
            _ => self.total,
        };
        let fits = stays.messages + u64::from(messages) <= limits.messages
            && stays.bytes + bytes <= limits.bytes;
        if fits { Ok(()) } else { Err(RefusedWhy::Full) }
    }

    /// Returns the size of the messages that consumers have.
    fn assigned_size(&self) -> Traffic {
        Traffic {
            messages: self.total.messages - self.unassigned_size.messages,
            bytes: self.total.bytes - self.unassigned_size.bytes,
        }
    }

    /// Numbers and queues a block that the policy accepts.
    pub(super) fn push(&mut self, context: &mut TopicContext, block: Block, out: &mut Vec<Output>) {
        let first = context.next;
        context.next += u64::from(block.count());
        self.total.add(block.count(), block.payload());
        self.unassigned_size.add(block.count(), block.payload());
        self.unassigned.push_back(MessageRange {
            first,
            block,
            deliveries: 0,
            last_consumer: None,
        });
        self.trim(context);
        self.assign(out);
    }

    /// Drops the oldest unassigned messages if there are too many and that is the policy.
    fn trim(&mut self, context: &mut TopicContext) {
        if context.config.policy != OverflowPolicy::DropOldest {
            return;
        }
        let limits = context.limits();
        while (limits.messages < self.total.messages || limits.bytes < self.total.bytes)
            && let Some(range) = self.unassigned.front_mut()
        {
            let excess = self.total.messages.saturating_sub(limits.messages).max(1);
            let count = if limits.bytes < self.total.bytes { 1 } else { excess };
            let dropped = range.split_front(u32::try_from(count).unwrap_or(u32::MAX)).block;
            if range.block.count() == 0 {
                self.unassigned.pop_front();
            }
            self.unassigned_size.sub(dropped.count(), dropped.payload());
            self.total.sub(dropped.count(), dropped.payload());
            context.stats.dropped.oldest += u64::from(dropped.count());
        }
    }

    /// Assigns messages to the free consumers, in equal parts.
    fn assign(&mut self, out: &mut Vec<Output>) {
        while let Some(mut range) = self.unassigned.pop_front() {
            let part = (range.block.count() / self.free.len().max(1) as u32).max(1);
            while range.block.count() > 0 {
                let Some((index, count)) = self.choose_consumer(&range, part) else {
                    self.unassigned.push_front(range);
                    return;
                };
                let front = range.split_front(count);
                self.unassigned_size.sub(front.block.count(), front.block.payload());
                self.assign_to(index, front, out);
            }
        }
    }

    /// Returns the consumer that gets the front of this range, and how many messages it gets.
    fn choose_consumer(&self, range: &MessageRange, part: u32) -> Option<(u32, u32)> {
        let first = self.free.first()?;
        let is_other = |rank: &&Rank| {
            self.consumers
                .get(rank.index)
                .is_some_and(|consumer| Some(consumer.conn) != range.last_consumer)
        };
        // Prefer another consumer than the last one.
        let other =
            if range.last_consumer.is_some() { self.free.iter().find(is_other) } else { None };
        [other, Some(first)].into_iter().flatten().find_map(|rank| {
            let count = self.consumers.get(rank.index)?.fitting(&range.block, part);
            (count > 0).then_some((rank.index, count))
        })
    }

    fn assign_to(&mut self, index: u32, range: MessageRange, out: &mut Vec<Output>) {
        self.turn += 1;
        let Some(consumer) = self.consumers.get_mut(index) else { return };
        consumer.turn = self.turn;
        consumer.assign(range);
        if !consumer.is_notified {
            consumer.is_notified = true;
            out.push(Output::Ready(consumer.conn));
        }
        self.update_rank(index);
    }

    /// Updates the rank of a consumer among the free ones.
    fn update_rank(&mut self, index: u32) {
        let Some(consumer) = self.consumers.get_mut(index) else { return };
        let rank = consumer.current_rank();
        if rank != consumer.rank {
            if let Some(rank) = consumer.rank {
                self.free.remove(&rank);
            }
            self.free.extend(rank);
            consumer.rank = rank;
        }
    }

    pub(super) fn subscribe(
        &mut self,
        context: &TopicContext,
        conn: ConnId,
        window: u32,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        if self.consumers.find(conn).is_some() {
            return Err(RefusedWhy::AlreadySubscribed);
        }
        let index = self.consumers.insert(conn, Consumer::new(conn, window, self.turn));
        if let Some(consumer) = self.consumers.get_mut(index) {
            consumer.index = index;
        }
        out.push(Output::Send(conn, context.subscribed(context.next)));
        self.update_rank(index);
        self.assign(out);
        Ok(())
    }

    /// Removes a consumer. Its messages go to others. Returns whether there was one.
    pub(super) fn remove(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(consumer) = self.consumers.remove(conn) else { return false };
        if let Some(rank) = consumer.rank {
            self.free.remove(&rank);
        }
        let (unacked, unsent) = consumer.into_ranges(&mut self.ack_deadlines);
        self.put_back(unsent);
        self.redeliver(context, conn, unacked, out);
        self.assign(out);
        true
    }

    /// Puts messages back to the front, in their order.
    fn put_back(
        &mut self,
        ranges: impl IntoIterator<Item = MessageRange, IntoIter: DoubleEndedIterator>,
    ) {
        for range in ranges.into_iter().rev() {
            self.unassigned_size.add(range.block.count(), range.block.payload());
            self.unassigned.push_front(range);
        }
    }

    /// Queues unacked messages again. Those that have reached the maximum number of deliveries are
    /// given up.
    fn redeliver(
        &mut self,
        context: &mut TopicContext,
        from: ConnId,
        mut ranges: Vec<MessageRange>,
        out: &mut Vec<Output>,
    ) {
        ranges.retain_mut(|range| {
            range.deliveries = range.deliveries.saturating_add(1);
            range.last_consumer = Some(from);
            let stays = range.deliveries < context.config.max_deliveries;
            if !stays {
                let count = range.block.count();
                let payload = range.block.payload();
                self.total.sub(count, payload);
                give_up(context, range, out);
            }
            stays
        });
        self.put_back(ranges);
    }

    pub(super) fn settle(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        verdict: AckKind,
        runs: &[(u64, u32)],
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let index = self.consumers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        let Some(consumer) = self.consumers.get_mut(index) else { return Ok(()) };
        let mut settled = Vec::new();
        for (first, count) in runs {
            let found = consumer.take_unacked(*first, *count, &mut self.ack_deadlines);
            let known: u32 = found.iter().map(|range| range.block.count()).sum();
            context.stats.ignored += u64::from(known < *count);
            settled.extend(found);
        }
        match verdict {
            AckKind::Done => {
                for MessageRange { block, .. } in settled {
                    self.total.sub(block.count(), block.payload());
                    context.stats.confirmed += u64::from(block.count());
                }
            }
            AckKind::GiveBack => {
                settled.sort_by_key(|range| range.first);
                self.redeliver(context, conn, settled, out);
            }
        }
        self.update_rank(index);
        self.assign(out);
        Ok(())
    }

    /// Counts an ack that is not valid for a queue.
    pub(super) fn count_ignored(
        &self,
        context: &mut TopicContext,
        conn: ConnId,
    ) -> Result<(), RefusedWhy> {
        self.consumers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        context.stats.ignored += 1;
        Ok(())
    }

    /// Moves the messages of a consumer into a batch.
    pub(super) fn take(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        mut remaining: FetchRemaining,
        into: &mut Batch,
        out: &mut Vec<Output>,
    ) {
        let Some(index) = self.consumers.find(conn) else { return };
        let Some(consumer) = self.consumers.get_mut(index) else { return };
        let deadline = now + context.config.ack_timeout;
        let name = context.name.as_str();
        let mut heads = BytesMut::new();
        while let Some(range) = consumer.next(remaining) {
            let count = range.block.count();
            let block = range.block.bytes().clone();
            remaining.subtract(count as usize, range.block.cost());
            context.stats.delivered.add(count, range.block.payload());
            if range.deliveries > 0 {
                context.stats.redelivered += u64::from(count);
            }
            heads.reserve(Deliver::head_len(name));
            let annotation = range.block.annotation().filter(|_| remaining.has_headers);
            let numbers = (range.first, range.deliveries);
            let annotation = annotation.map(|it| &**it);
            Deliver::put_annotated_head(name, numbers, annotation, &mut heads);
            into.push_parts([heads.split().freeze(), block]);
            consumer.add_unacked(range, deadline, &mut self.ack_deadlines);
        }
        // It needs no notification now: the caller asks `is_ready` next.
        consumer.is_notified = true;
        self.update_rank(index);
        self.assign(out);
    }

    /// Returns whether a consumer may get more at once. If not, it is notified later.
    pub(super) fn is_ready(&mut self, conn: ConnId) -> bool {
        let index = self.consumers.find(conn);
        index.and_then(|index| self.consumers.get_mut(index)).is_some_and(|consumer| {
            consumer.is_notified = consumer.has_unsent();
            consumer.is_notified
        })
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.ack_deadlines.first_key_value().map(|((deadline, _), _)| *deadline)
    }

    /// Redelivers messages that were not acked in time.
    pub(super) fn wake(&mut self, context: &mut TopicContext, now: Instant, out: &mut Vec<Output>) {
        let mut late = Vec::new();
        while let Some(((deadline, first), index)) = self.ack_deadlines.first_key_value()
            && *deadline <= now
        {
            let first = *first;
            let index = *index;
            let Some(consumer) = self.consumers.get_mut(index) else { break };
            let count = consumer.unacked_count_at(first);
            let ranges = consumer.take_unacked(first, count, &mut self.ack_deadlines);
            late.push((consumer.conn, index, ranges));
        }
        late.sort_by_key(|(_, _, ranges)| ranges.first().map(|range| range.first));
        for (conn, index, ranges) in late.into_iter().rev() {
            self.redeliver(context, conn, ranges, out);
            self.update_rank(index);
        }
        self.assign(out);
    }

    pub(super) fn reconfigure(&mut self, context: &mut TopicContext) {
        self.trim(context);
    }

    /// Ends all subscriptions, and drops all messages.
    pub(super) fn end(
        &mut self,
        context: &mut TopicContext,
        reason: EndReason,
        out: &mut Vec<Output>,
    ) {
        for consumer in self.consumers.iter() {
            out.push(Output::Send(consumer.conn, context.ended(reason)));
        }
        context.stats.dropped.ended += self.total.messages;
        *self = Self::default();
    }

    pub(super) fn is_drained(&self) -> bool {
        self.total.messages == 0
    }

    pub(super) fn undelivered(&self, context: &TopicContext, into: &mut Vec<UndeliveredRange>) {
        let mut report = |conn, range: &MessageRange, state| {
            let messages = range.block.count().into();
            context.report(conn, (range.first, range.last()), messages, state, into);
        };
        for consumer in self.consumers.iter() {
            let conn = Some(consumer.conn);
            consumer.unacked().for_each(|range| report(conn, range, UndeliveredState::Unconfirmed));
            consumer.unsent().for_each(|range| report(conn, range, UndeliveredState::Queued));
        }
        self.unassigned.iter().for_each(|range| report(None, range, UndeliveredState::Held));
    }

    pub(super) fn queued_for(&self, conn: ConnId) -> u64 {
        let consumer = self.consumers.find(conn).and_then(|index| self.consumers.get(index));
        consumer.map_or(0, Consumer::load)
    }

    pub(super) fn count(&self, stats: &mut TopicStats) {
        stats.subscribers = self.consumers.len();
        stats.queued = self.total;
        stats.deepest = self.total;
    }
}

/// Sends messages to the dead-letter topic. Without one, drops and counts them.
fn give_up(context: &mut TopicContext, range: &MessageRange, out: &mut Vec<Output>) {
    let count = u64::from(range.block.count());
    match &context.config.dead_letter {
        None => context.stats.given_up += count,
        Some(topic) => {
            context.stats.dead_lettered += count;
            out.push(Output::DeadLetter { topic: topic.clone(), block: range.block.clone() });
        }
    }
}
