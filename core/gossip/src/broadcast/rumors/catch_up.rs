//! What shows a member the rumors that it has missed during a long absence.
//!
//! Only a signed number proves that there are lower ones, and a start that has ended signs no further one. So the last
//! batch of each start outlasts the store, and the digests for a member that returns name the starts since it failed.

use std::collections::BTreeMap;

use rumormill_transport_api::NodeId;

use crate::{broadcast::cost, signed::batch::Batch, time::Time};

/// The last batches, and the members that may lack them.
#[derive(Debug)]
pub(crate) struct CatchUp {
    /// By origin and epoch.
    last: BTreeMap<(NodeId, u64), Batch>,
    bytes: usize,
    /// Beyond it, the largest batches are dropped.
    max_bytes: usize,
    /// The batches that were dropped for that reason.
    pub(crate) dropped: u64,
    /// Has no more entries than there are members.
    returned: BTreeMap<NodeId, Absence>,
}

/// Until when the digests for a member name the rumors since which time.
#[derive(Clone, Copy, Debug)]
struct Absence {
    since: Time,
    until: Time,
}

impl CatchUp {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { last: BTreeMap::new(), bytes: 0, max_bytes, dropped: 0, returned: BTreeMap::new() }
    }

    pub(crate) fn last_batch(&self, origin: NodeId, epoch: u64) -> Option<&Batch> {
        self.last.get(&(origin, epoch))
    }

    /// Keeps a batch of rumors, unless a later one of its start is kept.
    pub(crate) fn keep(&mut self, batch: &Batch) {
        let start = (batch.id.origin, batch.id.epoch);
        if self.last.get(&start).is_some_and(|kept| kept.last >= batch.last) {
            return;
        }
        self.bytes += cost(batch);
        self.bytes -= self.last.insert(start, batch.clone()).as_ref().map_or(0, cost);
        while self.bytes > self.max_bytes
            && let Some((&(origin, epoch), _)) = self.last.iter().max_by_key(|(_, it)| cost(it))
        {
            self.remove(origin, epoch);
            self.dropped += 1;
        }
    }

    pub(super) fn remove(&mut self, origin: NodeId, epoch: u64) {
        self.bytes -= self.last.remove(&(origin, epoch)).as_ref().map_or(0, cost);
    }

    /// Has the digests for a member name the rumors from `since` on.
    pub(super) fn begin(&mut self, member: NodeId, since: Time, until: Time) {
        let since = self.absent_since(member).map_or(since, |earlier| earlier.min(since));
        self.returned.insert(member, Absence { since, until });
    }

    pub(super) fn end(&mut self, member: NodeId) {
        self.returned.remove(&member);
    }

    pub(super) fn absent_since(&self, member: NodeId) -> Option<Time> {
        self.returned.get(&member).map(|absence| absence.since)
    }

    pub(super) fn is_active(&self) -> bool {
        !self.returned.is_empty()
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.returned.retain(|_, absence| now < absence.until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signed::rumor::tests::rumor;

    #[test]
    fn the_last_batches_are_kept_and_the_largest_gives_way() {
        let mut catch_up = CatchUp::new(5000);
        for (by, number, len) in [(1, 2, 10), (1, 1, 10), (2, 1, 3000), (3, 1, 2000)] {
            catch_up.keep(&rumor(by, 1, number, &vec![0; len]));
        }
        let last = |by| catch_up.last_batch(NodeId([by; 32]), 1).map(|batch| batch.last);
        assert_eq!([1, 2, 3].map(last), [Some(2), None, Some(1)]);
        assert_eq!(catch_up.dropped, 1, "a batch that a later one replaces is not dropped");
    }
}
