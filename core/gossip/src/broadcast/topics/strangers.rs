//! Origins that digests name and the table of members lacks.
//!
//! Usually the record follows within moments. If it does not, the origin has come and gone while this node
//! was away. Its messages cannot be verified without the record, so they are a gap.

use std::collections::{BTreeMap, VecDeque};

use crate::{signed::accusation::ShortId, time::Time};

/// The unknown origins of recent digests.
#[derive(Debug, Default)]
pub(super) struct Strangers {
    /// The highest epoch and number that was claimed of each.
    claimed: BTreeMap<ShortId, (u64, u64)>,
    /// The same origins, the oldest first.
    oldest: VecDeque<ShortId>,
    /// When the record of each is overdue.
    due: VecDeque<(Time, ShortId)>,
}

/// The origins that are remembered, and the claims that wait. Beyond it, the oldest origin is dropped, and
/// a claim waits for the next digest.
const MAX_STRANGERS: usize = 1024;

impl Strangers {
    /// Notes a claim, unless as much was claimed before.
    pub(super) fn note(&mut self, by: ShortId, position: (u64, u64), due: Time) {
        let is_known = self.claimed.get(&by).is_some_and(|known| *known >= position);
        if is_known || self.due.len() >= MAX_STRANGERS {
            return;
        }
        self.due.push_back((due, by));
        if self.claimed.insert(by, position).is_none() {
            self.oldest.push_back(by);
        }
        if self.oldest.len() > MAX_STRANGERS
            && let Some(oldest) = self.oldest.pop_front()
        {
            self.claimed.remove(&oldest);
        }
    }

    /// Whether a start of an origin before this epoch was claimed.
    pub(super) fn has_earlier_start(&self, by: ShortId, epoch: u64) -> bool {
        self.claimed.get(&by).is_some_and(|(claimed, _)| *claimed < epoch)
    }

    pub(super) fn next_due(&self) -> Option<Time> {
        self.due.front().map(|(due, _)| *due)
    }

    pub(super) fn take_due(&mut self, now: Time) -> Option<ShortId> {
        self.next_due().filter(|due| *due <= now)?;
        self.due.pop_front().map(|(_, by)| by)
    }
}
