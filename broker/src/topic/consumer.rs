//! The consumers of a queue, and the ranges of messages that they have.

use std::{collections::VecDeque, iter, time::Duration};

use tokio::time::Instant;

use super::{
    ConnId, FetchRemaining, TopicContext,
    attempts::{Attempts, Cause, Failure, Taken},
    unacked::{SentRange, Unacked},
};
use crate::{
    TopicStats,
    wire::{AckKind, Block, ClientFrame, Pull, PullState},
};

/// Consecutive messages of one block.
#[derive(Clone, Debug)]
pub(super) struct MessageRange {
    pub(super) first: u64,
    pub(super) block: Block,
    pub(super) attempts: Attempts,
    /// The last consumer that had the messages and did not ack them.
    pub(super) last_consumer: Option<ConnId>,
}

/// How a consumer gets its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// It asks for them, and reports which ones its program has taken.
    Pull,
    /// The queue fills its window. Only the order of its acks shows what its program has taken.
    Push,
}

/// A consumer of a queue.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) conn: ConnId,
    /// Its index in the queue's consumers.
    pub(super) index: u32,
    pub(super) flow: Flow,
    pub(super) window: u64,
    /// How long it may hold prefetched messages without progress.
    pub(super) hold_timeout: Duration,
    unsent_bytes: u64,
    unsent: VecDeque<MessageRange>,
    pub(super) unacked: Unacked,
    /// The positions up to which messages were taken by its program, sent, assigned, and asked for.
    taken: u64,
    sent: u64,
    assigned: u64,
    limit: u64,
    /// The position of the message that its program has last waited for.
    awaited: Option<u64>,
    /// Whether its program has ever asked for a message and found none. With [`Flow::Push`], always.
    pub(super) has_asked: bool,
    /// Whether another consumer has.
    pub(super) is_sharing: bool,
    /// Whether it wants messages beyond its limit while it does not share the queue.
    wants_spare: bool,
    /// Whether its last Pull has returned its messages, as that of a client that closes does.
    has_returned: bool,
    /// When it has last shown what its program has taken.
    progress_at: Option<Instant>,
    /// What `sent` was at the last ack, with [`Flow::Push`].
    sent_at_ack: u64,
    /// The number of the message at which its program seems to hang.
    hangs_at: Option<u64>,
    /// When a parked job has timed out, if its program has shown no progress since.
    pub(super) held_since: Option<Instant>,
    /// Nacks that may be meant for a delivery that has timed out. The next Pull shows whether they are.
    pub(super) unclear_nacks: Vec<(u64, u32)>,
    /// Its failures since its last ack. Messages that fail together count once.
    pub(super) failures: u8,
    /// The queue's turn at its last failure, or when it has subscribed.
    pub(super) failed_in_turn: u64,
    /// The reviews of the queue in a row at which it neither had nor awaited a message.
    absent_reviews: u8,
    /// Its entry in the queue's deadlines.
    pub(super) scheduled: Option<Instant>,
    pub(super) is_notified: bool,
    /// The queue's turn in which it last got messages.
    pub(super) turn: u64,
    pub(super) rank: Option<Rank>,
}

/// The order in which free consumers get messages: those whose programs wait first, then those without
/// messages, then those with the most room, then those that have waited the longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    is_busy: bool,
    has_messages: bool,
    missing_room: u64,
    turn: u64,
    pub(super) index: u32,
}

impl MessageRange {
    pub(super) fn last(&self) -> u64 {
        self.first + u64::from(self.block.count()) - 1
    }

    /// Removes and returns the first `count` messages.
    pub(super) fn split_front(&mut self, count: u32) -> Self {
        let first = self.first;
        let block = self.block.split_front(count);
        self.first += u64::from(block.count());
        Self { first, block, ..*self }
    }

    pub(super) fn into_singles(mut self) -> impl Iterator<Item = Self> {
        (0..self.block.count()).map(move |_| self.split_front(1))
    }

    /// Counts that a program has taken the messages.
    pub(super) fn count_delivered(&self, stats: &mut TopicStats) {
        stats.delivered.add(self.block.count(), self.block.payload());
        if self.attempts.possible > 0 {
            stats.redelivered += u64::from(self.block.count());
        }
    }
}

impl Consumer {
    pub(super) fn new(
        conn: ConnId,
        window: u32,
        flow: Flow,
        hold_timeout: Duration,
        turn: u64,
    ) -> Self {
        Self {
            conn,
            index: 0,
            flow,
            window: window.into(),
            hold_timeout,
            unsent_bytes: 0,
            unsent: VecDeque::new(),
            unacked: Unacked::default(),
            taken: 0,
            sent: 0,
            assigned: 0,
            limit: if flow == Flow::Pull { 0 } else { u64::MAX },
            awaited: None,
            has_asked: flow == Flow::Push,
            is_sharing: false,
            wants_spare: false,
            has_returned: false,
            progress_at: None,
            sent_at_ack: 0,
            hangs_at: None,
            held_since: None,
            unclear_nacks: Vec::new(),
            failures: 0,
            failed_in_turn: turn,
            absent_reviews: 0,
            scheduled: None,
            is_notified: false,
            turn,
            rank: None,
        }
    }

    /// Returns the rank among the free consumers, or `None` if this one is not free. A consumer
    /// with many unsent bytes is not free, even if its window has room.
    pub(super) fn current_rank(&self) -> Option<Rank> {
        let has_messages = self.load() > 0;
        let has_room =
            !has_messages || (self.load() < self.window && self.unsent_bytes < MAX_UNSENT_BYTES);
        let wants_more = self.assigned < self.limit || (self.wants_spare && !self.is_sharing);
        let is_free = has_room && wants_more;
        let missing_room = u64::MAX - self.window.saturating_sub(self.load());
        let is_busy = if self.flow == Flow::Pull { !self.awaits_next() } else { has_messages };
        is_free.then_some(Rank {
            is_busy,
            has_messages,
            missing_room,
            turn: self.turn,
            index: self.index,
        })
    }

    pub(super) fn is_broken(&self) -> bool {
        self.failures >= MAX_FAILURES
    }

    /// Returns whether its program waits for the next message that is assigned.
    pub(super) fn awaits_next(&self) -> bool {
        self.awaited == Some(self.assigned)
    }

    /// Returns whether its program still hangs with a parked job, so that no other one should be risked.
    pub(super) fn is_held(&self, now: Instant) -> bool {
        !self.awaits_next() && self.held_since.is_some_and(|since| now < since + HELD_TIMEOUT)
    }

    /// Returns whether its program can be expected to take another message.
    pub(super) fn is_reading(&self) -> bool {
        self.has_asked && self.absent_reviews < MAX_ABSENT_REVIEWS
    }

    pub(super) fn on_review(&mut self) {
        let is_present = self.flow == Flow::Push || self.load() > 0 || self.awaits_next();
        self.absent_reviews = if is_present { 0 } else { self.absent_reviews.saturating_add(1) };
    }

    /// Returns how many messages of a range it may get, if its window has room.
    pub(super) fn wanted(&self, range: &MessageRange) -> u64 {
        // A broken consumer would fail all that it has prefetched, even if a better one comes.
        let is_at_risk = range.attempts.is_reserved && self.is_broken();
        if self.flow == Flow::Pull && (is_at_risk || !range.attempts.allows_prefetch()) {
            return (self.awaits_next() && self.assigned < self.limit).into();
        }
        if !range.attempts.allows_prefetch() {
            return (self.load() == 0).into();
        }
        // A crash says too little about spare messages to find its cause. But a program that polls only
        // once gets no others.
        let may_be_spare = !range.attempts.was_in_crash || !self.has_asked;
        if self.wants_spare && !self.is_sharing && may_be_spare {
            u64::MAX
        } else {
            self.limit.saturating_sub(self.assigned)
        }
    }

    pub(super) fn has_spare(&self) -> bool {
        self.assigned > self.limit
    }

    /// Returns how many of the range's first `max` messages a free consumer gets. If it has no
    /// messages, at least one.
    pub(super) fn fitting(&self, range: &MessageRange, max: u32) -> u32 {
        let block = &range.block;
        let max = self.wanted(range).min(max.into()) as u32;
        let room = self.window.saturating_sub(self.load());
        let headers = (block.cost() - block.bytes().len()) as u64;
        let fits = block.fitting_encoded(max.into(), room.saturating_sub(headers));
        if self.load() == 0 { fits.max(1) } else { fits }
    }

    /// Assigns messages to the consumer.
    pub(super) fn assign(&mut self, range: MessageRange) {
        self.assigned += u64::from(range.block.count());
        self.unsent_bytes += range.block.cost() as u64;
        self.unsent.push_back(range);
    }

    /// Returns the bytes of the blocks that the consumer has, unsent and unacked.
    pub(super) fn load(&self) -> u64 {
        self.unsent_bytes + self.unacked.bytes()
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn unsent(&self) -> impl Iterator<Item = &MessageRange> {
        self.unsent.iter()
    }

    /// Returns the next messages to send. The caller passes them to
    /// [`add_unacked`](Self::add_unacked).
    pub(super) fn next(&mut self, remaining: FetchRemaining) -> Option<MessageRange> {
        let messages = u32::try_from(remaining.messages).unwrap_or(u32::MAX);
        let front = self.unsent.front_mut()?;
        let len = front.block.cost();
        if !remaining.admits(len) {
            return None;
        }
        let range = if front.block.count() <= messages {
            self.unsent.pop_front()?
        } else {
            front.split_front(messages)
        };
        self.unsent_bytes -= range.block.cost() as u64;
        Some(range)
    }

    /// Adds sent messages to the unacked ones.
    pub(super) fn add_unacked(&mut self, messages: MessageRange, now: Instant) {
        let range = SentRange { messages, position: self.sent, sent_at: now, deadline: None };
        self.sent = range.end();
        debug_assert!(self.sent <= self.assigned, "only assigned messages are sent");
        self.unacked.insert(range);
    }

    /// Removes acked or nacked messages, and returns them. Calls `on_unknown` for each run of which
    /// the consumer does not have all messages.
    pub(super) fn settle(
        &mut self,
        verdict: AckKind,
        runs: &[(u64, u32)],
        now: Instant,
        context: &mut TopicContext,
        mut on_unknown: impl FnMut((u64, u32)),
    ) -> Vec<MessageRange> {
        let mut settled = Vec::new();
        for &(first, count) in runs {
            if self.unacked.remove_run(first, count, &mut settled) < count {
                on_unknown((first, count));
            }
        }
        if verdict == AckKind::GiveBack && self.flow == Flow::Pull {
            // A late nack may cross the redelivery on its way.
            let is_unclear = |range: &mut SentRange| {
                range.deadline.is_none() && range.messages.attempts.has_timed_out
            };
            for range in settled.extract_if(.., is_unclear) {
                self.unclear_nacks.push((range.messages.first, range.messages.block.count()));
                self.unacked.insert(range);
            }
            // Any further messages come again when they time out.
            self.unclear_nacks.truncate(ClientFrame::MAX_RUNS);
        }
        // The ack of a quick message comes before the Pull that reports it as taken.
        for range in settled.iter().filter(|range| range.deadline.is_none()) {
            range.messages.count_delivered(&mut context.stats);
        }
        if self.flow == Flow::Push {
            self.sent_at_ack = self.sent;
            // A late ack is for an earlier copy. The program has not come to the one that was sent again.
            let in_order = settled.iter().filter(|range| !range.messages.attempts.has_timed_out);
            let taken = in_order.map(SentRange::end).max().unwrap_or(0);
            self.on_progress(taken, now, context);
        }
        settled.into_iter().map(|range| range.messages).collect()
    }

    /// Removes a message whose earlier delivery was acked.
    pub(super) fn remove(&mut self, seq: u64) -> Option<MessageRange> {
        let mut sent = Vec::new();
        if self.unacked.remove_run(seq, 1, &mut sent) > 0 {
            return sent.pop().map(|range| range.messages);
        }
        let has_it = |range: &MessageRange| (range.first..=range.last()).contains(&seq);
        let at = self.unsent.iter().position(has_it)?;
        let mut after = self.unsent.remove(at)?;
        let before = after.split_front((seq - after.first) as u32);
        let message = after.split_front(1);
        for rest in [after, before].into_iter().filter(|rest| rest.block.count() > 0) {
            self.unsent.insert(at, rest);
        }
        self.unsent_bytes -= message.block.cost() as u64;
        self.assigned -= 1;
        Some(message)
    }

    /// Handles a Pull. Returns the messages that the consumer returns with it.
    pub(super) fn pull(
        &mut self,
        pull: &Pull<'_>,
        now: Instant,
        context: &mut TopicContext,
    ) -> Vec<MessageRange> {
        self.on_progress(pull.taken, now, context);
        self.awaited = (pull.state == PullState::Waiting).then_some(self.taken);
        self.has_asked |= pull.state == PullState::Waiting;
        self.has_returned = pull.state == PullState::Returning;
        self.wants_spare = pull.wants_spare && !self.has_returned;
        if !self.has_returned {
            self.limit = pull.limit;
            return Vec::new();
        }
        let prefetched = iter::from_fn(|| self.unacked.pop_prefetched());
        let mut returned: Vec<_> = prefetched.map(|range| range.messages).collect();
        self.sent = self.taken;
        self.limit = self.taken;
        returned.extend(self.take_unsent());
        returned
    }

    fn on_progress(&mut self, taken: u64, now: Instant, context: &mut TopicContext) {
        // A client may claim any number.
        self.taken = taken.clamp(self.taken, self.sent);
        self.unacked.mark_taken(self.taken, now + context.config.ack_timeout, &mut context.stats);
        self.progress_at = Some(now);
        self.hangs_at = None;
        self.held_since = None;
        self.absent_reviews = 0;
    }

    /// Removes and returns the messages that were not sent.
    pub(super) fn take_unsent(&mut self) -> Vec<MessageRange> {
        self.assigned = self.sent;
        self.unsent_bytes = 0;
        self.unsent.drain(..).collect()
    }

    /// Removes and returns all messages.
    pub(super) fn take_all(&mut self) -> Vec<MessageRange> {
        let mut all = self.take_unsent();
        all.extend(std::mem::take(&mut self.unacked).iter().cloned());
        all
    }

    /// Returns when the next message times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.unacked.ack_deadline().into_iter().chain(self.hold_deadline()).min()
    }

    fn hold_deadline(&self) -> Option<Instant> {
        let sent_at = self.unacked.first_prefetched()?.sent_at;
        Some(self.progress_at.map_or(sent_at, |at| at.max(sent_at)) + self.hold_timeout)
    }

    /// Removes and returns unacked messages, each with what is known of its delivery: those that have
    /// timed out, or all if the consumer is gone.
    pub(super) fn lose(&mut self, cause: Cause, now: Instant) -> Vec<(MessageRange, Failure)> {
        let cause = if cause == Cause::Crash && self.has_returned { Cause::Leave } else { cause };
        let is_lost = |deadline| cause != Cause::Timeout || deadline <= now;
        let mut lost = Vec::new();
        if self.hold_deadline().is_some_and(is_lost) {
            lost.extend(self.lose_next(cause));
        }
        while self.hold_deadline().is_some_and(is_lost)
            && let Some(range) = self.unacked.pop_prefetched()
        {
            // Otherwise each restart would count for the spare messages, or for the whole window of a
            // consumer that does not pull.
            let was_wanted = (self.sent_at_ack..self.limit).contains(&range.position);
            // A program may keep crashing among spare messages before it has reported any.
            let is_silent = self.flow == Flow::Pull && self.taken == 0;
            let may_loop = is_silent && range.messages.attempts.was_in_crash;
            let taken = if was_wanted || may_loop { Taken::Possibly } else { Taken::Unlikely };
            lost.push((range.messages, Failure { taken, cause }));
        }
        while self.unacked.ack_deadline().is_some_and(is_lost)
            && let Some(range) = self.unacked.pop_taken()
        {
            lost.push((range.messages, Failure { taken: Taken::Yes, cause }));
        }
        lost
    }

    /// Removes the first prefetched message. The program may have crashed or hung with it, before
    /// its client could say that it was taken.
    fn lose_next(&mut self, cause: Cause) -> Option<(MessageRange, Failure)> {
        let mut rest = self.unacked.pop_prefetched()?;
        let SentRange { messages, position, .. } = rest.split_front(1);
        self.unacked.insert(rest);
        let was_wanted = if self.flow == Flow::Pull {
            // The client is silent, so it gets nothing until it pulls again.
            self.limit = self.limit.min(self.assigned);
            self.wants_spare = false;
            self.awaited == Some(position)
        } else {
            // A program that has acked and left may not have wanted another message.
            let has_left = cause != Cause::Timeout && self.progress_at.is_some();
            // A program that hangs takes none of the messages that it is sent later.
            !has_left && *self.hangs_at.get_or_insert(messages.first) == messages.first
        };
        let taken = if was_wanted { Taken::Probably } else { Taken::Possibly };
        Some((messages, Failure { taken, cause }))
    }
}

/// A consumer with as many unsent bytes gets no more messages.
const MAX_UNSENT_BYTES: u64 = 64 << 10;
/// A worker may hang for good, and other parked jobs still need their tries.
const HELD_TIMEOUT: Duration = Duration::from_secs(3600);
/// After so many, which take a minute, no message waits for the consumer.
const MAX_ABSENT_REVIEWS: u8 = 12;
/// After so many failures in a row, a consumer is broken. By default, one bad message causes fewer.
const MAX_FAILURES: u8 = 8;
