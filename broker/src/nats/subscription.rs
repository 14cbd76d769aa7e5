//! The subscriptions of a NATS client that have the same subject and queue group.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use rumormill_transport_api::sync::{Mutex, MutexGuard};

use super::outbox::Outbox;
use crate::{
    ConnId, Routing, TopicName,
    server::{DirectMessage, Pushed, Sink},
    topic::TakenBlock,
    wire::{SubscriptionName, encoded_len, fitting},
};

/// The sids of a conn that have the same subject and queue group. For the broker they are one member
/// of a subscription, or one consumer of a queue.
pub(super) struct Subscription {
    /// The subject, and the group after a space. A queue has no groups.
    pub(super) name: Box<str>,
    pub(super) subject: TopicName,
    pub(super) routing: Routing,
    /// Whether each message goes to one of the sids, not to all.
    is_shared: bool,
    /// The conn, if it does not want its own messages.
    excluded: Option<ConnId>,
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
    /// The index of the sid that gets the next shared messages.
    cursor: usize,
}

struct Sid {
    id: Arc<[u8]>,
    delivered: u64,
    max: u64,
}

impl Subscription {
    pub(super) fn new(
        name: &SubscriptionName<'_>,
        routing: Routing,
        excluded: Option<ConnId>,
        outbox: &Arc<Outbox<Ack>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            name: name.text.into(),
            subject: name.pattern.clone(),
            routing,
            is_shared: name.group.is_some() || routing == Routing::Queue,
            excluded,
            has_ended: AtomicBool::new(false),
            this: this.clone(),
            outbox: outbox.clone(),
            state: Mutex::default(),
        })
    }

    pub(super) fn add(&self, id: Arc<[u8]>) {
        self.state().sids.push(Sid { id, delivered: 0, max: u64::MAX });
    }

    /// Lets a sid expire when it has got `max` messages in all, which may be at once.
    pub(super) fn limit(&self, id: &[u8], max: u64) {
        let mut state = self.state();
        state.sids.iter_mut().filter(|sid| *sid.id == *id).for_each(|sid| sid.max = max);
        state.expire();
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
        (index, max): (usize, u64),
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

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Sink for Subscription {
    fn waiting(&self) -> usize {
        self.outbox.waiting()
    }

    fn wanted(&self, publisher: ConnId) -> u64 {
        if self.excluded == Some(publisher) || self.outbox.has_overflowed() {
            return 0;
        }
        let state = self.state();
        let wanted = state.sids.iter().map(|sid| sid.max - sid.delivered);
        if self.is_shared { wanted.fold(0, u64::saturating_add) } else { wanted.max().unwrap_or(0) }
    }

    fn push(&self, topic: &TopicName, mut block: TakenBlock) -> Pushed {
        let (mut state, mut pushed) = (self.state(), Pushed::default());
        if self.is_shared {
            while 0 < block.count && !state.sids.is_empty() {
                let count = state.sids.len();
                state.cursor = (state.cursor + 1) % count;
                let next = (state.cursor, (u64::from(block.count) / count as u64).max(1));
                pushed |= self.deliver(&mut state, next, topic, &mut block);
                state.expire();
            }
        } else {
            for index in 0..state.sids.len() {
                pushed |= self.deliver(&mut state, (index, u64::MAX), topic, &mut block.clone());
            }
            state.expire();
        }
        pushed
    }

    fn push_direct(&self, counted_in: &TopicName, message: &DirectMessage<'_>) -> Pushed {
        let (mut state, mut pushed) = (self.state(), Pushed::default());
        let mut range = 0..state.sids.len();
        if self.is_shared && 1 < range.end {
            state.cursor = (state.cursor + 1) % range.end;
            range = state.cursor..state.cursor + 1;
        }
        for sid in state.sids.get_mut(range).unwrap_or_default() {
            sid.delivered += 1;
            let ack = (sid.max <= sid.delivered).then(|| self.this.upgrade()).flatten();
            pushed |= self.outbox.push_direct(counted_in, &sid.id, message, ack);
        }
        state.expire();
        pushed
    }
}

impl State {
    fn expire(&mut self) {
        let expired = self.sids.extract_if(.., |sid| sid.max <= sid.delivered);
        self.expired.extend(expired.map(|sid| sid.id));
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
    let (bytes, annotation) = (block.bytes.split_to(len), block.annotation.take());
    let front = TakenBlock { first: block.first, count, bytes, annotation };
    (block.first, block.count) = (block.first + u64::from(count), block.count - count);
    front
}
