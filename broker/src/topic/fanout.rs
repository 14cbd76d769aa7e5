//! Fanout routing: each message goes to all subscribers.

mod kept;

use std::collections::VecDeque;

use rumormill_transport_api::Batch;
use tokio::time::Instant;

use self::kept::Start;
use super::{
    Capacity, ConnId, FetchRemaining, Output, TopicContext,
    context::Frame,
    fetch::{self, Fetch, NextBlock, TakenBlock},
    log::{Log, Position},
    retention::Retained,
    slab::Slab,
    subscriber::Subscriber,
};
use crate::{
    OverflowPolicy, TopicConfig,
    stats::{TopicStats, Traffic, UndeliveredRange, UndeliveredState},
    wire::{EndReason, GapReason, RefusedWhy, Resume},
};

/// The subscribers, and the messages that are queued for any of them.
#[derive(Debug)]
pub(super) struct Fanout {
    log: Log,
    subscribers: Slab<Subscriber>,
    /// The messages for later subscribers.
    retained: Option<Retained>,
    /// The indexes of subscribers that have everything and wait for an [`Output::Ready`].
    idle: Vec<u32>,
    /// The number of subscribers without room for the first parked message.
    full_count: usize,
    /// The length of that message in bytes.
    parked_len: u64,
    /// When subscribers became full, oldest first. Some of them may have room again.
    full_since: VecDeque<(Instant, ConnId)>,
}

impl Fanout {
    pub(super) fn starting_at(seq: u64) -> Self {
        Self {
            log: Log::starting_at(seq),
            subscribers: Slab::default(),
            retained: None,
            idle: Vec::new(),
            full_count: 0,
            parked_len: 0,
            full_since: VecDeque::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.subscribers.len()
    }

    /// Returns whether published messages have to be in the log.
    pub(super) fn needs_log(&self) -> bool {
        self.subscribers.len() != 0 || self.retained.is_some()
    }

    /// Returns the number of subscribers that are no subscriptions to patterns or of groups.
    pub(super) fn conns(&self) -> usize {
        self.subscribers.iter().filter(|subscriber| !subscriber.conn.is_subscription()).count()
    }

    pub(super) fn allows_direct(&self) -> bool {
        let is_subscription = |subscriber: &Subscriber| subscriber.conn.is_subscription();
        self.retained.is_none() && self.subscribers.iter().all(is_subscription) && self.is_drained()
    }

    pub(super) fn last_sent(&self, conn: ConnId) -> Option<u64> {
        let subscriber = self.subscribers.get(self.subscribers.find(conn)?)?;
        Some(subscriber.in_flight.last_sent())
    }

    /// Numbers and queues a block of `count` messages. If there is no room, the policy decides.
    pub(super) fn push(
        &mut self,
        context: &mut TopicContext,
        from: ConnId,
        frame: Frame,
        count: u32,
        out: &mut Vec<Output>,
    ) {
        context.next += u64::from(count);
        let readers = self.subscribers.len() + usize::from(self.retained.is_some());
        self.log.push(from, frame, count, readers);
        if !self.has_room_for(context.limits(), 0, 0) {
            self.enforce(context, out);
        }
        self.notify_idle(out);
    }

    /// Numbers messages that no subscriber is to get from the log. All have everything.
    pub(super) fn skip(&mut self, context: &mut TopicContext, count: u32, payload: usize) {
        context.next += u64::from(count);
        self.log.skip(count, payload);
        self.subscribers.iter_mut().for_each(|subscriber| subscriber.skip_to(self.log.end()));
    }

    /// Numbers and counts messages for which there is no subscriber.
    pub(super) fn discard(&mut self, context: &mut TopicContext, count: u32, payload: usize) {
        context.unrouted += u64::from(count);
        self.skip(context, count, payload);
    }

    /// Notifies the subscribers that had everything.
    fn notify_idle(&mut self, out: &mut Vec<Output>) {
        for index in self.idle.drain(..) {
            if let Some(subscriber) = self.subscribers.get_mut(index) {
                subscriber.idle_index = None;
                // A subscriber whose window is too full for this block is notified in vain. That is
                // cheaper than a lookup in the log for each.
                if !subscriber.is_notified && subscriber.in_flight.admits(1) {
                    subscriber.is_notified = true;
                    out.push(Output::Ready(subscriber.conn));
                }
            }
        }
    }

    /// Returns whether there is room for more messages. A `false` may be wrong: this compares the
    /// limits with the whole log, which no subscriber's queue exceeds, and looks at no subscriber.
    pub(super) fn has_room_for(&self, limits: Capacity, messages: u64, bytes: u64) -> bool {
        let start = self.log.start();
        let end = self.log.end();
        end.seq - start.seq + messages <= limits.messages
            && end.bytes - start.bytes + bytes <= limits.bytes
    }

    /// Returns the room that every subscriber has.
    pub(super) fn room(&self, limits: Capacity) -> Capacity {
        let end = self.log.end();
        let all = Capacity { messages: u64::MAX, bytes: u64::MAX };
        self.subscribers.iter().fold(all, |least, subscriber| {
            let queued = subscriber.queued(end);
            let left = limits.remaining(queued.seq, queued.bytes);
            Capacity {
                messages: least.messages.min(left.messages),
                bytes: least.bytes.min(left.bytes),
            }
        })
    }

    /// Brings the queues of all subscribers within the limits, by the policy.
    fn enforce(&mut self, context: &mut TopicContext, out: &mut Vec<Output>) {
        let limits = context.limits();
        let end = self.log.end();
        // A subscription that had everything may take all of the new block at once.
        let is_exempt = |it: &Subscriber| it.conn.is_subscription() && it.idle_index.is_some();
        let exceeding =
            self.subscribers.iter_mut().filter(|it| it.is_over(end, limits) && !is_exempt(it));
        match context.config.policy {
            // Parked messages are not queued. Queued ones stay if a limit gets smaller.
            OverflowPolicy::Block => (),
            OverflowPolicy::Disconnect => {
                let exceeding: Vec<_> = exceeding.map(|subscriber| subscriber.conn).collect();
                exceeding
                    .into_iter()
                    .for_each(|conn| self.cut(context, conn, EndReason::Lagging, out));
            }
            OverflowPolicy::Auto | OverflowPolicy::DropOldest => {
                let dropped: u64 =
                    exceeding.map(|subscriber| subscriber.drop_oldest(&mut self.log, limits)).sum();
                context.stats.dropped.oldest += dropped;
            }
            OverflowPolicy::DropNewest => {
                let dropped: u64 =
                    exceeding.map(|subscriber| subscriber.drop_newest(&mut self.log, limits)).sum();
                context.stats.dropped.newest += dropped;
            }
        }
        self.log.prune();
    }

    /// Applies other limits or another policy to queued messages.
    pub(super) fn reconfigure(&mut self, context: &mut TopicContext, out: &mut Vec<Output>) {
        self.enforce(context, out);
    }

    /// Ends a subscription and closes its conn.
    fn cut(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        why: EndReason,
        out: &mut Vec<Output>,
    ) {
        if self.remove(context, conn) {
            out.push(Output::Send(conn, context.ended(why)));
            out.push(Output::Cut(conn));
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
        if self.subscribers.find(conn).is_some() {
            return Err(RefusedWhy::AlreadySubscribed);
        }
        let Start { at, next, missed } = self.start(context, now, resume);
        let index = self.subscribers.insert(conn, Subscriber::new(conn, window, at));
        self.log.join(at);
        out.push(Output::Send(conn, context.subscribed(next)));
        if let Some((from, reason)) = missed {
            context.stats.gaps += 1;
            out.push(Output::Send(conn, context.gap(from, at.seq - 1, reason)));
        }
        if at == self.log.end() {
            self.mark_idle(index);
        } else if let Some(subscriber) = self.subscribers.get_mut(index) {
            subscriber.is_notified = true;
            out.push(Output::Ready(conn));
        }
        Ok(())
    }

    /// Adds a subscriber that has everything to the idle ones.
    fn mark_idle(&mut self, index: u32) {
        if let Some(subscriber) = self.subscribers.get_mut(index)
            && subscriber.idle_index.is_none()
        {
            subscriber.idle_index = Some(self.idle.len() as u32);
            self.idle.push(index);
        }
    }

    /// Removes a subscriber and its queued messages. Returns whether there was one.
    pub(super) fn remove(&mut self, context: &mut TopicContext, conn: ConnId) -> bool {
        let Some(mut subscriber) = self.subscribers.remove(conn) else { return false };
        if let Some(at) = subscriber.idle_index {
            self.idle.swap_remove(at as usize);
            let moved = self.idle.get(at as usize).copied();
            if let Some(moved) = moved.and_then(|index| self.subscribers.get_mut(index)) {
                moved.idle_index = Some(at);
            }
        }
        if subscriber.full_since.is_some() {
            self.full_count -= 1;
        }
        context.stats.dropped.ended += subscriber.drop_all(&mut self.log);
        self.log.prune();
        true
    }

    pub(super) fn seen(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        (from, through): (u64, u64),
        out: &mut Vec<Output>,
    ) -> Result<(), RefusedWhy> {
        let index = self.subscribers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        let Some(subscriber) = self.subscribers.get_mut(index) else { return Ok(()) };
        match subscriber.in_flight.ack(from, through) {
            Some(acked) => context.stats.confirmed += acked,
            None => context.stats.ignored += 1,
        }
        if !subscriber.is_notified && subscriber.is_ready(&self.log) {
            subscriber.is_notified = true;
            out.push(Output::Ready(conn));
        }
        Ok(())
    }

    /// Forgets messages that were sent to a subscriber. Returns how many were not acked.
    pub(super) fn forget_sent(&mut self, conn: ConnId, (from, through): (u64, u64)) -> u64 {
        let index = self.subscribers.find(conn);
        let subscriber = index.and_then(|index| self.subscribers.get_mut(index));
        subscriber.and_then(|it| it.in_flight.ack(from, through)).unwrap_or(0)
    }

    /// Counts an ack that is not valid for a fanout topic.
    pub(super) fn count_ignored(
        &self,
        context: &mut TopicContext,
        conn: ConnId,
    ) -> Result<(), RefusedWhy> {
        self.subscribers.find(conn).ok_or(RefusedWhy::NotSubscribed)?;
        context.stats.ignored += 1;
        Ok(())
    }

    /// Moves the messages that a subscriber may get into a batch.
    pub(super) fn take(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        remaining: FetchRemaining,
        into: &mut Batch,
    ) {
        let Some(index) = self.subscribers.find(conn) else { return };
        let Some(subscriber) = self.subscribers.get_mut(index) else { return };
        // It needs no notification now: the caller asks `is_ready` next.
        subscriber.is_notified = true;
        Fetch::new(&mut self.log, context, remaining, into).run(subscriber);
        self.log.prune();
        self.unmark_full_if_room(context, index);
    }

    /// Returns the next messages for a subscriber, whatever its window. Gaps before them are sent.
    pub(super) fn peek(
        &mut self,
        context: &mut TopicContext,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) -> Option<NextBlock> {
        let subscriber = self.subscribers.get_mut(self.subscribers.find(conn)?)?;
        fetch::peek(&self.log, context, subscriber, out)
    }

    /// Takes up to `max` of the messages that [`peek`](Self::peek) has returned.
    pub(super) fn take_block(
        &mut self,
        context: &TopicContext,
        conn: ConnId,
        max: u64,
    ) -> Option<TakenBlock> {
        let index = self.subscribers.find(conn)?;
        let taken = fetch::take_block(&mut self.log, self.subscribers.get_mut(index)?, max);
        self.log.prune();
        self.unmark_full_if_room(context, index);
        taken
    }

    /// Returns whether a subscriber may get more at once. If not, it is notified later.
    pub(super) fn is_ready(&mut self, conn: ConnId) -> bool {
        let Some(index) = self.subscribers.find(conn) else { return false };
        let Some(subscriber) = self.subscribers.get_mut(index) else { return false };
        subscriber.is_notified = subscriber.is_ready(&self.log);
        let is_ready = subscriber.is_notified;
        let is_current = subscriber.is_current(self.log.end());
        if is_current {
            self.mark_idle(index);
        }
        is_ready
    }

    pub(super) fn is_full(&self) -> bool {
        self.full_count > 0
    }

    /// Marks the subscribers without room for the first parked message, which has `parked_len`
    /// bytes. With `None`, nothing is parked.
    pub(super) fn mark_full_subscribers(
        &mut self,
        context: &TopicContext,
        now: Instant,
        parked_len: Option<u64>,
    ) {
        let limits = context.limits();
        let end = self.log.end();
        self.parked_len = parked_len.unwrap_or(0);
        for subscriber in self.subscribers.iter_mut() {
            let queued = subscriber.queued(end);
            let is_full =
                parked_len.is_some_and(|parked_len| lacks_room(queued, limits, parked_len));
            match (subscriber.full_since, is_full) {
                (None, true) => {
                    subscriber.full_since = Some(now);
                    self.full_count += 1;
                    self.full_since.push_back((now, subscriber.conn));
                }
                (Some(_), false) => {
                    subscriber.full_since = None;
                    self.full_count -= 1;
                }
                _ => (),
            }
        }
        self.prune_full_since();
    }

    /// Unmarks a subscriber if it has room again.
    fn unmark_full_if_room(&mut self, context: &TopicContext, index: u32) {
        let limits = context.limits();
        let end = self.log.end();
        if let Some(subscriber) = self.subscribers.get_mut(index)
            && subscriber.full_since.is_some()
            && !lacks_room(subscriber.queued(end), limits, self.parked_len)
        {
            subscriber.full_since = None;
            self.full_count -= 1;
            self.prune_full_since();
        }
    }

    fn prune_full_since(&mut self) {
        while let Some((full_since, conn)) = self.full_since.front() {
            let index = self.subscribers.find(*conn);
            let subscriber = index.and_then(|index| self.subscribers.get(index));
            if subscriber.is_some_and(|subscriber| subscriber.full_since == Some(*full_since)) {
                break;
            }
            self.full_since.pop_front();
        }
    }

    pub(super) fn deadline(&self, config: &TopicConfig) -> Option<Instant> {
        let full = self.full_since.front().map(|(since, _)| *since + config.block_timeout);
        let retained = self.retained.as_ref().and_then(Retained::deadline);
        full.into_iter().chain(retained).min()
    }

    /// Disconnects subscribers that have blocked the topic for too long.
    pub(super) fn wake(&mut self, context: &mut TopicContext, now: Instant, out: &mut Vec<Output>) {
        self.retain(now);
        self.prune_full_since();
        while let Some((full_since, conn)) = self.full_since.front().copied()
            && full_since + context.config.block_timeout <= now
        {
            self.cut(context, conn, EndReason::Blocking, out);
            self.prune_full_since();
        }
    }

    /// Ends all subscriptions.
    pub(super) fn end(
        &mut self,
        context: &mut TopicContext,
        reason: EndReason,
        out: &mut Vec<Output>,
    ) {
        let last = self.log.end().seq;
        let gaps = |subscriber: &Subscriber| {
            (subscriber.conn, subscriber.missed(last).collect::<Vec<_>>())
        };
        let conns: Vec<_> = self.subscribers.iter().map(gaps).collect();
        for (conn, missed) in conns {
            self.remove(context, conn);
            for (from, to) in missed {
                out.push(Output::Send(conn, context.gap(from, to, GapReason::Dropped)));
            }
            out.push(Output::Send(conn, context.ended(reason)));
        }
    }

    /// Returns whether all subscribers have acked all messages.
    pub(super) fn is_drained(&self) -> bool {
        let end = self.log.end();
        let is_done =
            |subscriber: &Subscriber| subscriber.is_current(end) && subscriber.in_flight.is_empty();
        (self.log.is_empty() || self.retained.is_some()) && self.subscribers.iter().all(is_done)
    }

    pub(super) fn undelivered(&self, context: &TopicContext, into: &mut Vec<UndeliveredRange>) {
        self.subscribers
            .iter()
            .for_each(|subscriber| self.undelivered_of(subscriber, context, into));
    }

    /// Reports the undelivered messages of one subscriber.
    pub(super) fn undelivered_for(
        &self,
        context: &TopicContext,
        conn: ConnId,
        into: &mut Vec<UndeliveredRange>,
    ) {
        let index = self.subscribers.find(conn);
        if let Some(subscriber) = index.and_then(|index| self.subscribers.get(index)) {
            self.undelivered_of(subscriber, context, into);
        }
    }

    fn undelivered_of(
        &self,
        subscriber: &Subscriber,
        context: &TopicContext,
        into: &mut Vec<UndeliveredRange>,
    ) {
        let conn = Some(subscriber.conn);
        let end = self.log.end();
        for sent in subscriber.in_flight.sent() {
            let range = (sent.from, sent.to);
            context.report(conn, range, sent.messages, UndeliveredState::Unconfirmed, into);
        }
        let missed = subscriber.missed(end.seq).map(|range| (range, UndeliveredState::Dropped));
        let queued = subscriber.ranges(end).map(|range| (range, UndeliveredState::Queued));
        let mut ranges: Vec<_> = missed.chain(queued).collect();
        ranges.sort_unstable();
        for ((from, to), state) in ranges {
            context.report(conn, (from, to), to + 1 - from, state, into);
        }
    }

    pub(super) fn queued_for(&self, conn: ConnId) -> u64 {
        let subscriber = self.subscribers.find(conn).and_then(|index| self.subscribers.get(index));
        subscriber.map_or(0, |subscriber| subscriber.queued(self.log.end()).bytes)
    }

    pub(super) fn count(&self, stats: &mut TopicStats) {
        stats.subscribers = self.subscribers.len();
        if self.log.is_empty() {
            return;
        }
        let end = self.log.end();
        for subscriber in self.subscribers.iter() {
            let Position { seq: messages, bytes } = subscriber.queued(end);
            stats.queued.messages += messages;
            stats.queued.bytes += bytes;
            if stats.deepest.messages < messages {
                stats.deepest = Traffic { messages, bytes };
            }
        }
    }
}

fn lacks_room(queued: Position, limits: Capacity, parked_len: u64) -> bool {
    limits.messages <= queued.seq || limits.bytes < queued.bytes + parked_len
}
