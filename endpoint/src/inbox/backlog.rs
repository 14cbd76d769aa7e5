//! The messages of one peer that were read ahead of a full inbox.

use std::collections::VecDeque;

use rumormill_transport_api::sync::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::inbox::Undelivered;

/// The messages of a peer that wait for room in the inbox, while its conn is read on. The permits bound
/// the backlogs of all peers together.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<Option<VecDeque<Waiting>>>);

pub(crate) type Waiting = (Undelivered, OwnedSemaphorePermit);

impl Backlog {
    /// Whether a task is delivering the backlog, so that later messages have to follow it.
    pub(crate) fn is_active(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Adds messages. Returns whether the caller has to start the task that delivers them.
    pub(crate) fn push(&self, waiting: Waiting) -> bool {
        let mut queue = self.0.lock();
        let is_first = queue.is_none();
        queue.get_or_insert_default().push_back(waiting);
        is_first
    }

    /// Takes the oldest messages. After `None`, the task has to end.
    pub(crate) fn pop(&self) -> Option<Waiting> {
        let mut queue = self.0.lock();
        let next = queue.as_mut()?.pop_front();
        queue.take_if(|_| next.is_none());
        next
    }
}
