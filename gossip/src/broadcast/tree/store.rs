//! Recent batches, kept for members that have not received them.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use crate::{
    broadcast::{
        cost,
        tree::{ring::Range, zones::Scope},
    },
    signed::batch::{Batch, BatchId, Proof},
    time::Time,
};

/// Batches up to a number of bytes; beyond it, the oldest are removed.
#[derive(Debug)]
pub(crate) struct BatchStore {
    batches: BTreeMap<BatchId, Kept>,
    oldest: VecDeque<BatchId>,
    bytes: usize,
    max_bytes: usize,
    /// Messages that were removed early, because there were too many bytes. The store of rumors counts
    /// those that are signed singly.
    pub(crate) displaced: u64,
}

#[derive(Debug)]
struct Kept {
    batch: Batch,
    since: Time,
    /// The distance up to which it was passed on to all members.
    served: u64,
    /// The same for the members of this node's zone.
    served_in_zone: u64,
}

/// How long a batch is passed on after it has arrived. A later forward is a replay.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(10);

impl BatchStore {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            batches: BTreeMap::new(),
            oldest: VecDeque::new(),
            bytes: 0,
            max_bytes,
            displaced: 0,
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

    /// Notes that the signature of a batch is valid.
    pub(crate) fn set_verified(&mut self, id: BatchId) {
        if let Some(kept) = self.batches.get_mut(&id) {
            kept.batch.proof = Proof::Signature;
        }
    }

    /// Adds a batch, unless it is there. The newest one stays even if it exceeds the limit, so that it
    /// can be passed on.
    pub(crate) fn put(&mut self, batch: Batch, now: Time) {
        if self.contains(batch.id) {
            return;
        }
        self.bytes += cost(&batch);
        while self.bytes > self.max_bytes
            && let Some(removed) = self.pop()
        {
            self.displaced += if removed.is_single() { 0 } else { removed.count() };
        }
        self.oldest.push_back(batch.id);
        self.batches.insert(batch.id, Kept { batch, since: now, served: 0, served_in_zone: 0 });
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

    /// Removes the batches that are older than `age`.
    pub(crate) fn expire(&mut self, now: Time, age: Duration) {
        while let Some(kept) = self.oldest.front().and_then(|id| self.batches.get(id))
            && now.since(kept.since) >= age
        {
            self.pop();
        }
    }

    fn pop(&mut self) -> Option<Batch> {
        let batch = self.batches.remove(&self.oldest.pop_front()?)?.batch;
        self.bytes -= cost(&batch);
        Some(batch)
    }
}
