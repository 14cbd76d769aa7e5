//! When the jobs of a queue were due, and when its workers were idle.

use std::{collections::HashMap, ops::Range, time::Duration};

use tokio::time::Instant;

/// The waits of jobs and of workers.
#[derive(Default)]
pub(crate) struct Timeline {
    due: HashMap<usize, Instant>,
    waits: Vec<Range<Instant>>,
    idle: Vec<Range<Instant>>,
}

impl Timeline {
    pub(crate) fn on_queued(&mut self, job: usize, delay: Duration) {
        self.due.insert(job, Instant::now() + delay);
    }

    pub(crate) fn on_taken(&mut self, job: usize) {
        self.waits.extend(self.due.remove(&job).map(|due| due..Instant::now()));
    }

    pub(crate) fn on_idle(&mut self, since: Instant) {
        self.idle.push(since..Instant::now());
    }

    /// Returns the longest time for which a job was due while a worker had a free slot.
    pub(crate) fn longest_needless_wait(&self) -> Duration {
        let pairs =
            self.waits.iter().flat_map(|wait| self.idle.iter().map(move |idle| (wait, idle)));
        let overlaps =
            pairs.map(|(wait, idle)| wait.end.min(idle.end) - wait.start.max(idle.start));
        overlaps.max().unwrap_or_default()
    }
}
