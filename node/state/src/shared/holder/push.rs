//! Pushes the changes of a shared value over the tree of its holders.
//!
//! A long change is offered first, so that it crosses the network once for each holder, even if repair or
//! a takeover brings it too.

use std::{
    collections::{BTreeMap, VecDeque},
    pin::pin,
    sync::Arc,
};

use bytes::Bytes;
use rumormill_endpoint::Retry;
use rumormill_transport_api::NodeId;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};
use tracing::{Instrument, debug};

use super::{Failure, Holder, MAX_DEFERRAL};
use crate::{
    exchange::MAX_SHORT,
    ring::{Forwarded, Hop},
    schedule::MIN_INTERVAL,
    shared::{
        Merge,
        backlog::Pending,
        holders::{Holders, Peer},
        journal::{Change, ChangeId},
        wire::Message,
    },
};

/// A change that this node has to pass on to the holders before `bound`.
pub(super) struct Forward {
    bound: NodeId,
    change: Change,
    _pending: Pending,
}

/// How far the latest changes were passed on.
#[derive(Default)]
struct Seen {
    forwarded: BTreeMap<ChangeId, Forwarded>,
    /// The oldest first.
    ids: VecDeque<ChangeId>,
}

impl<T: Merge> Holder<T> {
    /// Pushes the changes of this node, and passes those of others on.
    pub(super) async fn spread(self: &Arc<Self>, mut forwards: mpsc::Receiver<Forward>) {
        let mut pushes = JoinSet::new();
        let mut seen = Seen::default();
        // It outlives a turn of the loop, so that the changes of others neither wait for it nor restart it.
        let mut unsent = pin!(self.wait_for_unsent(true));
        loop {
            let has_room = pushes.len() < MAX_PUSHES;
            let forward = tokio::select! {
                biased;
                Some(_) = pushes.join_next() => None,
                may_wait = &mut unsent, if has_room => {
                    unsent.set(self.wait_for_unsent(may_wait));
                    self.take_unsent()
                }
                forward = forwards.recv(), if has_room => forward,
            };
            let Some(forward) = forward.map(Arc::new) else { continue };
            let holders = Arc::new(self.holders());
            let hops = holders.hops(forward.bound);
            if !hops.is_empty() && seen.of(forward.change.id).admit(&holders.ring, forward.bound) {
                for hop in hops {
                    let push = self.clone().push(holders.clone(), hop, forward.clone());
                    pushes.spawn(push.in_current_span());
                }
            }
        }
    }

    /// Waits until a change of this node is to be pushed. Returns whether the next one may wait for its holders.
    async fn wait_for_unsent(&self, may_wait: bool) -> bool {
        self.has_unsent.notified().await;
        let is_synced = self.sync.lock().is_some();
        may_wait && (is_synced || self.wait_for_holders().await)
    }

    /// Waits for the states that say which members hold the value. A node is ready before it has them, and would
    /// push to none. Returns false if they take longer than repair does, so that no further change waits.
    async fn wait_for_holders(&self) -> bool {
        let is_in_time = timeout(MIN_INTERVAL, self.driver.has_states()).await.is_ok();
        if !is_in_time {
            debug!(
                value = self.key(),
                "states are missing; changes go to the holders that are known"
            );
        }
        is_in_time
    }

    /// Merges a change, and passes it on. A failure is reported only if the change is for no further
    /// holder, since the sender would serve those once more.
    pub(super) fn on_push(&self, bound: NodeId, change: Change) -> Result<Message, Failure> {
        let merged = self.merge_changes(std::slice::from_ref(&change));
        if merged.is_err() && self.holders().hops(bound).is_empty() {
            return Err(Failure::Refused);
        }
        self.forward(bound, change);
        Ok(Message::Done)
    }

    /// Queues a change of another holder to be passed on.
    fn forward(&self, bound: NodeId, change: Change) {
        let forward = Forward { bound, change, _pending: self.backlog.add() };
        if self.forwards.try_send(forward).is_err() {
            self.driver.with(|replica, _| replica.count_overflow());
        }
    }

    pub(super) fn on_offer(&self, from: NodeId, bound: NodeId, id: ChangeId) -> Message {
        let (kept, is_included) = {
            let journal = &self.value.lock().journal;
            (journal.get(id), journal.has(id))
        };
        if let Some(change) = kept {
            self.forward(bound, change);
            return Message::Done;
        }
        if is_included && self.holders().hops(bound).is_empty() {
            return Message::Done;
        }
        let is_pulled = self.is_pulling() && self.pulled.lock().has(id);
        if !is_pulled && self.offers(|offers| offers.accept(self.driver.now(), from, id)) {
            // The next round finds out if the change does not follow.
            self.has_changed.notify_one();
            Message::Wanted
        } else {
            Message::Busy
        }
    }

    /// Drops the offers whose senders have stopped waiting for the reply, as they do while this node is paused.
    /// Returns such a sender, from which repair can get the changes.
    pub(super) async fn drop_abandoned_offers(&self) -> Option<Peer> {
        if self.exchange.arriving().0 >= self.offers(|offers| offers.wanted()) {
            return None;
        }
        let before = self.driver.now().saturating_sub(MIN_INTERVAL / 2);
        let overdue = || self.offers(|offers| offers.senders_asked_before(before));
        let mut reachable = None;
        for from in overdue() {
            // However slow the link is, a transfer that is still to come begins before this reply arrives.
            if self.probe(from, &self.summary()).await.is_ok() {
                reachable = self.holders().get(from);
            }
        }
        let probed = Instant::now();
        while !overdue().is_empty() && probed.elapsed() < self.driver.timeout {
            // A transfer shows only at its end which change it has.
            let (open, oldest) = self.exchange.arriving();
            if open == 0 || oldest < probed.elapsed() {
                debug!(value = self.key(), "offered changes have not followed");
                // The other offers of that time were read together with them.
                self.offers(|offers| offers.abandon(before));
                return reachable;
            }
            sleep_until(Instant::now() + MIN_INTERVAL / 10).await;
        }
        None
    }

    /// Sends a change to one holder, which passes it on to those before `bound`.
    pub(super) async fn deliver(
        &self,
        to: NodeId,
        bound: NodeId,
        change: &Change,
    ) -> Result<(), Failure> {
        let id = change.id;
        if is_long(&change.bytes) {
            let deadline = Instant::now() + MAX_DEFERRAL;
            let timeout = self.driver.timeout;
            let retry = Retry { base: timeout / 64, cap: timeout, ..Retry::default() };
            for attempt in 1.. {
                match self.request(to, &Message::Offer { bound, id }).await? {
                    Message::Done => return Ok(()),
                    Message::Busy if Instant::now() < deadline => {
                        let pause =
                            self.driver.with(|replica, _| retry.wait(attempt, replica.rng()));
                        sleep_until(Instant::now() + pause).await;
                    }
                    _ => break,
                }
            }
        }
        self.request(to, &Message::Push { bound, change: change.clone() }).await.map(drop)
    }

    fn take_unsent(&self) -> Option<Forward> {
        let unsent = self.with_value(|value, now| {
            let pending = self.unsent.lock().take();
            Ok(value.take_unsent(now)?.zip(pending))
        });
        let (change, pending) = unsent.ok()??;
        Some(Forward { bound: self.driver.node, change, _pending: pending })
    }

    /// Sends a change to the first holder of a range that takes it.
    async fn push(self: Arc<Self>, holders: Arc<Holders>, hop: Hop, forward: Arc<Forward>) {
        let mut next = Some(hop);
        while let Some(hop) = next
            && self.deliver(hop.to, hop.bound, &forward.change).await.is_err()
        {
            next = holders.ring.takeover(hop);
        }
    }
}

impl Seen {
    fn of(&mut self, id: ChangeId) -> &mut Forwarded {
        if !self.forwarded.contains_key(&id) {
            self.ids.push_back(id);
            if self.ids.len() > MAX_SEEN
                && let Some(oldest) = self.ids.pop_front()
            {
                self.forwarded.remove(&oldest);
            }
        }
        self.forwarded.entry(id).or_default()
    }
}

/// Whether a change is offered before it is sent.
pub(super) fn is_long(change: &Bytes) -> bool {
    change.len() > MAX_SHORT
}

/// The changes of others that wait. Further ones are not passed on but counted, and repair brings them.
pub(super) const MAX_FORWARDS: usize = 256;
/// The pushes that are open, beyond which changes of this node are merged and those of others wait.
const MAX_PUSHES: usize = 64;
/// The changes of which a holder remembers that it has passed them on. An older one is passed on again.
const MAX_SEEN: usize = 4096;
