//! What has arrived for a subscription, and what its user has acked.

mod matched;
mod pulls;

use std::{
    collections::{BTreeSet, VecDeque},
    future::poll_fn,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::{
    config::AckPolicy,
    delivery::Gap,
    error::Ended,
    prefetch::{Prefetch, ReadMode},
};
use crate::{
    Routing, TopicName,
    wire::{
        AckKind, Block, ClientFrame, GapReason, InProgress, Resume, StartAt, Subscribe, Subscribed,
        SubscriptionName,
    },
};

/// What has arrived for a subscription, in order. Its size is bounded by the window, which the
/// broker knows. If the broker sends much more, the conn is closed.
#[derive(Debug)]
pub(super) struct Inbox {
    /// What frames name: the topic or the pattern, and the group.
    pub(super) name: Box<str>,
    pub(super) topic: TopicName,
    /// Whether one subscription covers several topics, or is shared with other clients.
    is_matched: bool,
    /// Where the subscription starts. With `None`, with new messages.
    start: Option<StartAt>,
    window: u32,
    pub(super) ack_policy: Option<AckPolicy>,
    state: Mutex<State>,
    /// Wakes the task that waits until something has arrived or the state has changed. There is at
    /// most one, since the subscription has one owner.
    waiter: Mutex<Option<Waker>>,
}

/// Something that has arrived.
#[derive(Debug)]
pub(super) enum Entry {
    /// With the routing at that time: a restarted broker may have another one.
    Block(ReceivedBlock, Routing),
    /// With the topic if the subscription has a pattern. `None` stands for all of its topics.
    Gap(Gap, Option<TopicName>),
}

/// Messages that have arrived.
#[derive(Debug)]
pub(super) struct ReceivedBlock {
    /// The number of the first message.
    pub(super) first: u64,
    pub(super) redelivered: u8,
    pub(super) block: Block,
    /// The conn that they came over. Acks are only valid there.
    pub(super) conn: u64,
    /// The topic, if the subscription has a pattern.
    pub(super) topic: Option<TopicName>,
    /// The bytes that count for the window of such a subscription.
    pub(super) len: usize,
}

/// Messages of a queue that the user has.
#[derive(Debug)]
pub(super) struct Unacked {
    /// The number of the first message.
    pub(super) seq: u64,
    pub(super) count: u32,
    pub(super) conn: u64,
    /// Their length in a block.
    pub(super) bytes: usize,
}

impl Unacked {
    pub(super) fn contains(&self, conn: u64, seq: u64) -> bool {
        self.conn == conn && (self.seq..self.seq + u64::from(self.count)).contains(&seq)
    }
}

/// The broker has sent more than the window.
#[derive(Debug)]
pub(super) struct Overrun;

#[derive(Debug, Default)]
struct State {
    entries: VecDeque<Entry>,
    phase: Phase,
    conn: u64,
    epoch: Option<u64>,
    routing: Routing,
    /// The number of the next message. Only for fanout topics.
    expected: u64,
    /// Bytes of unacked fanout blocks, over all conns.
    unacked_bytes: usize,
    /// Bytes of a queue's blocks in `entries`. Messages that the user has and does not ack are not
    /// counted: the broker redelivers them after a time.
    queued_bytes: usize,
    /// The window that the broker was told for this conn.
    conn_window: u32,
    /// Bytes that were acked by the user, and not reported to the broker yet.
    unreported_bytes: usize,
    seen: Option<u64>,
    /// The bytes that were acked on this conn in all, if the subscription has a pattern.
    acked_bytes: u64,
    /// The topic of the last frame of such a subscription, and the number of gaps in `entries`.
    last_topic: Option<TopicName>,
    gaps: usize,
    acked: SeqRanges,
    nacked: BTreeSet<u64>,
    in_progress: SeqRanges,
    /// Whether the inbox is in the outbox's list.
    is_listed: bool,
    /// Whether the write loop was told to send its acks at once.
    is_urgent: bool,
    /// When the Subscribe for this conn was made.
    requested_at: Option<Instant>,
    /// Only for a queue, and only if the broker lets its consumers pull.
    prefetch: Option<Prefetch>,
    read_mode: ReadMode,
    /// Changes when prefetched messages go back to their queue.
    generation: u64,
    /// Whether the subscription or its client is being closed.
    is_leaving: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    /// The broker has not replied yet.
    #[default]
    Requested,
    Open,
    Ended(Ended),
}

/// The result of [`Inbox::take`].
#[derive(Debug)]
pub(super) enum TakeResult {
    Some,
    Nothing,
    Ended(Ended),
}

/// Whether the write loop has to be told of new acks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AckNotice {
    /// It knows already, or there is nothing to send.
    Already,
    /// The inbox has to be added to the outbox's list.
    New,
    /// The inbox is in the list, and its acks are urgent now.
    Urgent,
    /// Both.
    NewAndUrgent,
}

impl Inbox {
    /// Creates the inbox of a subscription, to a group if there is one.
    pub(super) fn new(
        topic: TopicName,
        group: Option<&TopicName>,
        start: Option<StartAt>,
        window: u32,
        ack_policy: Option<AckPolicy>,
    ) -> Self {
        let group = group.map(|group| format!(" {group}")).unwrap_or_default();
        let name: Box<str> = format!("{topic}{group}").into();
        Self {
            is_matched: SubscriptionName::is_like(&name),
            name,
            topic,
            start,
            window: window.max(1),
            ack_policy,
            state: Mutex::default(),
            waiter: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn lock_waiter(&self) -> MutexGuard<'_, Option<Waker>> {
        self.waiter.lock()
    }

    /// Has the next change wake the task. The caller looks at the inbox again after this, since it
    /// may have changed before.
    pub(super) fn wake_on_change(&self, context: &Context<'_>) {
        let former = self.lock_waiter().replace(context.waker().clone());
        // Without the lock: dropping a waker may run code of the task that it belongs to.
        drop(former);
    }

    /// Waits until `find` returns something, and calls it again after each change. Cancel-safe.
    pub(super) async fn wait_for<T>(&self, mut find: impl FnMut(&Self) -> Option<T>) -> T {
        poll_fn(|context| {
            let found = find(self).or_else(|| {
                self.wake_on_change(context);
                find(self)
            });
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Wakes the task that waits for a change.
    pub(super) fn notify(&self) {
        let waiter = self.lock_waiter().take();
        waiter.into_iter().for_each(Waker::wake);
    }

    /// Returns the Subscribe for a conn, or `None` if the subscription has ended. It resumes an
    /// earlier conn's subscription.
    pub(super) fn subscribe_frame(&self, conn: u64) -> Option<Bytes> {
        let mut state = self.lock();
        if matches!(state.phase, Phase::Ended(_)) {
            return None;
        }
        state.reset(conn);
        state.requested_at = Some(Instant::now());
        let after = state.expected.wrapping_sub(1);
        // A queue still has all unacked messages, so there is nothing to resume.
        let is_resumed = state.routing == Routing::Fanout && !self.is_matched;
        let epoch = state.epoch.filter(|_| is_resumed);
        let resume = epoch.map(|epoch| Resume { epoch, after });
        let resume =
            resume.or_else(|| self.start.filter(|_| state.epoch.is_none()).map(Into::into));
        // The broker does not know of unacked messages of earlier conns.
        let unacked_bytes = u32::try_from(state.unacked_bytes).unwrap_or(u32::MAX);
        // The window is valid as long as the conn, even after the user has caught up. So it must
        // not be too small.
        let window =
            self.window.saturating_sub(unacked_bytes).max(self.window / MAX_WINDOW_DIVISOR).max(1);
        state.conn_window = window;
        let topic = &*self.name;
        Some(ClientFrame::Subscribe(Subscribe { topic, window, resume }).encode())
    }

    /// Returns whether the broker has never accepted the subscription.
    pub(super) fn is_new(&self) -> bool {
        self.lock().epoch.is_none()
    }

    /// Returns whether it was requested over this conn and has not ended.
    pub(super) fn is_requested_on(&self, conn: u64) -> bool {
        let state = self.lock();
        state.conn == conn && !matches!(state.phase, Phase::Ended(_))
    }

    /// Handles the loss of the conn.
    pub(super) fn lost(&self) {
        self.lock().reset(0);
    }

    /// Handles a Subscribed.
    pub(super) fn subscribed(&self, subscribed: &Subscribed<'_>) {
        let mut state = self.lock();
        if !matches!(state.phase, Phase::Requested) {
            return;
        }
        let is_again = state.epoch == Some(subscribed.epoch);
        if self.is_matched {
            if state.epoch.is_some() {
                state.matched_gap(matched::UNKNOWN_GAP, None);
            }
        } else if state.epoch.is_some() && !is_again && subscribed.routing == Routing::Fanout {
            let to = subscribed.next.saturating_sub(1);
            state.gap(Gap { from: to.min(1), to, reason: GapReason::Restarted });
        }
        if !is_again {
            state.expected = subscribed.next;
        }
        state.phase = Phase::Open;
        state.epoch = Some(subscribed.epoch);
        state.routing = subscribed.routing;
        drop(state);
        self.notify();
    }

    /// Handles a Deliver. The caller notifies the user after the whole batch.
    pub(super) fn deliver(&self, mut received: ReceivedBlock) -> Result<AckNotice, Overrun> {
        let mut state = self.lock();
        if !matches!(state.phase, Phase::Open) {
            return Ok(AckNotice::Already);
        }
        let Some(end) = received.first.checked_add(received.block.count().into()) else {
            return Err(Overrun);
        };
        received.conn = state.conn;
        let max_bytes = 2 * self.window as usize + MAX_EXCESS_BYTES;
        let routing = state.routing;
        match routing {
            // This comes before `skip_known`, so that a refused block shows as a gap later.
            Routing::Fanout if max_bytes < state.unacked_bytes => return Err(Overrun),
            Routing::Fanout if state.skip_known(&mut received, end) == 0 => {
                return Ok(AckNotice::Already);
            }
            Routing::Fanout => state.unacked_bytes += received.block.cost(),
            Routing::Queue => {
                // The oldest blocks have been here for longer than the broker waits for acks.
                // Others get them.
                state.drop_stale(max_bytes);
                if let Some(prefetch) = &mut state.prefetch
                    && !prefetch.on_received(received.block.count(), Instant::now())
                {
                    return Ok(state.finish(0));
                }
                state.queued_bytes += received.block.cost();
            }
        }
        state.entries.push_back(Entry::Block(received, routing));
        // The write loop watches how long prefetched messages stay.
        Ok(if state.prefetch.is_some() { state.finish(0) } else { AckNotice::Already })
    }

    /// Handles a Gap. It starts at the expected number, whatever the broker says.
    pub(super) fn gap(&self, gap: Gap) {
        let mut state = self.lock();
        if gap == matched::UNKNOWN_GAP && matches!(state.phase, Phase::Open) {
            // The broker has lost its uplink.
            return state.gap(gap);
        }
        // `subscribed` has already shown a restart.
        if !matches!(state.phase, Phase::Open) || gap.reason == GapReason::Restarted {
            return;
        }
        if state.routing == Routing::Fanout && state.expected <= gap.to {
            let from = std::mem::replace(&mut state.expected, gap.to.saturating_add(1));
            state.gap(Gap { from, ..gap });
        }
    }

    /// Ends the subscription after what has arrived. The first reason counts.
    pub(super) fn end(&self, ended: Ended) {
        let mut state = self.lock();
        if !matches!(state.phase, Phase::Ended(_)) {
            state.phase = Phase::Ended(ended);
        }
        drop(state);
        self.notify();
    }

    /// Returns whether the subscription is open or has ended. `None` if the broker has not replied.
    pub(super) fn status(&self) -> Option<Result<Routing, Ended>> {
        let state = self.lock();
        match state.phase {
            Phase::Requested => None,
            Phase::Open => Some(Ok(state.routing)),
            Phase::Ended(ended) => Some(Err(ended)),
        }
    }

    /// Returns the routing that the broker has reported last.
    pub(super) fn routing(&self) -> Routing {
        self.lock().routing
    }

    /// Swaps what has arrived with `into`, which is empty, and notes its generation.
    pub(super) fn take(&self, into: &mut VecDeque<Entry>, generation: &mut u64) -> TakeResult {
        let mut state = self.lock();
        *generation = state.generation;
        std::mem::swap(&mut state.entries, into);
        state.queued_bytes = 0;
        state.gaps = 0;
        match state.phase {
            _ if !into.is_empty() => TakeResult::Some,
            Phase::Ended(ended) => TakeResult::Ended(ended),
            _ => TakeResult::Nothing,
        }
    }

    /// Returns whether a block of this conn is still valid. After a reconnect, a queue redelivers
    /// its messages.
    pub(super) fn is_current(&self, conn: u64, routing: Routing) -> bool {
        routing == Routing::Fanout || self.lock().conn == conn
    }

    /// Acks a block of `bytes`, and with it all messages of a fanout topic up to `through`.
    pub(super) fn ack_through(&self, conn: u64, through: u64, bytes: usize) -> AckNotice {
        let mut state = self.lock();
        state.unacked_bytes = state.unacked_bytes.saturating_sub(bytes);
        if state.conn != conn {
            return AckNotice::Already;
        }
        state.acked_bytes += bytes as u64;
        let through = if self.is_matched { state.acked_bytes } else { through };
        state.seen = state.seen.max(Some(through));
        state.finish(bytes)
    }

    /// Acks or nacks messages. Without effect if they did not come from a queue.
    pub(super) fn settle(&self, kind: AckKind, messages: Unacked) -> AckNotice {
        let mut state = self.lock();
        state.settle(kind, messages).map_or(AckNotice::Already, |bytes| state.finish(bytes))
    }

    /// Returns whether there are acks of a queue that were not sent.
    pub(super) fn has_unsent_acks(&self) -> bool {
        let state = self.lock();
        !state.acked.is_empty() || !state.nacked.is_empty()
    }

    /// Writes the acks and the Pull as frames. Returns whether this has to be called again soon,
    /// since there are prefetched messages that may become overdue.
    pub(super) fn write_acks(&self, now: Instant, mut into: impl FnMut(Bytes)) -> bool {
        let mut state = self.lock();
        if state.open_prefetch().is_some_and(|prefetch| prefetch.is_overdue(now)) {
            state.return_prefetched();
        }
        state.is_listed = state.open_prefetch().is_some_and(|prefetch| prefetch.is_holding());
        state.is_urgent = false;
        state.unreported_bytes = 0;
        let topic = &*self.name;
        if let Some(through) = state.seen.take() {
            into(ClientFrame::Seen { topic, through }.encode());
        }
        let mut nacked = SeqRanges::default();
        for seq in std::mem::take(&mut state.nacked) {
            nacked.push(seq, 1);
        }
        let has_nacks = !nacked.is_empty();
        for (verdict, ranges) in
            [(AckKind::Done, std::mem::take(&mut state.acked)), (AckKind::GiveBack, nacked)]
        {
            for runs in ranges.chunks() {
                into(ClientFrame::Settle { topic, verdict, runs }.encode());
            }
        }
        if let Some(pull) =
            state.open_prefetch().and_then(|prefetch| prefetch.next_pull(topic, has_nacks, now))
        {
            into(pull.encode());
        }
        // After the Pull, since only messages that were taken have an ack timeout.
        for runs in std::mem::take(&mut state.in_progress).chunks() {
            into(InProgress { topic, runs }.encode());
        }
        state.is_listed
    }
}

impl Entry {
    fn is_of_queue(&self) -> bool {
        matches!(self, Self::Block(_, Routing::Queue))
    }
}

impl State {
    /// Resets everything that is only valid for one conn.
    fn reset(&mut self, conn: u64) {
        if !matches!(self.phase, Phase::Ended(_)) {
            self.phase = Phase::Requested;
        }
        self.conn = conn;
        self.queued_bytes = 0;
        self.unreported_bytes = 0;
        self.seen = None;
        self.is_listed = false;
        self.is_urgent = false;
        if self.prefetch.take().is_some() {
            self.drop_prefetched();
        }
        self.acked = SeqRanges::default();
        self.nacked.clear();
        self.in_progress = SeqRanges::default();
        self.acked_bytes = 0;
        if self.routing == Routing::Queue {
            self.entries.retain(|entry| !entry.is_of_queue());
        }
    }

    /// Removes messages that are known already, and shows missing ones as a gap. Returns how many
    /// messages are left.
    fn skip_known(&mut self, received: &mut ReceivedBlock, end: u64) -> u32 {
        if let Some(known) = self.expected.checked_sub(received.first) {
            let known = u32::try_from(known).unwrap_or(u32::MAX);
            drop((known > 0).then(|| received.block.split_front(known)));
            received.first = self.expected;
        } else {
            let from = self.expected;
            let to = received.first - 1;
            self.gap(Gap { from, to, reason: GapReason::Dropped });
        }
        self.expected = self.expected.max(end);
        received.block.count()
    }

    /// Appends a gap. Adjacent gaps are merged, with the reason of the first one. They do not count
    /// for the window, so their number would be unbounded otherwise.
    fn gap(&mut self, gap: Gap) {
        match self.entries.back_mut() {
            // How many old messages are missing is not known, so the earlier gap adds nothing.
            Some(Entry::Gap(last, _)) if gap.reason == GapReason::Restarted => *last = gap,
            Some(Entry::Gap(last, _)) => {
                // If no message was published since a restart, `from` is 0.
                last.from = if last.from == 0 { gap.from } else { last.from };
                last.to = gap.to;
            }
            _ => self.entries.push_back(Entry::Gap(gap, None)),
        }
    }

    /// Drops the oldest blocks of a queue. Blocks from a time when the topic was fanout stay.
    fn drop_stale(&mut self, max_bytes: usize) {
        if self.queued_bytes > max_bytes {
            // A consumer that pulls cannot skip messages, since it reports them by their count.
            self.return_prefetched();
        }
        while max_bytes < self.queued_bytes {
            let at = self.entries.iter().position(Entry::is_of_queue);
            let stale = at.and_then(|at| self.entries.remove(at));
            let Some(Entry::Block(stale, _)) = stale else { return };
            self.queued_bytes = self.queued_bytes.saturating_sub(stale.block.cost());
        }
    }

    /// Notes an ack or a nack. Returns the bytes of its messages, unless it has no effect.
    #[inline]
    fn settle(&mut self, kind: AckKind, messages: Unacked) -> Option<usize> {
        let Unacked { seq, count, conn, bytes } = messages;
        // The routing cannot change during a conn.
        if self.conn != conn || self.routing != Routing::Queue {
            return None;
        }
        debug_assert!(kind == AckKind::Done || count == 1, "messages are nacked singly");
        let is_noted = match kind {
            AckKind::Done => self.acked.push(seq, count),
            AckKind::GiveBack => self.nacked.len() < MAX_RANGES && self.nacked.insert(seq),
        };
        is_noted.then_some(bytes)
    }

    #[inline]
    fn finish(&mut self, bytes: usize) -> AckNotice {
        let share = self.conn_window as usize / 4;
        self.unreported_bytes = self.unreported_bytes.saturating_add(bytes);
        let is_urgent = !self.is_urgent
            && (share < self.unreported_bytes
                || self.prefetch.as_ref().is_some_and(Prefetch::is_urgent));
        self.is_urgent |= is_urgent;
        match (std::mem::replace(&mut self.is_listed, true), is_urgent) {
            (true, false) => AckNotice::Already,
            (true, true) => AckNotice::Urgent,
            (false, false) => AckNotice::New,
            (false, true) => AckNotice::NewAndUrgent,
        }
    }
}

/// Sequence numbers in the order in which they were added, as first and count of each range.
#[derive(Debug, Default)]
struct SeqRanges(Vec<(u64, u32)>);

impl SeqRanges {
    /// Adds `added` numbers from `seq` on. Returns false if there is no room, which only happens if
    /// messages are acked more than once.
    fn push(&mut self, seq: u64, added: u32) -> bool {
        if let Some((first, count)) = self.0.last_mut()
            && first.checked_add((*count).into()) == Some(seq)
            && let Some(sum) = count.checked_add(added)
        {
            *count = sum;
            return true;
        }
        let has_room = self.0.len() < MAX_RANGES;
        if has_room {
            self.0.push((seq, added));
        }
        has_room
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the ranges in parts that fit into one frame.
    fn chunks(&self) -> impl Iterator<Item = Vec<(u64, u32)>> {
        self.0.chunks(ClientFrame::MAX_RUNS).map(<[_]>::to_vec)
    }
}

/// The bytes that the inbox may hold beyond twice the window, for blocks that are longer than it.
const MAX_EXCESS_BYTES: usize = 1 << 20;

/// The window of a new conn is at least the whole one divided by this, however much is unacked.
const MAX_WINDOW_DIVISOR: u32 = 16;
/// The maximum number of ranges.
const MAX_RANGES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_ranges_are_joined() {
        let mut ranges = SeqRanges::default();
        assert!(ranges.is_empty());
        assert!([5, 6, 7, 9, 8, 9, u64::MAX, 0].into_iter().all(|seq| ranges.push(seq, 1)));
        assert!(ranges.push(1, 9) && ranges.push(10, u32::MAX));
        let all: Vec<_> = ranges.chunks().flatten().collect();
        assert_eq!(all, [(5, 3), (9, 1), (8, 2), (u64::MAX, 1), (0, 10), (10, u32::MAX)]);
    }
}
