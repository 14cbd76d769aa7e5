//! Counts what a member relays for others, and logs what it drops.

use rumormill_transport_api::{LogLimiter, NodeId, sync::Mutex};
use tokio::time::Instant;

use crate::RelayCounters;

/// The counters, and what decides when dropped messages are logged.
#[derive(Debug)]
pub(super) struct RelayStats(Mutex<State>);

#[derive(Debug)]
struct State {
    counters: RelayCounters,
    limiter: LogLimiter<()>,
}

impl Default for RelayStats {
    fn default() -> Self {
        let (counters, limiter) = (RelayCounters::default(), LogLimiter::new(1));
        Self(Mutex::new(State { counters, limiter }))
    }
}

impl RelayStats {
    /// Returns the counters; `active` is not among them.
    pub(super) fn counters(&self) -> RelayCounters {
        self.with(|state| state.counters)
    }

    pub(super) fn relayed(&self, bytes: usize) {
        self.with(|state| state.counters.bytes += bytes as u64);
    }

    pub(super) fn opened(&self) {
        self.with(|state| state.counters.conns += 1);
    }

    pub(super) fn refused(&self) {
        self.with(|state| state.counters.refused += 1);
    }

    /// Counts a message of a conn that is not relayed any more. That is normal for a moment after its
    /// end.
    pub(super) fn late(&self) {
        self.with(|state| state.counters.dropped += 1);
    }

    /// Counts a dropped message of a member, and logs it from time to time.
    pub(super) fn dropped(&self, from: NodeId, why: &str, now: Instant) {
        let unlogged = self.with(|state| {
            state.counters.dropped += 1;
            state.limiter.admit((), now)
        });
        if let Some(unlogged) = unlogged {
            tracing::warn!(%from, why, "a message was not relayed{unlogged}");
        }
    }

    fn with<R>(&self, f: impl FnOnce(&mut State) -> R) -> R {
        f(&mut self.0.lock())
    }
}
