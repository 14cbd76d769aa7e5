//! The log of a run in progress, shared by all its writers.

use std::sync::Arc;

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::nodes::{
    ground_truth::GroundTruth,
    log::{LogEntry, LogEvent},
    scenario::Scenario,
};

/// The log of a run, with the ground truth that follows from it. Clones share both.
#[derive(Clone)]
pub(crate) struct SharedLog(Arc<Mutex<Inner>>);

struct Inner {
    began: Instant,
    entries: Vec<LogEntry>,
    truth: GroundTruth,
}

impl SharedLog {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let (began, truth) = (Instant::now(), GroundTruth::new(scenario));
        Self(Arc::new(Mutex::new(Inner { began, entries: Vec::new(), truth })))
    }

    pub(crate) fn write(&self, event: LogEvent) {
        let mut inner = self.lock();
        let entry = LogEntry { at: inner.began.elapsed(), event };
        inner.truth.apply(&entry);
        inner.entries.push(entry);
    }

    pub(crate) fn truth<T>(&self, read: impl FnOnce(&GroundTruth) -> T) -> T {
        read(&self.lock().truth)
    }

    pub(crate) fn take(&self) -> Vec<LogEntry> {
        std::mem::take(&mut self.lock().entries)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}
