//! The subscriptions of a NATS client that have the same subject and queue group.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};

use super::outbox::Outbox;
use crate::{
    ConnId, Routing, TopicName,
    memory::MemoryPermit,
    server::{DirectMessage, Named, Pushed, Sink, is_sparse},
    topic::TakenBlock,
    wire::{SubscriptionName, encoded_len, fitting},
};

/// The sids of a conn that have the same subject and queue group. For the broker they are one member
/// of a subscription, or one consumer of a queue.
pub(super) struct Subscription {
    /// The subject, and the group after a space. A queue has no groups.
    pub(super) name: Arc<str>,
    pub(super) routing: Routing,
    /// Whether each message goes to one of the sids, not to all.
    is_shared: bool,
    /// Whether the conn wants its own messages.
    echo: bool,
    has_ended: AtomicBool,
    this: Weak<Self>,
    outbox: Arc<Outbox<Ack>>,
    state: Mutex<State>,
}

/// The subscription that has work to do once messages are written: they are from a queue, or the
/// last ones for their sid.
pub(super) type Ack = Arc<Subscription>;

#[derive(Default)]
struct State {
    /// Those that want more messages.
    sids: Vec<Sid>,
    /// Those that have got their last one, and are still in the conn's table.
    expired: Vec<Arc<[u8]>>,
    /// The index of the sid that has got the last shared messages.
    cursor: usize,
}

struct Sid {
    id: Arc<[u8]>,
    delivered: u64,
    max: u64,
    _permit: MemoryPermit,
}

impl Subscription {
    pub(super) fn new(
        name: &SubscriptionName<'_>,
        routing: Routing,
        echo: bool,
        outbox: &Arc<Outbox<Ack>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            name: name.shared_text(),
            routing,
            is_shared: name.group.is_some() || routing == Routing::Queue,
            echo,
            has_ended: AtomicBool::new(false),
            this: this.clone(),
            outbox: outbox.clone(),
            state: Mutex::default(),
        })
    }

    pub(super) fn subject(&self) -> &str {
        self.name.split_once(' ').map_or(&self.name, |(subject, _)| subject)
    }

    pub(super) fn group(&self) -> Option<&str> {
        self.name.split_once(' ').map(|(_, group)| group)
    }

    pub(super) fn add(&self, id: Arc<[u8]>, permit: MemoryPermit) {
        let sids = &mut self.state().sids;
        // Most subscriptions have one sid, and a vector would begin with room for four.
        sids.reserve_exact(usize::from(sids.is_empty()));
        sids.push(Sid { id, delivered: 0, max: u64::MAX, _permit: permit });
    }

    /// Lets a sid expire when it has got `max` messages in all, which may be at once. `id` is the one
    /// that was added, not a copy. Returns how many sids were compared.
    pub(super) fn limit(&self, id: &Arc<[u8]>, max: u64) -> usize {
        let mut state = self.state();
        let Some(index) = state.sids.iter().position(|sid| Arc::ptr_eq(&sid.id, id)) else {
            return state.sids.len();
        };
        state.sids[index].max = max;
        state.expire(index);
        index
    }

    /// Calls `visit` with each sid, the messages that it has got, and its limit, until that returns `None`.
    pub(super) fn visit_sids(
        &self,
        mut visit: impl FnMut(&[u8], u64, Option<u64>) -> Option<()>,
    ) -> Option<()> {
        let limit = |sid: &Sid| Some(sid.max).filter(|max| *max != u64::MAX);
        self.state().sids.iter().try_for_each(|sid| visit(&sid.id, sid.delivered, limit(sid)))
    }

    pub(super) fn has_expired_sid(&self) -> bool {
        !self.state().expired.is_empty()
    }

    /// Removes and returns the sids that have expired, and whether others are left.
    pub(super) fn take_expired(&self) -> (Vec<Arc<[u8]>>, bool) {
        let mut state = self.state();
        (std::mem::take(&mut state.expired), !state.sids.is_empty())
    }

    /// Removes and returns all sids.
    pub(super) fn end(&self) -> Vec<Arc<[u8]>> {
        self.has_ended.store(true, Relaxed);
        let State { sids, expired, .. } = std::mem::take(&mut *self.state());
        sids.into_iter().map(|sid| sid.id).chain(expired).collect()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }

    /// Returns a sid that wants messages.
    pub(super) fn any_sid(&self) -> Option<Arc<[u8]>> {
        self.state().sids.first().map(|sid| sid.id.clone())
    }

    /// Gives the first `max` messages of a block to one sid, and removes them from the block.
    fn deliver(
        &self,
        state: &mut State,
        index: usize,
        max: u64,
        subject: &TopicName,
        block: &mut TakenBlock,
    ) -> Pushed {
        let Some(sid) = state.sids.get_mut(index) else { return Pushed::default() };
        let front = split_front(block, max.min(sid.max - sid.delivered));
        sid.delivered += u64::from(front.count);
        let needs_ack = self.routing == Routing::Queue || sid.max <= sid.delivered;
        let ack = needs_ack.then(|| self.this.upgrade()).flatten();
        self.outbox.push_messages(subject, &sid.id, front, ack)
    }

    /// Gives one sid as many of the messages as it wants.
    fn deliver_direct(
        &self,
        sid: &mut Sid,
        counted_in: &TopicName,
        messages: &[DirectMessage<'_>],
    ) -> Pushed {
        let count = (sid.max - sid.delivered).min(messages.len() as u64);
        sid.delivered += count;
        let ack = (sid.max <= sid.delivered).then(|| self.this.upgrade()).flatten();
        self.outbox.push_direct(counted_in, &sid.id, &messages[..count as usize], ack)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Named for Subscription {
    fn name(&self) -> &str {
        &self.name
    }
}

impl Sink for Subscription {
    fn waiting(&self) -> usize {
        self.outbox.waiting()
    }

    fn weight(&self) -> usize {
        self.state().sids.len()
    }

    fn wanted(&self, publisher: ConnId) -> u64 {
        if !self.echo && self.outbox.conn.id == publisher || self.outbox.has_overflowed() {
            return 0;
        }
        let mut wanted = 0_u64;
        for sid in &self.state().sids {
            if sid.max == u64::MAX {
                return u64::MAX;
            }
            let left = sid.max - sid.delivered;
            wanted = if self.is_shared { wanted.saturating_add(left) } else { wanted.max(left) };
        }
        wanted
    }

    fn push(&self, topic: &TopicName, mut block: TakenBlock) -> Pushed {
        let mut state = self.state();
        let mut pushed = Pushed::default();
        if self.is_shared {
            while block.count > 0
                && let Some(index) = state.next_in_turn()
            {
                let share = (u64::from(block.count) / state.sids.len() as u64).max(1);
                pushed |= self.deliver(&mut state, index, share, topic, &mut block);
                state.expire(index);
            }
        } else {
            for index in 0..state.sids.len() {
                pushed |= self.deliver(&mut state, index, u64::MAX, topic, &mut block.clone());
            }
            state.expire_all();
        }
        pushed
    }

    fn push_direct(&self, counted_in: &TopicName, messages: &[DirectMessage<'_>]) -> Pushed {
        let mut state = self.state();
        let mut pushed = Pushed::default();
        if self.is_shared {
            for message in messages.chunks(1) {
                let Some(index) = state.next_in_turn() else { break };
                pushed |= self.deliver_direct(&mut state.sids[index], counted_in, message);
                state.expire(index);
            }
        } else {
            for sid in &mut state.sids {
                pushed |= self.deliver_direct(sid, counted_in, messages);
            }
            state.expire_all();
        }
        pushed
    }
}

impl State {
    /// Returns the index of the sid that gets the next shared messages.
    fn next_in_turn(&mut self) -> Option<usize> {
        self.cursor = (self.cursor + 1).checked_rem(self.sids.len())?;
        Some(self.cursor)
    }

    /// Removes a sid if it has got its last message. The last sid takes its index.
    fn expire(&mut self, index: usize) {
        if self.sids.get(index).is_some_and(|sid| sid.max <= sid.delivered) {
            self.expired.push(self.sids.swap_remove(index).id);
            if is_sparse(self.sids.len(), self.sids.capacity()) {
                self.sids.shrink_to(2 * self.sids.len());
            }
        }
    }

    fn expire_all(&mut self) {
        (0..self.sids.len()).rev().for_each(|index| self.expire(index));
    }
}

/// Removes and returns up to `max` messages.
fn split_front(block: &mut TakenBlock, max: u64) -> TakenBlock {
    let (count, len) = if u64::from(block.count) <= max {
        (block.count, block.bytes.len())
    } else {
        let (count, payload) = fitting(&block.bytes, max, u64::MAX);
        (count, payload + count as usize * encoded_len(0))
    };
    let bytes = block.bytes.split_to(len);
    let annotation = block.annotation.take();
    let front = TakenBlock { first: block.first, count, bytes, annotation };
    block.first += u64::from(count);
    block.count -= count;
    front
}
