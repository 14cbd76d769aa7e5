//! Queue routing: each message goes to one consumer at a time, until one acks it.

mod assignment;
mod failures;
mod operator;

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use bytes::BytesMut;
use rumormill_transport_api::Batch;
use tokio::time::Instant;

pub(crate) use self::failures::DeadLetter;
use super::{
    Capacity, ConnId, FetchRemaining, Output, TopicContext,
    attempts::{Attempts, Cause, Failure, Taken},
    consumer::{Consumer, Flow, MessageRange, Rank},
    parked_jobs::ParkedJobs,
    slab::Slab,
    unassigned::Unassigned,
};
use crate::{
    OverflowPolicy,
    stats::{TopicStats, Traffic, UndeliveredRange, UndeliveredState},
    wire::{AckKind, Block, Deliver, EndReason, Pull, PullStart, PullState, Recall, RefusedWhy},
};

/// The unacked messages and the consumers of a queue.
#[derive(Debug, Default)]
pub(super) struct Queue {
    unassigned: Unassigned,
    parked: ParkedJobs,
    /// The parked jobs, including those that are being tried.
    parked_size: Traffic,
    /// The numbers of the messages that have timed out and are still here. A late ack ends them.
    timed_out: BTreeSet<u64>,
    /// All messages: unassigned, parked, unsent and unacked.
    total: Traffic,
    consumers: Slab<Consumer>,
    free: BTreeSet<Rank>,
    /// The next deadline of each consumer, with its index.
    deadlines: BTreeSet<(Instant, u32)>,
    turn: u64,
    /// The number of consumers that [have asked](Consumer::has_asked) for a message.
    asking: usize,
    /// The failures of consumers that are gone. New ones begin with these, since a worker that crashes comes
    /// back over a new conn.
    departed: VecDeque<u8>,
    /// When the consumers are [reviewed](Self::review), if reserved messages wait.
    review_at: Option<Instant>,
    /// The longest back-off, while the broker stops.
    max_delay: Option<Duration>,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.consumers.len()
    }

    pub(super) fn room(&self, context: &TopicContext) -> Capacity {
        self.limits(context).remaining(self.total.messages, self.total.bytes)
    }

    /// Returns the limits for new messages. Those in their back-off may take as much again, since
    /// they would otherwise keep new ones from idle consumers.
    fn limits(&self, context: &TopicContext) -> Capacity {
        let limits = context.limits();
        let delayed = self.unassigned.delayed_size();
        // Publishers have to wait before the memory runs out, or they would be refused.
        if delayed.messages == 0
            || context.config.policy == OverflowPolicy::DropOldest
            || !context.has_spare_memory()
        {
            return limits;
        }
        Capacity {
            messages: limits.messages.saturating_add(delayed.messages.min(limits.messages)),
            bytes: limits.bytes.saturating_add(delayed.bytes.min(limits.bytes)),
        }
    }

    /// Checks whether the policy accepts a block. Blocking is up to the caller.
    pub(super) fn admits(&self, context: &TopicContext, block: &Block) -> Result<(), RefusedWhy> {
        let limits = self.limits(context);
        let (stays, messages, bytes) = match context.config.policy {
            OverflowPolicy::Auto | OverflowPolicy::Block => return Ok(()),
            OverflowPolicy::Disconnect | OverflowPolicy::DropNewest => {
                (self.total, block.count(), block.payload() as u64)
            }
            // Unassigned messages can be dropped to make room, assigned ones cannot.
            OverflowPolicy::DropOldest => (self.assigned_size(), 1, block.largest().into()),
        };
        let fits = stays.messages + u64::from(messages) <= limits.messages
            && stays.bytes + bytes <= limits.bytes;
        if fits { Ok(()) } else { Err(RefusedWhy::Full) }
    }

    /// Returns the size of the messages that consumers have.
    fn assigned_size(&self) -> Traffic {
        let unassigned = self.unassigned.size();
        let parked = self.parked.size();
        Traffic {
            messages: self.total.messages - unassigned.messages - parked.messages,
            bytes: self.total.bytes - unassigned.bytes - parked.bytes,
        }
    }

    /// Numbers and queues a block that the policy accepts.
    pub(super) fn push(&mut self, context: &mut TopicContext, block: Block, out: &mut Vec<Output>) {
        let first = context.next;
        context.next += u64::from(block.count());
        self.total.add(block.count(), block.payload());
        self.unassigned.push(MessageRange {
            first,
            block,
            attempts: Attempts::default(),
            last_consumer: None,
        });
        self.trim(context);
        self.assign(out);
    }

    /// Drops parked jobs, and then the oldest unassigned ones, if there are too many and that is the policy.
    fn trim(&mut self, context: &mut TopicContext) {
        if context.config.policy != OverflowPolicy::DropOldest {
            return;
        }
        let limits = context.limits();
        while limits.messages < self.total.messages || limits.bytes < self.total.bytes {
            let excess = self.total.messages.saturating_sub(limits.messages).max(1);
            let count = if limits.bytes < self.total.bytes { 1 } else { excess };
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            let parked = self.parked.list(0..=u64::MAX).next().map(|job| job.message.first);
            let parked = parked.and_then(|seq| self.parked.remove(seq));
            let Some(dropped) = parked.or_else(|| self.unassigned.pop_oldest(count)) else {
                return;
            };
            self.forget(&dropped);
            context.stats.dropped.oldest += u64::from(dropped.block.count());
        }
    }

    /// Notes that messages have left the queue for good.
    fn forget(&mut self, range: &MessageRange) {
        self.total.sub(range.block.count(), range.block.payload());
        if range.attempts.is_parked {
            self.parked_size.sub(1, range.block.payload());
            self.parked.end_try(range.first);
        }
        if range.attempts.has_timed_out {
            for seq in range.first..=range.last() {
                self.timed_out.remove(&seq);
            }
        }
        debug_assert!(
            self.timed_out.len() as u64 <= self.total.messages,
            "a number was left behind"
        );
    }

    /// Follows a change of a consumer: notifies it, and updates its deadline and its rank.
    fn update(&mut self, index: u32, out: &mut Vec<Output>) {
        let consumer = &mut self.consumers[index];
        if consumer.has_unsent() && !consumer.is_notified {
            consumer.is_notified = true;
            out.push(Output::Ready(consumer.conn));
        }
        let deadline = consumer.deadline();
        if deadline != consumer.scheduled {
            if let Some(scheduled) = consumer.scheduled {
                self.deadlines.remove(&(scheduled, index));
            }
            self.deadlines.extend(deadline.map(|deadline| (deadline, index)));
            consumer.scheduled = deadline;
        }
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
        now: Instant,
        conn: ConnId,
        window: u32,
        flow: Flow,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        if self.consumers.find(conn).is_some() {
            return Err(RefusedWhy::AlreadySubscribed);
        }
        let consumer = Consumer::new(conn, window, flow, context.config.ack_timeout, self.turn);
        out.push(Output::Send(conn, context.subscribed(context.next)));
        if flow == Flow::Pull {
            out.push(pull_start(context, &consumer));
        }
        let index = self.consumers.insert(conn, consumer);
        let consumer = &mut self.consumers[index];
        consumer.index = index;
        consumer.failures = self.departed.pop_front().unwrap_or(0);
        consumer.is_sharing = self.asking > 0;
        if flow == Flow::Push {
            self.set_asking(context, self.asking + 1, out);
        }
        self.update(index, out);
        self.assign_at(now, out);
        Ok(())
    }

    pub(super) fn pull(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        pull: &Pull<'_>,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let index = self.consumers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        let consumer = &mut self.consumers[index];
        let had_asked = consumer.has_asked;
        let returned = consumer.pull(pull, now, context);
        if pull.state == PullState::Returning {
            out.push(pull_start(context, consumer));
        }
        if consumer.has_asked && !had_asked {
            self.set_asking(context, self.asking + 1, out);
        }
        returned.into_iter().for_each(|range| self.put_back(now, range));
        let nacks = std::mem::take(&mut self.consumers[index].unclear_nacks);
        if !nacks.is_empty() {
            self.settle(context, now, conn, AckKind::GiveBack, &nacks, out)?;
            // The program has not taken these, so it has nacked earlier deliveries.
            self.consumers[index].unclear_nacks.clear();
        }
        self.update(index, out);
        self.assign_at(now, out);
        Ok(())
    }

    /// Notes how many consumers have asked, and recalls the spare messages of those that have to share.
    fn set_asking(&mut self, context: &TopicContext, asking: usize, out: &mut Vec<Output>) {
        // From two on, all consumers share.
        if std::mem::replace(&mut self.asking, asking).min(asking) >= 2 {
            return;
        }
        let mut changed = Vec::new();
        for consumer in self.consumers.iter_mut() {
            let is_sharing = asking > usize::from(consumer.has_asked);
            if std::mem::replace(&mut consumer.is_sharing, is_sharing) == is_sharing {
                continue;
            }
            changed.push(consumer.index);
            if is_sharing && consumer.has_spare() {
                tracing::debug!(topic = %context.name, conn = ?consumer.conn, "spare messages are recalled");
                let recall = Recall { topic: context.name.as_str() };
                out.push(Output::Send(consumer.conn, recall.encode()));
            }
        }
        changed.into_iter().for_each(|index| self.update(index, out));
    }

    /// Removes a consumer. Its messages go to others. Returns whether there was one.
    pub(super) fn remove(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        conn: ConnId,
        cause: Cause,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(index) = self.consumers.find(conn) else { return false };
        let lost = self.consumers[index].lose(cause, now);
        self.on_failures(context, now, index, lost, out);
        let mut consumer = self.consumers.remove(conn).expect("invariant: it was just found");
        if let Some(rank) = consumer.rank {
            self.free.remove(&rank);
        }
        if let Some(scheduled) = consumer.scheduled {
            self.deadlines.remove(&(scheduled, consumer.index));
        }
        if consumer.has_asked {
            self.set_asking(context, self.asking - 1, out);
        }
        if consumer.failures > 0 && self.departed.len() < MAX_DEPARTED {
            self.departed.push_back(consumer.failures);
        }
        consumer.take_unsent().into_iter().for_each(|range| self.put_back(now, range));
        self.assign_at(now, out);
        true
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
        let index = self.consumers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        let consumer = &mut self.consumers[index];
        let mut unknown = Vec::new();
        let settled = consumer.settle(verdict, runs, now, context, |run| unknown.push(run));
        match verdict {
            AckKind::Done => {
                consumer.failures = 0;
                settled.iter().for_each(|range| self.confirm(context, range));
                unknown.retain(|run| !self.confirm_late(context, *run, out));
            }
            AckKind::GiveBack => {
                let failure = Failure { taken: Taken::Yes, cause: Cause::Nack };
                let failed = Vec::from_iter(settled.into_iter().map(|range| (range, failure)));
                self.on_failures(context, now, index, failed, out);
            }
        }
        context.stats.ignored += unknown.len() as u64;
        self.update(index, out);
        self.assign_at(now, out);
        Ok(())
    }

    fn confirm(&mut self, context: &mut TopicContext, range: &MessageRange) {
        self.parked.on_acked(range.first);
        self.forget(range);
        context.stats.confirmed += u64::from(range.block.count());
    }

    /// Ends the messages of an acked run that have timed out, wherever they are by now. Returns whether
    /// there were any.
    fn confirm_late(
        &mut self,
        context: &mut TopicContext,
        run: (u64, u32),
        out: &mut Vec<Output>,
    ) -> bool {
        let (first, count) = run;
        let late = Vec::from_iter(
            self.timed_out.range(first..first.saturating_add(count.into())).copied(),
        );
        for &seq in &late {
            let message = self.remove_assigned(seq, out).or_else(|| self.unassigned.remove(seq, 1));
            let message = message.or_else(|| self.parked.remove(seq));
            let message = message.expect("invariant: the queue has each message of `timed_out`");
            tracing::debug!(topic = %context.name, seq, "a late ack ends a message");
            if !message.attempts.was_taken {
                context.stats.delivered.add(1, message.block.payload());
            }
            self.confirm(context, &message);
        }
        !late.is_empty()
    }

    fn remove_assigned(&mut self, seq: u64, out: &mut Vec<Output>) -> Option<MessageRange> {
        let (index, message) = self
            .consumers
            .iter_mut()
            .find_map(|consumer| Some((consumer.index, consumer.remove(seq)?)))?;
        self.update(index, out);
        Some(message)
    }

    /// Gives a consumer until `deadline` to ack these messages.
    pub(super) fn extend_timeouts(
        &mut self,
        conn: ConnId,
        runs: &[(u64, u32)],
        deadline: Instant,
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let index = self.consumers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        self.consumers[index].unacked.extend_timeouts(runs, deadline);
        self.update(index, out);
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
        let consumer = &mut self.consumers[index];
        // A consumer that pulls was told its timeout, so a reload does not change that one.
        if consumer.flow == Flow::Push {
            consumer.hold_timeout = context.config.ack_timeout;
        }
        let name = context.name.as_str();
        let mut heads = BytesMut::new();
        while let Some(range) = consumer.next(remaining) {
            let count = range.block.count();
            let block = range.block.bytes().clone();
            remaining.subtract(count as usize, range.block.cost());
            heads.reserve(Deliver::head_len(name));
            let annotation = range.block.annotation().filter(|_| remaining.has_headers);
            let numbers = (range.first, range.attempts.possible);
            let annotation = annotation.map(|it| &**it);
            Deliver::put_annotated_head(name, numbers, annotation, &mut heads);
            into.push_parts([heads.split().freeze(), block]);
            consumer.add_unacked(range, now);
        }
        // It needs no notification now: the caller asks `is_ready` next.
        consumer.is_notified = true;
        self.update(index, out);
        self.assign_at(now, out);
    }

    /// Returns whether a consumer may get more at once. If not, it is notified later.
    pub(super) fn is_ready(&mut self, conn: ConnId) -> bool {
        let Some(index) = self.consumers.find(conn) else { return false };
        let consumer = &mut self.consumers[index];
        consumer.is_notified = consumer.has_unsent();
        consumer.is_notified
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let timeout = self.deadlines.first().map(|(deadline, _)| *deadline);
        let all = [timeout, self.unassigned.deadline(), self.parked.deadline(), self.review_at];
        all.into_iter().flatten().min()
    }

    /// Redelivers messages that were not acked in time, or whose delay is over.
    pub(super) fn wake(&mut self, context: &mut TopicContext, now: Instant, out: &mut Vec<Output>) {
        while let Some(&(deadline, index)) = self.deadlines.first()
            && deadline <= now
        {
            let lost = self.consumers[index].lose(Cause::Timeout, now);
            self.on_failures(context, now, index, lost, out);
            self.update(index, out);
        }
        self.unassigned.release(|due| due <= now);
        self.parked.wake(now, || self.consumers.iter().any(|consumer| consumer.is_held(now)));
        if self.review_at.take_if(|at| *at <= now).is_some() {
            self.review(out);
        }
        self.assign_at(now, out);
    }

    /// Ends the current delays, and limits later ones.
    pub(super) fn begin_stop(
        &mut self,
        context: &TopicContext,
        now: Instant,
        max_delay: Duration,
        out: &mut Vec<Output>,
    ) {
        // A timer that is due at once would keep its task busy.
        self.max_delay = Some(max_delay.max(Duration::from_millis(1)));
        self.unassigned.release(|_| true);
        self.parked.set_delay(Duration::ZERO, now);
        self.parked.wake(now, || false);
        self.parked.set_delay(self.last_delay(context), now);
        self.assign_at(now, out);
    }

    pub(super) fn reconfigure(
        &mut self,
        context: &mut TopicContext,
        now: Instant,
        out: &mut Vec<Output>,
    ) {
        if context.config.backoff.is_off() {
            self.unassigned.release(|_| true);
        }
        self.parked.set_delay(self.last_delay(context), now);
        self.trim(context);
        self.assign_at(now, out);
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

    /// Returns whether all jobs are parked, and none is being tried.
    pub(super) fn has_only_parked_jobs(&self) -> bool {
        self.total == self.parked.size() && self.parked.next().is_none()
    }

    pub(super) fn has_parked_jobs(&self) -> bool {
        self.parked_size.messages > 0
    }

    pub(super) fn undelivered(&self, context: &TopicContext, into: &mut Vec<UndeliveredRange>) {
        let mut report = |conn, range: &MessageRange, state| {
            let messages = range.block.count().into();
            context.report(conn, (range.first, range.last()), messages, state, into);
        };
        for consumer in self.consumers.iter() {
            let conn = Some(consumer.conn);
            consumer
                .unacked
                .iter()
                .for_each(|range| report(conn, range, UndeliveredState::Unconfirmed));
            consumer.unsent().for_each(|range| report(conn, range, UndeliveredState::Queued));
        }
        self.unassigned.iter().for_each(|range| report(None, range, UndeliveredState::Held));
        let parked = self.parked.list(0..=u64::MAX);
        parked.for_each(|job| report(None, &job.message, UndeliveredState::Held));
    }

    pub(super) fn queued_for(&self, conn: ConnId) -> u64 {
        self.consumers.find(conn).map_or(0, |index| self.consumers[index].load())
    }

    pub(super) fn count(&self, stats: &mut TopicStats) {
        stats.subscribers = self.consumers.len();
        stats.queued = self.total;
        stats.deepest = self.total;
        stats.parked_jobs = self.parked_size;
    }
}

fn pull_start(context: &TopicContext, consumer: &Consumer) -> Output {
    let hold_ms = u32::try_from(consumer.hold_timeout.as_millis()).unwrap_or(u32::MAX);
    Output::Send(consumer.conn, PullStart { topic: context.name.as_str(), hold_ms }.encode())
}

/// The failures of further consumers that are gone are forgotten.
const MAX_DEPARTED: usize = 64;
