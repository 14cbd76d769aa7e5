//! The places that a member has for clients that follow it, and their metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{Semaphore, SemaphorePermit};

/// A permit for each client that gets the changes of the list.
pub struct Followers {
    permits: Semaphore,
    max: usize,
    turned_away: AtomicU64,
}

impl Followers {
    pub(super) fn new(max_conns: usize) -> Self {
        let max = max_conns.div_ceil(4).min(Semaphore::MAX_PERMITS);
        Self { permits: Semaphore::new(max), max, turned_away: AtomicU64::new(0) }
    }

    /// The clients that follow the members through this node now.
    pub fn count(&self) -> usize {
        self.max - self.permits.available_permits()
    }

    /// The times that no permit was free.
    pub fn turned_away(&self) -> u64 {
        self.turned_away.load(Relaxed)
    }

    /// Returns a permit, or counts that none is free.
    pub(super) fn admit(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.try_acquire().inspect_err(|_| _ = self.turned_away.fetch_add(1, Relaxed)).ok()
    }
}
