//! The requests of a peer whose replies were refused: they were too long, or the queue was full.
//!
//! Their callers would wait for their whole deadline. But the application may still reply again, so a
//! caller is only notified once there has been room for a while, and no such reply has used it.

use std::collections::BTreeSet;

use rumormill_transport_api::sync::Mutex;

/// The ids of requests that have no reply yet, although one was tried.
#[derive(Debug, Default)]
pub(crate) struct RefusedReplies(Mutex<Option<Refused>>);

#[derive(Debug, Default)]
struct Refused {
    ids: BTreeSet<u64>,
    has_changed: bool,
}

impl RefusedReplies {
    /// Notes a refused reply. Returns whether a task has to be started that [takes](Self::take_settled) it.
    pub(crate) fn add(&self, id: u64) -> bool {
        let mut state = self.0.lock();
        let is_first = state.is_none();
        let refused = state.get_or_insert_default();
        if refused.ids.len() < MAX_REFUSED {
            refused.ids.insert(id);
        }
        is_first
    }

    /// Notes a reply that was queued.
    pub(crate) fn remove(&self, id: u64) {
        if let Some(refused) = &mut *self.0.lock() {
            refused.has_changed |= refused.ids.remove(&id);
        }
    }

    /// Returns the ids that are there now. If there are none, the task has to end.
    pub(crate) fn watch(&self) -> BTreeSet<u64> {
        let mut state = self.0.lock();
        state.take_if(|refused| refused.ids.is_empty());
        let Some(refused) = &mut *state else { return BTreeSet::new() };
        refused.has_changed = false;
        refused.ids.clone()
    }

    /// Removes and returns the [watched](Self::watch) ids, unless a refused reply was queued since then.
    pub(crate) fn take_settled(&self, watched: BTreeSet<u64>) -> BTreeSet<u64> {
        match &mut *self.0.lock() {
            Some(refused) if !refused.has_changed => {
                refused.ids.retain(|id| !watched.contains(id));
                watched
            }
            _ => BTreeSet::new(),
        }
    }
}

/// The refused replies that are remembered for a peer. The callers of further ones wait for their deadline.
const MAX_REFUSED: usize = 4096;
