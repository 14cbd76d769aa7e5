//! Shares the threads of the runtime between handlers that compute and all other tasks.
//!
//! tokio looks at its sockets and timers when a thread runs out of tasks, or after 61 of them. With hundreds of
//! runnable handlers of some milliseconds each, a probe would take seconds, and the node would be declared
//! failed. So each poll of such a handler needs a permit, and a task that yields adds permits after each look.
//!
//! If other tasks keep the runtime busy, such a round takes long anyway, and one poll in each would starve the
//! handlers. So they get as much time in a round as the other tasks take, which about doubles the wait of a probe.

use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{
            AtomicU32, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
    thread,
    time::Duration,
};

use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
    task::yield_now,
    time::Instant,
};

thread_local! {
    /// The time for which the handlers of all nodes and protocols have held this thread. If they took each other for
    /// other tasks, each would match the time of the others, and the rounds would grow without end.
    static HANDLER_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// How often a refiller has had its turn on this thread.
    static REFILLS: Cell<u64> = const { Cell::new(0) };
}

/// The turns of one protocol's handlers on the threads of the runtime.
pub(super) struct Turns {
    threads: usize,
    /// A permit for each poll that may begin now.
    polls: Semaphore,
    /// Limits the tasks that add those to one for each thread.
    refillers: Arc<Semaphore>,
    /// The moving average of the time of a poll, in microseconds.
    poll_micros: AtomicU32,
    /// The handlers that are spawned or woken, and have not had their turn.
    runnable: AtomicUsize,
}

/// Counts a handler as runnable until it is dropped.
struct Runnable<'a>(&'a AtomicUsize);

impl Turns {
    pub(super) fn new(runtime: &Handle) -> Arc<Self> {
        let threads = runtime.metrics().num_workers();
        Arc::new(Self {
            threads,
            polls: Semaphore::new(0),
            refillers: Arc::new(Semaphore::new(threads)),
            poll_micros: AtomicU32::new(0),
            runnable: AtomicUsize::new(0),
        })
    }

    /// Whether the handlers hold their threads for so long that they take turns.
    pub(super) fn are_needed(&self) -> bool {
        self.poll_micros.load(Relaxed) > MAX_QUICK_MICROS
    }

    /// Returns how many handlers may be started now. Further calls stay in the queue, which is fair among
    /// callers and knows their deadlines.
    pub(super) fn room(&self) -> usize {
        if self.are_needed() {
            (2 * self.threads + self.polls.available_permits())
                .saturating_sub(self.runnable.load(SeqCst))
        } else {
            usize::MAX
        }
    }

    pub(super) fn on_polled(&self, time: Duration) {
        let micros = time.min(MAX_COUNTED_POLL).as_micros() as u32;
        // A sample that another thread overwrites is not missed.
        self.poll_micros.store((self.poll_micros.load(Relaxed) * 15 + micros) / 16, Relaxed);
        HANDLER_TIME.set(HANDLER_TIME.get() + time);
    }

    /// Counts a handler that is about to [take](Self::take) its turn.
    pub(super) fn add_runnable(&self) {
        self.runnable.fetch_add(1, SeqCst);
    }

    /// Waits until a runnable handler may be polled. Returns whether it had to take a turn.
    pub(super) async fn take(self: &Arc<Self>) -> bool {
        let _runnable = Runnable(&self.runnable);
        let is_needed = self.are_needed();
        if is_needed {
            // Boxed, since the future of each handler is moved, and few of them get here.
            Box::pin(self.wait_for_permit()).await;
        }
        is_needed
    }

    async fn wait_for_permit(self: &Arc<Self>) {
        // A refill takes a round, so it begins before the permits run out.
        let mut refiller = self.refillers.clone().try_acquire_owned().ok();
        loop {
            if let Some(refiller) = refiller {
                tokio::spawn(self.clone().refill(refiller));
            }
            tokio::select! {
                biased;
                permit = self.polls.acquire() => return permit.expect("invariant: it is never closed").forget(),
                // The last refiller may have ended just before this handler began to wait.
                free = self.refillers.clone().acquire_owned() => refiller = free.ok(),
            }
        }
    }

    /// Adds permits after each round of the runtime, until they are no longer used.
    async fn refill(self: Arc<Self>, _refiller: OwnedSemaphorePermit) {
        let mut rounds = [0; 4];
        let mut is_used = true;
        while std::mem::take(&mut is_used) {
            for index in 0..rounds.len() {
                rounds[index] = self.time_of_others().await;
                // The longest round may be a pause of the whole process, and tokio ends some yields at once.
                let mut sorted = rounds;
                sorted.sort_unstable();
                let [.., second_longest, _] = sorted;
                is_used |= self.top_up(second_longest);
            }
        }
    }

    /// Yields for a round, and returns this refiller's share of the microseconds in which no handler has held the
    /// thread. Those include the work around each poll, so if each protocol matched all of them, rounds would grow.
    async fn time_of_others(&self) -> u64 {
        let start = Instant::now();
        let thread = thread::current().id();
        let before = HANDLER_TIME.get();
        let refills = REFILLS.get();
        yield_now().await;
        REFILLS.set(REFILLS.get() + 1);
        // Another thread has taken this task, so that one had nothing to do.
        if thread::current().id() != thread {
            return 0;
        }
        let others = start.elapsed().saturating_sub(HANDLER_TIME.get() - before);
        others.as_micros() as u64 / (REFILLS.get() - refills)
    }

    /// Adds the permits of one thread: one, and those for so much time. Returns whether any were missing.
    fn top_up(&self, micros: u64) -> bool {
        let poll_micros = self.poll_micros.load(Relaxed).max(MAX_QUICK_MICROS);
        let share = 1 + (micros / u64::from(poll_micros)) as usize;
        let missing = (share * self.threads).saturating_sub(self.polls.available_permits());
        self.polls.add_permits(share.min(missing));
        missing > 0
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

#[cfg(test)]
mod tests {
    use tokio::{task::JoinSet, time::advance};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn protocols_on_one_thread_share_the_time_of_a_round() {
        let start = Instant::now();
        let _other_task = tokio::spawn(async {
            loop {
                advance(Duration::from_millis(8)).await;
            }
        });
        let refiller = |_| async {
            let turns = Turns::new(&Handle::current());
            let mut micros = 0;
            for _ in 0..40 {
                micros += turns.time_of_others().await;
            }
            Duration::from_micros(micros)
        };
        let shares = (0..8).map(refiller).collect::<JoinSet<_>>().join_all().await;
        let ratio = shares.iter().sum::<Duration>().div_duration_f64(start.elapsed());
        assert!((0.5..2.0).contains(&ratio), "{ratio}");
    }
}
