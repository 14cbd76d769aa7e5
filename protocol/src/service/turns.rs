//! Keeps handlers that compute from starving the other tasks of their runtime.
//!
//! tokio looks at its sockets and timers when a thread runs out of tasks, or after 61 of them. With hundreds of
//! runnable handlers of some milliseconds each, a probe would take seconds, and the node would be declared
//! failed. So such a handler yields before each poll, which lets all other work go first, and only one for
//! each thread does so at a time. Nothing is held while a handler runs or waits.

use std::{
    sync::atomic::{
        AtomicU32, AtomicUsize,
        Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use tokio::{runtime::Handle, sync::Semaphore, task::yield_now};

/// The turns of one protocol's handlers on the threads of the runtime.
pub(super) struct Turns {
    threads: usize,
    yielding: Semaphore,
    /// The moving average of the time of a poll, in microseconds.
    poll_micros: AtomicU32,
    /// The handlers that are spawned or woken, and have not had their turn.
    runnable: AtomicUsize,
}

/// Counts a handler as runnable until it is dropped.
struct Runnable<'a>(&'a AtomicUsize);

impl Turns {
    pub(super) fn new(runtime: &Handle) -> Self {
        let threads = runtime.metrics().num_workers();
        Self {
            threads,
            yielding: Semaphore::new(threads),
            poll_micros: AtomicU32::new(0),
            runnable: AtomicUsize::new(0),
        }
    }

    /// Whether the handlers hold their threads for so long that they take turns.
    pub(super) fn are_needed(&self) -> bool {
        self.poll_micros.load(Relaxed) > MAX_QUICK_MICROS
    }

    /// Returns how many handlers may be started now. Further calls stay in the queue, which is fair among
    /// callers and knows their deadlines.
    pub(super) fn room(&self) -> usize {
        if self.are_needed() {
            (2 * self.threads).saturating_sub(self.runnable.load(SeqCst))
        } else {
            usize::MAX
        }
    }

    pub(super) fn on_polled(&self, time: Duration) {
        let micros = time.min(MAX_COUNTED_POLL).as_micros() as u32;
        // A sample that another thread overwrites is not missed.
        self.poll_micros.store((self.poll_micros.load(Relaxed) * 15 + micros) / 16, Relaxed);
    }

    /// Counts a handler that is about to [take](Self::take) its turn.
    pub(super) fn add_runnable(&self) {
        self.runnable.fetch_add(1, SeqCst);
    }

    /// Waits until a runnable handler may be polled. Returns whether it had to.
    pub(super) async fn take(&self) -> bool {
        let _runnable = Runnable(&self.runnable);
        let is_needed = self.are_needed();
        if is_needed {
            let _permit = self.yielding.acquire().await;
            // In a task of its own, since a second poll of this one would end a yield early.
            _ = tokio::spawn(yield_now()).await;
        }
        is_needed
    }
}

impl Drop for Runnable<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

/// The longest poll that needs no turn: 256 of them delay a probe by 50 ms.
const MAX_QUICK_MICROS: u32 = 200;

/// A longer poll counts as this long, so that one pause of the process is soon forgotten.
const MAX_COUNTED_POLL: Duration = Duration::from_millis(50);
