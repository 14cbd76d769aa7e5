//! The messages of this node that wait to be signed together.
//!
//! A signature costs each receiver more than all else, so an origin makes a limited number of them.
//! An idle origin signs at once. A busy one signs what has accumulated, every 10 ms.

use rumormill_transport_api::{Rate, RateUsage};

use crate::{
    broadcast::quota::BATCHES_PER_SECOND,
    signed::batch::{Entry, MAX_ENTRIES},
    time::Time,
};

/// The entries of the next batch of one sequence.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    entries: Vec<Entry>,
    /// The epoch and the number of the first entry.
    start: (u64, u64),
    bytes: usize,
    due: Option<Time>,
    signatures: RateUsage<Time>,
}

const SIGNATURES: Rate = Rate::per_second(BATCHES_PER_SECOND, 16);

impl Pending {
    /// When the entries are to be signed; `None` if there are none.
    pub(crate) fn due(&self) -> Option<Time> {
        self.due
    }

    /// Whether a batch of up to `max_bytes` has room for another entry.
    pub(crate) fn has_room(&self, entry: &Entry, max_bytes: usize) -> bool {
        self.entries.len() < MAX_ENTRIES && self.bytes + entry.max_len() <= max_bytes
    }

    /// Adds the entry with this epoch and number, which follows the others.
    pub(crate) fn push(&mut self, entry: Entry, id: (u64, u64), now: Time) {
        if self.entries.is_empty() {
            self.start = id;
            self.due = Some(now + self.signatures.wait(1, SIGNATURES, now));
        }
        self.bytes += entry.max_len();
        self.entries.push(entry);
    }

    /// Takes all entries, with the epoch and the number of the first.
    pub(crate) fn take(&mut self, now: Time) -> Option<((u64, u64), Vec<Entry>)> {
        self.due.take()?;
        // A full batch may exceed the rate, and must not delay the next one.
        self.signatures.try_take(1, SIGNATURES, now);
        self.bytes = 0;
        Some((self.start, std::mem::take(&mut self.entries)))
    }
}
