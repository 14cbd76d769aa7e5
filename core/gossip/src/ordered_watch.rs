//! A `watch` channel whose receivers wake in the order in which they began to wait.
//!
//! tokio wakes them in a random order, so a simulation with two of them would not repeat.

use std::sync::Arc;

use tokio::sync::{
    Notify,
    watch::{self, Ref, error::RecvError},
};

#[derive(Debug, Default)]
pub(crate) struct Sender<T> {
    value: watch::Sender<T>,
    /// It is dropped after `value`, so the receivers that it wakes find the channel closed.
    waiters: Waiters,
}

#[derive(Clone, Debug)]
pub(crate) struct Receiver<T> {
    value: watch::Receiver<T>,
    waiters: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Waiters(Arc<Notify>);

impl<T> Sender<T> {
    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver { value: self.value.subscribe(), waiters: self.waiters.0.clone() }
    }

    pub(crate) fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.value.send_modify(modify);
        self.waiters.0.notify_waiters();
    }
}

impl<T> Receiver<T> {
    pub(crate) fn borrow(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    pub(crate) fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.value.borrow_and_update()
    }

    /// Waits for a value that this receiver has not seen, or fails once the sender is gone. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            // It counts notifications from here on, so none is missed after the check.
            let notified = self.waiters.notified();
            if self.value.has_changed().unwrap_or(true) {
                // This returns without waiting.
                return self.value.changed().await;
            }
            notified.await;
        }
    }

    /// Returns tokio's receiver. The order holds as long as only one task waits on such a one.
    pub(crate) fn unordered(&self) -> watch::Receiver<T> {
        self.value.clone()
    }
}

impl Drop for Waiters {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}
