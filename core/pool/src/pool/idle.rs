//! The idle conns of a pool and their targets. Pure: it opens, closes and awaits nothing.
//!
//! Connections beyond the limit stay for a moment. With a hard limit, users that go round their
//! peers would close the very connection that they need next.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use rumormill_transport_api::{Addr, Expect, NodeId, Target};
use tokio::time::Instant;

use super::stats::{Ended, PoolCounters};

/// The idle conns of a pool, and the targets that have conns or waiting checkouts.
///
/// Removed conns are returned, so that the caller can close them without the lock.
pub(super) struct IdleConns<T> {
    by_addr: HashMap<Addr, Vec<TargetId>>,
    by_id: BTreeMap<TargetId, TargetState>,
    /// Ordered by the time at which they became idle.
    idle: BTreeMap<IdleId, IdleEntry<T>>,
    next: u64,
    is_closed: bool,
    pub(super) counters: PoolCounters,
}

/// An idle conn, with its origin.
pub(super) struct IdleEntry<T> {
    pub(super) origin: Origin,
    pub(super) since: Instant,
    pub(super) conn: T,
}

/// Where a conn comes from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) target_id: TargetId,
    /// The generation of its target when it was dialled.
    pub(super) generation: u64,
    /// The node as which the transport has authenticated the peer.
    pub(super) node: Option<NodeId>,
}

/// How many idle conns are kept.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleLimits {
    pub(super) max: usize,
    /// Conns that became idle within this time do not count.
    pub(super) warm: Duration,
}

/// A shared reference to a target that is in use.
#[derive(Clone)]
pub(super) struct TargetRef {
    pub(super) id: TargetId,
    pub(super) target: Arc<Target>,
}

pub(super) type TargetId = u64;
/// A number that grows with the time at which a conn became idle.
pub(super) type IdleId = u64;

/// The state of a target.
struct TargetState {
    target: Arc<Target>,
    idle: BTreeSet<IdleId>,
    /// The authenticated peers of the conns in use.
    nodes: Vec<NodeId>,
    generation: u64,
    users: usize,
}

impl<T> IdleConns<T> {
    pub(super) fn new() -> Self {
        Self {
            by_addr: HashMap::new(),
            by_id: BTreeMap::new(),
            idle: BTreeMap::new(),
            next: 0,
            is_closed: false,
            counters: PoolCounters::default(),
        }
    }

    /// Returns the target, and keeps it until [`release_target`](Self::release_target). Returns
    /// `None` if the pool is closed.
    pub(super) fn acquire_target(&mut self, target: &Target) -> Option<TargetRef> {
        if self.is_closed {
            return None;
        }
        let id = self.find(target).unwrap_or_else(|| self.add(target));
        let state = self.by_id.get_mut(&id)?;
        state.users += 1;
        Some(TargetRef { id, target: state.target.clone() })
    }

    pub(super) fn release_target(&mut self, id: TargetId) {
        if let Some(target) = self.by_id.get_mut(&id) {
            target.users -= 1;
        }
        self.prune(id);
    }

    /// Removes the idle conn of a target that was used last. It counts as in use from now on.
    pub(super) fn take(&mut self, id: TargetId) -> Option<IdleEntry<T>> {
        let target = self.by_id.get_mut(&id)?;
        let idle = self.idle.remove(&target.idle.pop_last()?)?;
        target.nodes.extend(idle.origin.node);
        self.counters.taken();
        Some(idle)
    }

    /// Returns the origin of a conn that is dialled now.
    pub(super) fn origin(&self, id: TargetId) -> Origin {
        let generation = self.by_id.get(&id).map_or(0, |target| target.generation);
        Origin { target_id: id, generation, node: None }
    }

    /// Counts a dialled conn as in use. Returns false if the pool is closed.
    pub(super) fn opened(&mut self, origin: &Origin) -> bool {
        if self.is_closed {
            return false;
        }
        self.counters.created();
        if let Some(target) = self.by_id.get_mut(&origin.target_id) {
            target.nodes.extend(origin.node);
        }
        true
    }

    /// Counts a conn that was in use as closed.
    pub(super) fn ended(&mut self, origin: &Origin, why: Ended) {
        self.remove_active(origin);
        self.counters.active_ended(why);
    }

    /// Keeps a conn that was in use, if it may be reused. Returns the conn that has to be closed
    /// instead, which may be this or another one.
    pub(super) fn keep(&mut self, idle: IdleEntry<T>, limits: IdleLimits) -> Option<IdleEntry<T>> {
        self.remove_active(&idle.origin);
        if let Some(why) = self.unwanted(&idle.origin) {
            self.counters.active_ended(why);
            return Some(idle);
        }
        self.counters.kept();
        self.next += 1;
        let now = idle.since;
        self.insert(self.next, idle);
        self.pop_surplus(limits, now)
    }

    /// Removes the conn that was unused longest, if there are too many.
    pub(super) fn pop_surplus(&mut self, limits: IdleLimits, now: Instant) -> Option<IdleEntry<T>> {
        let is_cold = |since| limits.warm <= now.saturating_duration_since(since);
        if limits.max < self.idle.len() && self.oldest().is_some_and(is_cold) {
            self.pop_oldest(Ended::Displaced)
        } else {
            None
        }
    }

    /// Returns the number of idle conns.
    pub(super) fn len(&self) -> usize {
        self.idle.len()
    }

    /// Returns since when the conn is idle that was unused longest.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.idle.first_key_value().map(|(_, idle)| idle.since)
    }

    /// Removes the conn that was unused longest.
    pub(super) fn pop_oldest(&mut self, why: Ended) -> Option<IdleEntry<T>> {
        let id = *self.idle.first_key_value()?.0;
        self.remove(id, why)
    }

    pub(super) fn idle_ids(&self) -> Vec<IdleId> {
        self.idle.keys().copied().collect()
    }

    /// Removes an idle conn to check its health; it still counts as idle.
    /// [`put_back`](Self::put_back) or [`remove_dead`](Self::remove_dead) must follow.
    pub(super) fn take_for_check(&mut self, id: IdleId) -> Option<IdleEntry<T>> {
        let idle = self.idle.remove(&id)?;
        let target = self.by_id.get_mut(&idle.origin.target_id)?;
        target.idle.remove(&id);
        target.users += 1;
        Some(idle)
    }

    /// Puts a checked conn back. Returns it if it must not be kept any more.
    pub(super) fn put_back(&mut self, id: IdleId, idle: IdleEntry<T>) -> Option<IdleEntry<T>> {
        let target_id = idle.origin.target_id;
        let unwanted = match self.unwanted(&idle.origin) {
            Some(why) => {
                self.counters.idle_ended(why);
                Some(idle)
            }
            None => {
                self.insert(id, idle);
                None
            }
        };
        self.release_target(target_id);
        unwanted
    }

    /// Counts a checked conn that was dead as closed.
    pub(super) fn remove_dead(&mut self, origin: &Origin) {
        self.counters.idle_ended(Ended::Unhealthy);
        self.release_target(origin.target_id);
    }

    /// Removes the idle conns of a target. Its conns in use are not kept when they are returned.
    pub(super) fn forget(&mut self, target: &Target) -> Vec<IdleEntry<T>> {
        let Some(id) = self.find(target) else { return Vec::new() };
        self.forget_where(|other, _| other == id, Vec::from([id]))
    }

    /// Removes the conns of a target that became idle up to this time, since they may be dead.
    pub(super) fn remove_suspects(&mut self, id: TargetId, until: Instant) -> Vec<IdleEntry<T>> {
        let is_suspect = |id: &IdleId| self.idle.get(id).is_some_and(|idle| idle.since <= until);
        let ids = self.by_id.get(&id).into_iter().flat_map(|target| &target.idle);
        let ids: Vec<IdleId> = ids.copied().filter(is_suspect).collect();
        ids.into_iter().filter_map(|id| self.remove(id, Ended::Unhealthy)).collect()
    }

    /// Removes the idle conns to a node. Its conns in use are not kept when they are returned.
    pub(super) fn evict(&mut self, node: NodeId) -> Vec<IdleEntry<T>> {
        let is_pinned = |target: &TargetState| target.target.expect == Expect::Node(node);
        let targets = self
            .by_id
            .iter()
            .filter(|(_, target)| is_pinned(target) || target.nodes.contains(&node));
        let targets: Vec<TargetId> = targets.map(|(id, _)| *id).collect();
        let pinned: BTreeSet<TargetId> = targets
            .iter()
            .copied()
            .filter(|id| self.by_id.get(id).is_some_and(is_pinned))
            .collect();
        let is_match = |target, proven| pinned.contains(&target) || proven == Some(node);
        self.forget_where(is_match, targets)
    }

    /// Closes the pool, and removes all idle conns.
    pub(super) fn close(&mut self) -> Vec<IdleEntry<T>> {
        self.is_closed = true;
        std::iter::from_fn(|| self.pop_oldest(Ended::Closed)).collect()
    }

    /// Returns the scheme of each target, with the number of its idle conns.
    pub(super) fn schemes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.by_id.values().map(|state| (state.target.addr.scheme(), state.idle.len()))
    }

    pub(super) fn targets(&self) -> usize {
        self.by_id.len()
    }

    /// Removes the idle conns that match, and has the conns in use of `targets` dropped when they
    /// are returned.
    fn forget_where(
        &mut self,
        is_match: impl Fn(TargetId, Option<NodeId>) -> bool,
        targets: Vec<TargetId>,
    ) -> Vec<IdleEntry<T>> {
        for id in targets {
            if let Some(target) = self.by_id.get_mut(&id) {
                target.generation += 1;
            }
        }
        let is_match = |idle: &IdleEntry<T>| is_match(idle.origin.target_id, idle.origin.node);
        let ids = self.idle.iter().filter(|(_, idle)| is_match(idle)).map(|(id, _)| *id);
        let ids: Vec<IdleId> = ids.collect();
        ids.into_iter().filter_map(|id| self.remove(id, Ended::Evicted)).collect()
    }

    /// Returns why a conn must not be kept, if so.
    fn unwanted(&self, origin: &Origin) -> Option<Ended> {
        let generation = self.by_id.get(&origin.target_id).map(|target| target.generation);
        match generation {
            _ if self.is_closed => Some(Ended::Closed),
            Some(now) if now == origin.generation => None,
            _ => Some(Ended::Evicted),
        }
    }

    fn insert(&mut self, id: IdleId, idle: IdleEntry<T>) {
        if let Some(target) = self.by_id.get_mut(&idle.origin.target_id) {
            target.idle.insert(id);
            self.idle.insert(id, idle);
        }
    }

    fn remove(&mut self, id: IdleId, why: Ended) -> Option<IdleEntry<T>> {
        let idle = self.idle.remove(&id)?;
        self.counters.idle_ended(why);
        if let Some(target) = self.by_id.get_mut(&idle.origin.target_id) {
            target.idle.remove(&id);
        }
        self.prune(idle.origin.target_id);
        Some(idle)
    }

    fn remove_active(&mut self, origin: &Origin) {
        let (Some(node), Some(target)) = (origin.node, self.by_id.get_mut(&origin.target_id))
        else {
            return;
        };
        if let Some(index) = target.nodes.iter().position(|used| *used == node) {
            target.nodes.swap_remove(index);
        }
    }

    fn find(&self, target: &Target) -> Option<TargetId> {
        let is_match = |id: &&TargetId| {
            let known = self.by_id.get(id).map(|known| &*known.target);
            known.is_some_and(|known| {
                (&known.expect, &known.from, known.early)
                    == (&target.expect, &target.from, target.early)
            })
        };
        self.by_addr.get(&target.addr)?.iter().find(is_match).copied()
    }

    fn add(&mut self, target: &Target) -> TargetId {
        self.next += 1;
        let state = TargetState {
            target: Arc::new(target.clone()),
            idle: BTreeSet::new(),
            nodes: Vec::new(),
            generation: 0,
            users: 0,
        };
        self.by_addr.entry(target.addr.clone()).or_default().push(self.next);
        self.by_id.insert(self.next, state);
        self.next
    }

    /// Removes a target that has no users and no idle conns.
    fn prune(&mut self, id: TargetId) {
        let Entry::Occupied(target) = self.by_id.entry(id) else { return };
        if target.get().users > 0 || !target.get().idle.is_empty() {
            return;
        }
        let addr = &target.remove().target.addr;
        if let Some(ids) = self.by_addr.get_mut(addr) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_addr.remove(addr);
            }
        }
    }
}

#[cfg(test)]
mod tests;
