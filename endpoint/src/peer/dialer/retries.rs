//! The retries that the dials of all peers share.

use std::time::Duration;

use tokio::time::Instant;

use crate::retry::RetryBudget;

/// A budget that is full again after a quiet time. Conns that work need no dials, so a healthy cluster would never
/// earn its retries back.
#[derive(Debug, Default)]
pub(crate) struct SharedRetries {
    budget: RetryBudget,
    /// When a dial last needed a retry.
    needed_at: Option<Instant>,
}

impl SharedRetries {
    pub(super) fn earn(&mut self) {
        self.budget.earn();
    }

    /// Takes a retry. Returns whether there was one.
    pub(super) fn spend(&mut self, now: Instant) -> bool {
        if self.needed_at.replace(now).is_some_and(|last| now - last >= REFILL_TIMEOUT) {
            self.budget = RetryBudget::default();
        }
        self.budget.spend()
    }
}

const REFILL_TIMEOUT: Duration = Duration::from_secs(60);
