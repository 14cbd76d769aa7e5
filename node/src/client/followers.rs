//! The places that a member has for clients that follow it, and their metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::metrics::{Family, families};

/// A permit for each client that gets the changes of the list.
pub(crate) struct Followers {
    permits: Semaphore,
    max: usize,
    turned_away: AtomicU64,
}

pub(crate) const CLIENTS: &[Family<Followers>] = families! { |followers|
    /// Clients that follow the members through this node; the limit is a quarter of endpoint.max_conns.
    Gauge "rumormill_clients" => followers.max - followers.permits.available_permits();
    /// Times that a client got the list only once because of that limit. It asks another member, or again.
    Counter "rumormill_clients_turned_away_total" => followers.turned_away.load(Relaxed);
};

impl Followers {
    pub(super) fn new(max_conns: usize) -> Self {
        let max = max_conns.div_ceil(4).min(Semaphore::MAX_PERMITS);
        Self { permits: Semaphore::new(max), max, turned_away: AtomicU64::new(0) }
    }

    /// Returns a permit, or counts that none is free.
    pub(super) fn admit(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.try_acquire().inspect_err(|_| _ = self.turned_away.fetch_add(1, Relaxed)).ok()
    }
}
