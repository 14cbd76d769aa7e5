//! Polls the drivers of quinn in the turn of the task that has woken them.
//!
//! quinn has a driver for each socket and each connection. A request and its reply pass both, the reader,
//! the program, the writer, and the connection's driver again. tokio keeps a chain of only three woken tasks
//! on one thread. For a longer one, or a task that wakes itself, it wakes another thread, which costs more
//! than a short message.
//!
//! Each driver still has its own task. It runs there if a timer or the system wakes it, and if there is enough
//! work to share among threads: many bytes, or several connections.

use std::{
    cell::RefCell,
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering::AcqRel},
    },
    task::{Context, Poll, Wake, Waker},
};

use rumormill_primitives::task::Boxed;

/// Starts the task of a driver.
pub(super) fn spawn(future: Boxed<()>) {
    let driver = Arc::new(Driver {
        state: Mutex::new(State { future: Some(future), has_ended: false }),
        is_woken: AtomicBool::new(false),
        task: OnceLock::new(),
    });
    tokio::spawn(DriverTask { waker: driver.clone().into(), driver });
}

/// Runs `work`, and then the drivers that it has woken, within the limits of a turn. The caller must hold no
/// lock of quinn.
pub(crate) fn run<T>(work: impl FnOnce() -> T) -> T {
    // Without a turn of its own, the work belongs to the one that is open, or wakes tasks.
    let Some(_open) = OpenTurn::begin() else { return work() };
    let output = work();
    while let Some(driver) = TURN.with_borrow_mut(Turn::next) {
        driver.poll_or_wake_task();
    }
    output
}

/// Counts bytes that were written, sent or received against the turn of this thread.
pub(crate) fn count_bytes(len: usize) {
    with_open_turn(|turn| turn.bytes += len);
}

thread_local! {
    static TURN: RefCell<Turn> = RefCell::default();
}

/// What a thread does within [`run`].
#[derive(Default)]
struct Turn {
    is_open: bool,
    /// The drivers that wait for a poll, at most [`MAX_WAITING`].
    waiting: VecDeque<Arc<Driver>>,
    /// Whether more have been woken than may wait.
    is_crowded: bool,
    polls: usize,
    bytes: usize,
}

impl Turn {
    /// Lets `driver` wait for a poll. Returns false if its task has to poll it.
    fn admit(&mut self, driver: &Arc<Driver>) -> bool {
        self.is_crowded |= self.waiting.len() == MAX_WAITING;
        if self.is_over() {
            return false;
        }
        self.waiting.push_back(driver.clone());
        true
    }

    /// Returns the driver to poll next.
    fn next(&mut self) -> Option<Arc<Driver>> {
        if self.is_over() {
            return None;
        }
        self.polls += 1;
        self.waiting.pop_front()
    }

    fn is_over(&self) -> bool {
        self.is_crowded || self.polls == MAX_POLLS || self.bytes > MAX_BYTES
    }
}

/// Returns `None` if this thread has no open turn.
fn with_open_turn<T>(action: impl FnOnce(&mut Turn) -> T) -> Option<T> {
    // A connection may be dropped while its thread ends, after `TURN`.
    let outcome = TURN.try_with(|turn| {
        let mut turn = turn.borrow_mut();
        turn.is_open.then(|| action(&mut turn))
    });
    outcome.ok().flatten()
}

/// Ends the turn when it is dropped, even by a panic, and leaves the waiting drivers to their tasks.
struct OpenTurn;

impl OpenTurn {
    /// Returns `None` if a turn is open already, or the thread ends.
    fn begin() -> Option<Self> {
        let begin = |turn: &RefCell<Turn>| {
            let mut turn = turn.borrow_mut();
            if turn.is_open {
                return None;
            }
            debug_assert!(turn.waiting.is_empty());
            turn.is_open = true;
            turn.is_crowded = false;
            turn.polls = 0;
            turn.bytes = 0;
            Some(Self)
        };
        TURN.try_with(begin).ok().flatten()
    }
}

impl Drop for OpenTurn {
    fn drop(&mut self) {
        TURN.with_borrow_mut(|turn| turn.is_open = false);
        while let Some(driver) = TURN.with_borrow_mut(|turn| turn.waiting.pop_front()) {
            driver.wake_task();
        }
    }
}

/// A future of quinn, which its task or any turn may poll. It is its own waker.
struct Driver {
    state: Mutex<State>,
    /// Whether a poll is due, for which it waits in a turn or its task was woken.
    is_woken: AtomicBool,
    /// Set before the first poll.
    task: OnceLock<Waker>,
}

struct State {
    /// `None` once the task has ended.
    future: Option<Boxed<()>>,
    has_ended: bool,
}

impl Driver {
    fn poll(&self, state: &mut State, waker: &Waker) -> Poll<()> {
        // The swap reads the last wake, and so orders what has caused it before this poll.
        self.is_woken.swap(false, AcqRel);
        let Some(future) = state.future.as_mut().filter(|_| !state.has_ended) else {
            return Poll::Ready(());
        };
        // This stays set if the poll panics.
        state.has_ended = true;
        let polled = future.as_mut().poll(&mut Context::from_waker(waker));
        state.has_ended = polled.is_ready();
        polled
    }

    /// Polls it on behalf of its task, which takes over if another thread polls it or if it ends.
    fn poll_or_wake_task(self: Arc<Self>) {
        let Ok(mut state) = self.state.try_lock() else { return self.wake_task() };
        let waker = Waker::from(self.clone());
        // As in its own task, a panic ends only this driver, and not that of a socket with all its connections.
        let polled = catch_unwind(AssertUnwindSafe(|| self.poll(&mut state, &waker)));
        drop(state);
        if !matches!(polled, Ok(Poll::Pending)) {
            self.wake_task();
        }
    }

    fn wake_task(&self) {
        self.task.get().expect("invariant: only a poll hands out the waker").wake_by_ref();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Driver {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_woken.swap(true, AcqRel) {
            return;
        }
        if with_open_turn(|turn| turn.admit(self)) != Some(true) {
            self.wake_task();
        }
    }
}

/// The task that owns the future of a driver.
struct DriverTask {
    driver: Arc<Driver>,
    waker: Waker,
}

impl Future for DriverTask {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // The waker of a spawned task never changes.
        self.driver.task.get_or_init(|| cx.waker().clone());
        run(|| self.driver.poll(&mut self.driver.lock(), &self.waker))
    }
}

impl Drop for DriverTask {
    fn drop(&mut self) {
        // The future holds its own waker, so it would outlive the runtime, and keep its socket open.
        let future = self.driver.lock().future.take();
        drop(future);
    }
}

/// The bytes after which a turn polls no further driver. Beyond them, it pays that one thread receives or
/// writes while another one decrypts or sends.
const MAX_BYTES: usize = 16 << 10;
/// The polls of woken drivers in one turn.
const MAX_POLLS: usize = 4;
/// The drivers that may wait in a turn: that of a connection, and that of its socket. If more are woken, the
/// tasks of all run, on as many threads as there are.
const MAX_WAITING: usize = 2;

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, iter::repeat_with};

    use rumormill_testkit::Wait;
    use tokio::{runtime::Builder, sync::mpsc, task::yield_now};

    use super::*;

    const WAIT: Wait = Wait::within(std::time::Duration::from_secs(30));

    /// A driver that takes a step for each poll, and reports its waker.
    struct Probe {
        polls: mpsc::Receiver<Waker>,
        waker: Waker,
    }

    impl Probe {
        /// `step` is called in each poll but the first.
        async fn spawn(mut step: impl FnMut(&Waker) -> Poll<()> + Send + 'static) -> Self {
            let (report, mut polls) = mpsc::channel(100);
            let mut is_first = true;
            spawn(Box::pin(poll_fn(move |cx| {
                let _ = report.try_send(cx.waker().clone());
                if std::mem::take(&mut is_first) { Poll::Pending } else { step(cx.waker()) }
            })));
            let waker = WAIT.soon(polls.recv()).await.unwrap();
            Self { polls, waker }
        }

        async fn idle() -> Self {
            Self::spawn(|_| Poll::Pending).await
        }

        /// Returns the polls since the last call. No task runs meanwhile.
        fn take_polls(&mut self) -> usize {
            repeat_with(|| self.polls.try_recv()).take_while(Result::is_ok).count()
        }

        /// Returns whether it is polled again, and not dropped.
        async fn is_polled_later(&mut self) -> bool {
            WAIT.soon(self.polls.recv()).await.is_some()
        }
    }

    #[tokio::test]
    async fn a_driver_runs_in_the_turn_that_wakes_it_and_otherwise_in_its_task() {
        let mut probe = Probe::idle().await;
        run(|| (0..3).for_each(|_| probe.waker.wake_by_ref()));
        assert_eq!(probe.take_polls(), 1);
        yield_now().await;
        assert_eq!(probe.take_polls(), 0);
        probe.waker.wake_by_ref();
        assert_eq!(probe.take_polls(), 0);
        assert!(probe.is_polled_later().await);
    }

    #[tokio::test]
    async fn a_driver_that_keeps_waking_itself_goes_on_in_its_task() {
        let mut probe = Probe::spawn(|waker| {
            waker.wake_by_ref();
            Poll::Pending
        })
        .await;
        run(|| probe.waker.wake_by_ref());
        assert_eq!(probe.take_polls(), MAX_POLLS);
        assert!(probe.is_polled_later().await);
    }

    #[tokio::test]
    async fn many_bytes_are_left_to_the_task() {
        let mut probe = Probe::idle().await;
        run(|| {
            probe.waker.wake_by_ref();
            count_bytes(MAX_BYTES + 1);
        });
        assert_eq!(probe.take_polls(), 0);
        assert!(probe.is_polled_later().await);
        run(|| probe.waker.wake_by_ref());
        assert_eq!(probe.take_polls(), 1, "the next turn counts from zero");
    }

    #[tokio::test]
    async fn many_drivers_are_left_to_their_tasks() {
        let mut probes = [Probe::idle().await, Probe::idle().await, Probe::idle().await];
        run(|| probes.iter().for_each(|probe| probe.waker.wake_by_ref()));
        assert_eq!(probes.each_mut().map(Probe::take_polls), [0; 3]);
        for probe in &mut probes {
            assert!(probe.is_polled_later().await);
        }
    }

    #[tokio::test]
    async fn a_driver_that_ends_or_panics_in_a_turn_is_dropped_and_harms_no_other() {
        let steps: [fn(&Waker) -> Poll<()>; 2] = [|_| Poll::Ready(()), |_| panic!("in a driver")];
        for step in steps {
            let mut probes = [Probe::spawn(step).await, Probe::idle().await];
            run(|| probes.iter().for_each(|probe| probe.waker.wake_by_ref()));
            assert_eq!(probes.each_mut().map(Probe::take_polls), [1, 1]);
            assert!(!probes[0].is_polled_later().await);
        }
    }

    #[tokio::test]
    async fn a_driver_that_is_being_polled_is_polled_again_by_its_task() {
        let mut is_woken = false;
        let mut probe = Probe::spawn(move |waker| {
            if !std::mem::replace(&mut is_woken, true) {
                std::thread::scope(|scope| drop(scope.spawn(|| run(|| waker.wake_by_ref()))));
            }
            Poll::Pending
        })
        .await;
        run(|| probe.waker.wake_by_ref());
        assert_eq!(probe.take_polls(), 1);
        assert!(probe.is_polled_later().await);
    }

    #[test]
    fn a_driver_ends_with_its_runtime_although_its_waker_lives() {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let mut probe = runtime.block_on(Probe::idle());
        drop(runtime);
        assert!(probe.polls.is_closed());
        run(|| probe.waker.wake_by_ref());
        assert_eq!(probe.take_polls(), 0);
    }
}
