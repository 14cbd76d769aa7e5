//! Counters of faults.

use std::sync::atomic::{AtomicU64, Ordering};

/// The number of messages and conns of a [`Faulty`](crate::Faulty) transport that suffered each
/// fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// Messages that were dropped, without those lost by a cut.
    pub dropped: u64,
    /// Messages that were sent on twice.
    pub duplicated: u64,
    /// Messages that the next one overtook because of the fault `reorder`, without those that were
    /// reordered by jitter.
    pub reordered: u64,
    /// Messages, including copies, that a reader held because of `delay` or `jitter`.
    pub delayed: u64,
    /// Conns that were cut.
    pub cut: u64,
}

/// The counters behind a [`Tally`], which all halves share.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) dropped: Count,
    pub(super) duplicated: Count,
    pub(super) reordered: Count,
    pub(super) delayed: Count,
    pub(super) cut: Count,
}

/// A counter.
#[derive(Debug, Default)]
pub(super) struct Count(AtomicU64);

impl Counts {
    pub(super) fn tally(&self) -> Tally {
        Tally {
            dropped: self.dropped.get(),
            duplicated: self.duplicated.get(),
            reordered: self.reordered.get(),
            delayed: self.delayed.get(),
            cut: self.cut.get(),
        }
    }
}

impl Count {
    pub(super) fn add_one(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
