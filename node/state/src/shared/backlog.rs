//! The changes that a holder has accepted and not delivered yet, for which a flush waits.

use std::{collections::BTreeSet, sync::Arc};

use rumormill_primitives::sync::Mutex;

use crate::signal::Signal;

#[derive(Default)]
pub(super) struct Backlog {
    numbers: Mutex<Numbers>,
    delivered: Signal,
}

/// Stands for one change until it is dropped.
pub(super) struct Pending {
    backlog: Arc<Backlog>,
    number: u64,
}

#[derive(Default)]
struct Numbers {
    last: u64,
    pending: BTreeSet<u64>,
}

impl Backlog {
    pub(super) fn add(self: &Arc<Self>) -> Pending {
        let mut numbers = self.numbers.lock();
        let number = numbers.last + 1;
        numbers.last = number;
        numbers.pending.insert(number);
        Pending { backlog: self.clone(), number }
    }

    /// Waits for the changes that are pending now, and for no later one. Cancel-safe.
    pub(super) async fn delivered(&self) {
        let last = self.numbers.lock().last;
        let is_done = || self.numbers.lock().pending.first().is_none_or(|first| *first > last);
        self.delivered.until(|| is_done().then_some(())).await;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.backlog.numbers.lock().pending.remove(&self.number);
        self.backlog.delivered.notify();
    }
}
