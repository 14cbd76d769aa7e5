//! Recent batches, kept for members that have not received them.
//!
//! At the default quota, one origin turns the store over in less than a second. So it moves its own topic messages to a
//! *reserve* when they are displaced, and bears the memory for their repair alone.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        cost,
        tree::{ring::Range, zones::Scope},
    },
    config::Dissemination,
    signed::batch::{Batch, BatchId, Proof, Sequence},
    time::Time,
};

/// Batches up to a number of bytes; beyond it, the oldest are removed.
#[derive(Debug)]
pub(crate) struct BatchStore {
    own: NodeId,
    batches: BTreeMap<BatchId, Kept>,
    recent: Queue,
    reserve: Queue,
    /// Messages that were removed early, because there were too many bytes.
    pub(crate) displaced: u64,
    /// The latest arrival of a batch that was removed.
    pub(crate) removed_until: Option<Time>,
}

/// Batches in the order of their arrival, each with its cost.
#[derive(Debug)]
struct Queue {
    oldest: VecDeque<(BatchId, usize)>,
    bytes: usize,
    max_bytes: usize,
}

#[derive(Debug)]
struct Kept {
    batch: Batch,
    is_in_reserve: bool,
    since: Time,
    /// The distance up to which it was passed on to all members.
    served: u64,
    /// The same for the members of this node's zone.
    served_in_zone: u64,
}

/// How long a batch is passed on after it has arrived. A later forward is a replay.
pub(crate) const FORWARD_TIMEOUT: Duration = Duration::from_secs(10);
/// The age up to which a batch stays in the reserve.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(10);

impl BatchStore {
    pub(crate) fn new(config: &Dissemination, own: NodeId) -> Self {
        Self {
            own,
            batches: BTreeMap::new(),
            recent: Queue::new(config.kept_bytes),
            reserve: Queue::new(config.max_backlog() - config.kept_bytes),
            displaced: 0,
            removed_until: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(crate) fn contains(&self, id: BatchId) -> bool {
        self.batches.contains_key(&id)
    }

    pub(crate) fn get(&self, id: BatchId) -> Option<&Batch> {
        self.batches.get(&id).map(|kept| &kept.batch)
    }

    /// Whether other members have probably dropped a batch of this node.
    pub(crate) fn is_in_reserve(&self, id: BatchId) -> bool {
        self.batches.get(&id).is_some_and(|kept| kept.is_in_reserve)
    }

    /// Notes that the signature of a batch is valid.
    pub(crate) fn set_verified(&mut self, id: BatchId) {
        if let Some(kept) = self.batches.get_mut(&id) {
            kept.batch.proof = Proof::Signature;
        }
    }

    /// Adds a batch, unless it is there. The newest one stays even if it exceeds the limit, so that it
    /// can be passed on.
    pub(crate) fn put(&mut self, batch: Batch, now: Time) {
        let Entry::Vacant(entry) = self.batches.entry(batch.id) else { return };
        self.recent.push(batch.id, cost(&batch));
        entry.insert(Kept {
            batch,
            is_in_reserve: false,
            since: now,
            served: 0,
            served_in_zone: 0,
        });
        while self.recent.is_over_limit()
            && self.recent.oldest.len() > 1
            && let Some((id, cost)) = self.recent.pop()
        {
            let is_own = id.origin == self.own && id.sequence == Sequence::Topics;
            if is_own && let Some(kept) = self.batches.get_mut(&id) {
                kept.is_in_reserve = true;
                self.reserve.push(id, cost);
                self.trim_reserve(now, RESERVE_TIMEOUT);
            } else {
                self.displace(id);
            }
        }
    }

    /// Returns a recent batch, and the range up to `reach` to which it was not passed on yet. The caller
    /// has to do that.
    pub(crate) fn serve(
        &mut self,
        id: BatchId,
        scope: Scope,
        reach: u64,
        now: Time,
    ) -> Option<(Batch, Range)> {
        let kept = self.batches.get_mut(&id)?;
        let served = if scope == Scope::All { &mut kept.served } else { &mut kept.served_in_zone };
        let is_wanted = reach > *served && now.since(kept.since) < FORWARD_TIMEOUT;
        is_wanted.then(|| {
            let after = std::mem::replace(served, reach);
            (kept.batch.clone(), Range { after, reach })
        })
    }

    /// The batches of an origin that have numbers from `from.first` up to `to`, in order.
    pub(crate) fn covering(&self, from: BatchId, to: u64) -> impl Iterator<Item = &Batch> {
        let before = self.batches.range(BatchId { first: 0, ..from }..from).next_back();
        let before = before.filter(move |(_, kept)| kept.batch.last >= from.first);
        let rest = self.batches.range(from..=BatchId { first: to.max(from.first), ..from });
        before.into_iter().chain(rest).map(|(_, kept)| &kept.batch)
    }

    /// The lowest number of the kept messages of a start that have arrived since a time.
    pub(crate) fn first_since(
        &self,
        sequence: Sequence,
        origin: NodeId,
        epoch: u64,
        time: Time,
    ) -> Option<u64> {
        let id = |first| BatchId { sequence, origin, epoch, first };
        let mut batches = self.batches.range(id(0)..=id(u64::MAX));
        batches.find(|(_, kept)| kept.since >= time).map(|(id, _)| id.first)
    }

    /// Removes the batches that are older than `age`.
    pub(crate) fn expire(&mut self, now: Time, age: Duration) {
        self.trim_reserve(now, age.min(RESERVE_TIMEOUT));
        while self.is_first_older(&self.recent, age, now)
            && let Some((id, _)) = self.recent.pop()
        {
            self.remove(id);
        }
    }

    fn trim_reserve(&mut self, now: Time, age: Duration) {
        while (self.reserve.is_over_limit() || self.is_first_older(&self.reserve, age, now))
            && let Some((id, _)) = self.reserve.pop()
        {
            self.displace(id);
        }
    }

    fn is_first_older(&self, queue: &Queue, age: Duration, now: Time) -> bool {
        let first = queue.oldest.front().and_then(|(id, _)| self.batches.get(id));
        first.is_some_and(|kept| now.since(kept.since) >= age)
    }

    fn remove(&mut self, id: BatchId) -> Option<Kept> {
        let kept = self.batches.remove(&id)?;
        self.removed_until = self.removed_until.max(Some(kept.since));
        Some(kept)
    }

    fn displace(&mut self, id: BatchId) {
        self.displaced += self.remove(id).map_or(0, |kept| kept.batch.count());
    }
}

impl Queue {
    fn new(max_bytes: usize) -> Self {
        Self { oldest: VecDeque::new(), bytes: 0, max_bytes }
    }

    fn is_over_limit(&self) -> bool {
        self.bytes > self.max_bytes
    }

    fn push(&mut self, id: BatchId, cost: usize) {
        self.bytes += cost;
        self.oldest.push_back((id, cost));
    }

    fn pop(&mut self) -> Option<(BatchId, usize)> {
        self.oldest.pop_front().inspect(|(_, cost)| self.bytes -= cost)
    }
}
