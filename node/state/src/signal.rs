//! Waiting for a condition, in an order that a seed repeats.
//!
//! tokio's `watch` wakes its receivers in a random order. So no two tasks of this crate wait for one.

use tokio::sync::Notify;

/// Wakes the tasks that wait for a condition, in the order in which they began to wait.
#[derive(Debug, Default)]
pub(crate) struct Signal(Notify);

impl Signal {
    /// Lets the waiting tasks check their conditions again.
    pub(crate) fn notify(&self) {
        self.0.notify_waiters();
    }

    /// Waits until `check` returns a value. Cancel-safe.
    pub(crate) async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        loop {
            // It counts notifications from here on, so none is missed after the check.
            let notified = self.0.notified();
            if let Some(value) = check() {
                return value;
            }
            notified.await;
        }
    }
}
