//! The conns and backlogs whose messages wait for room in an inbox, in the order of their arrival.
//!
//! If each took what room there is, small messages would keep the inbox too full for a large one. In strict order,
//! they would wait for all large ones, and with them the replies behind them, for which the reader may be waiting.
//! So half of the room that the reader frees is reserved for the first entry, and others may take the rest.

use std::{collections::VecDeque, sync::Arc};

use tokio::sync::Notify;

use crate::limits::queue::QueueLimits;

/// Each conn and each backlog has at most one entry.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    queue: VecDeque<Arc<Waiter>>,
    /// Half of what the reader has freed since the first entry became that, as far as it needs it.
    reserved: Space,
}

/// The room that a batch waits for.
#[derive(Debug)]
pub(super) struct Waiter {
    wanted: Space,
    pub(super) woken: Notify,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Space {
    pub(super) messages: usize,
    pub(super) bytes: usize,
}

impl Waiters {
    pub(super) fn push(&mut self, wanted: Space) -> Arc<Waiter> {
        let waiter = Arc::new(Waiter { wanted, woken: Notify::new() });
        self.queue.push_back(waiter.clone());
        waiter
    }

    /// Removes an entry, and lets the next one take the room that is left.
    pub(super) fn remove(&mut self, waiter: &Arc<Waiter>) {
        let index = self.queue.iter().position(|other| Arc::ptr_eq(other, waiter));
        self.queue.remove(index.expect("invariant: a waiter is removed once"));
        if index == Some(0) {
            self.reserved = Space::default();
            self.wake_first();
        }
    }

    /// Notes room that the reader has freed.
    pub(super) fn on_freed(&mut self, freed: Space) {
        if let Some(first) = self.queue.front() {
            self.reserved.messages =
                first.wanted.messages.min(self.reserved.messages + freed.messages.div_ceil(2));
            self.reserved.bytes =
                first.wanted.bytes.min(self.reserved.bytes + freed.bytes.div_ceil(2));
        }
    }

    /// Wakes the first entry, and before it a much smaller one, which would otherwise find the room taken.
    pub(super) fn wake(&self) {
        let Some(first) = self.queue.front() else { return };
        let smallest = self.queue.iter().min_by_key(|waiter| waiter.wanted.bytes);
        if let Some(smallest) = smallest.filter(|it| it.wanted.bytes <= first.wanted.bytes / 2) {
            smallest.woken.notify_one();
        }
        first.woken.notify_one();
    }

    pub(super) fn wake_first(&self) {
        if let Some(first) = self.queue.front() {
            first.woken.notify_one();
        }
    }

    /// Whether no other sender waits before this one, which is `None` if it has just arrived.
    pub(super) fn is_next(&self, waiter: Option<&Arc<Waiter>>) -> bool {
        self.queue.front().is_none_or(|first| waiter.is_some_and(|own| Arc::ptr_eq(first, own)))
    }

    /// Returns the limits for the senders that are not next.
    pub(super) fn left_of(&self, limits: QueueLimits) -> QueueLimits {
        QueueLimits {
            messages: limits.messages.saturating_sub(self.reserved.messages),
            bytes: limits.bytes.saturating_sub(self.reserved.bytes),
        }
    }
}
