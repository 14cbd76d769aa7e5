//! The queue of conns that wait to be accepted.

use std::{collections::BTreeMap, mem, sync::Arc};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::Counters;
use tokio::{sync::Notify, time::Instant};

use crate::{MemConn, Settings, mem_addr::MemAddr, wait::Due};

/// The queue that a listener shares with its dialers.
#[derive(Debug)]
pub(crate) struct AcceptQueue {
    pub(crate) local: MemAddr,
    pub(crate) settings: Settings,
    pub(crate) counters: Arc<Counters>,
    /// The number of the listener's transport instance.
    pub(crate) instance: u64,
    pub(crate) arrived: Notify,
    state: Mutex<QueueState>,
}

#[derive(Debug)]
struct QueueState {
    waiting: BTreeMap<Key, MemConn>,
    is_open: bool,
}

/// The time from which a conn may be accepted, and its number.
pub(crate) type Key = (Instant, u64);

/// Why a conn was not admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdmitError {
    /// The listener is gone.
    Closed,
    /// Too many conns are waiting already.
    Full,
}

impl AcceptQueue {
    pub(crate) fn new(
        local: MemAddr,
        settings: Settings,
        counters: Arc<Counters>,
        instance: u64,
    ) -> Self {
        let state = Mutex::new(QueueState { waiting: BTreeMap::new(), is_open: true });
        Self { local, settings, counters, instance, arrived: Notify::new(), state }
    }

    /// Adds a conn to the queue. Creates the conn only if it is admitted.
    pub(crate) fn admit(&self, key: Key, conn: impl FnOnce() -> MemConn) -> Result<(), AdmitError> {
        let mut state = self.lock();
        if !state.is_open {
            return Err(AdmitError::Closed);
        }
        if self.settings.backlog.get() <= state.waiting.len() {
            self.counters.conns_refused.add(1);
            return Err(AdmitError::Full);
        }
        state.waiting.insert(key, conn());
        self.arrived.notify_one();
        Ok(())
    }

    /// Moves a waiting conn to an earlier time.
    pub(crate) fn hasten(&self, from: Key, to: Key) {
        let mut state = self.lock();
        if let Some(conn) = state.waiting.remove(&from) {
            state.waiting.insert(to, conn);
            self.arrived.notify_one();
        }
    }

    /// Returns the conn that has waited longest, or the time until which to wait for one.
    pub(crate) fn next(&self, now: Instant) -> Due<MemConn> {
        let mut state = self.lock();
        match state.waiting.first_entry() {
            None => Due::Later(None),
            Some(first) if now < first.key().0 => Due::Later(Some(first.key().0)),
            Some(first) => Due::Now(first.remove()),
        }
    }

    /// Closes the queue, and returns the waiting conns for the caller to drop.
    pub(crate) fn close(&self) -> BTreeMap<Key, MemConn> {
        let mut state = self.lock();
        state.is_open = false;
        mem::take(&mut state.waiting)
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }
}
