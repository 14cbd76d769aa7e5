//! The conns that have sent no trusted request, and give way to further ones.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};
use tracing::warn;

use super::WARNING_INTERVAL;

/// Conns that have not sent a trusted request, oldest first. A further conn may take their permits.
#[derive(Debug, Default)]
pub(super) struct IdleConns(Mutex<Table>);

/// Keeps a conn among the [`IdleConns`] until it is active, or dropped.
#[derive(Debug)]
pub(super) struct IdleConn {
    number: u64,
    idle_conns: Arc<IdleConns>,
    evicted: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Table {
    next: u64,
    conns: BTreeMap<u64, (Instant, Arc<Notify>)>,
    last_warning: Option<Instant>,
}

impl IdleConns {
    /// Acquires the permit for a further conn. If there is none, evicts the oldest idle conn once
    /// it has been idle for `grace`.
    pub(super) async fn acquire_permit(
        &self,
        permits: &Arc<Semaphore>,
        grace: Duration,
    ) -> OwnedSemaphorePermit {
        loop {
            if let Ok(permit) = permits.clone().try_acquire_owned() {
                return permit;
            }
            let until = self.evict_oldest(grace);
            if let Ok(permit) = timeout_at(until, permits.clone().acquire_owned()).await {
                return permit.expect("invariant: nothing closes the semaphore");
            }
        }
    }

    pub(super) fn insert(self: &Arc<Self>) -> IdleConn {
        let evicted = Arc::<Notify>::default();
        let mut table = self.0.lock();
        let number = table.next;
        table.next += 1;
        table.conns.insert(number, (Instant::now(), evicted.clone()));
        IdleConn { number, idle_conns: self.clone(), evicted }
    }

    pub(super) fn evict_all(&self) {
        self.0.lock().conns.values().for_each(|(_, evicted)| evicted.notify_one());
    }

    /// Evicts the oldest conn if its grace is over. Returns when to try again.
    fn evict_oldest(&self, grace: Duration) -> Instant {
        let now = Instant::now();
        let mut table = self.0.lock();
        let Some(oldest) = table.conns.first_entry() else { return now + grace };
        if now < oldest.get().0 + grace {
            return oldest.get().0 + grace;
        }
        oldest.remove().1.notify_one();
        if table.last_warning.is_none_or(|last| now - last >= WARNING_INTERVAL) {
            table.last_warning = Some(now);
            warn!(
                "the admin API has too many conns, and closes those without a request or a token"
            );
        }
        now + grace
    }
}

impl IdleConn {
    pub(super) fn mark_active(&self) {
        self.idle_conns.0.lock().conns.remove(&self.number);
    }

    /// Waits until the conn has to give way.
    pub(super) async fn evicted(&self) {
        self.evicted.notified().await;
    }
}

impl Drop for IdleConn {
    fn drop(&mut self) {
        self.mark_active();
    }
}
