//! Wakes the task of a conn, and polls only those of its parts that were woken.
//!
//! The task waits for a dozen things, and a frame concerns one of them. With many conns, the others are not in
//! the processor's cache.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use rumormill_primitives::sync::Mutex;

/// The wake-ups of the task of one conn.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    task: Activity,
    waker: Mutex<Option<Waker>>,
    is_woken: [AtomicBool; 4],
    /// Only a write loop that waits for a change is woken by one. It would end a yield early otherwise.
    write_loop: Activity,
}

/// A part of the task.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    /// What ends the conn from outside.
    Close,
    Write,
    Read,
    Stall,
}

/// Whether a loop runs, has to run again, or waits.
#[derive(Debug, Default)]
struct Activity(AtomicU8);

struct PartWaker {
    wakeups: Arc<Wakeups>,
    part: Part,
}

impl Wakeups {
    /// Runs the future that has the parts. `yield_now` and tokio's budget still yield, since they wake only after
    /// the poll.
    ///
    /// The parts wake each other. tokio takes a task that has woken itself for one that yields, and wakes another
    /// thread for it, which costs more than most frames. So they are polled again here.
    pub(crate) async fn run<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        let mut known = Waker::noop().clone();
        poll_fn(|context| {
            if !known.will_wake(context.waker()) {
                known.clone_from(context.waker());
                *self.waker.lock() = Some(known.clone());
            }
            for _ in 0..MAX_POLLS {
                self.task.begin();
                let polled = future.as_mut().poll(context);
                if polled.is_ready() || self.task.try_wait() {
                    return polled;
                }
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    /// Runs a part, inside of [`run`](Self::run). It is polled once, and then only after it has used its waker.
    pub(crate) async fn part<F: Future>(
        self: &Arc<Self>,
        part: Part,
        mut future: Pin<&mut F>,
    ) -> F::Output {
        let waker = Waker::from(Arc::new(PartWaker { wakeups: self.clone(), part }));
        let is_woken = &self.is_woken[part as usize];
        is_woken.store(true, SeqCst);
        poll_fn(|_| {
            if is_woken.load(SeqCst) && is_woken.swap(false, SeqCst) {
                future.as_mut().poll(&mut Context::from_waker(&waker))
            } else {
                Poll::Pending
            }
        })
        .await
    }

    /// Has the write loop take another step.
    pub(crate) fn on_change(&self) {
        if self.write_loop.notify() {
            self.wake(Part::Write);
        }
    }

    /// Notes that the write loop begins a step, which sees all changes so far.
    pub(crate) fn begin_step(&self) {
        self.write_loop.begin();
    }

    /// Whether anything has changed since the last step. If not, the next change wakes [`Part::Write`].
    pub(crate) fn poll_change(&self) -> Poll<()> {
        if self.write_loop.try_wait() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Whether the write loop takes another step anyway.
    pub(crate) fn is_step_due(&self) -> bool {
        self.write_loop.0.load(SeqCst) == NOTIFIED
    }

    /// Whether the write loop waits for a change.
    pub(crate) fn awaits_change(&self) -> bool {
        self.write_loop.0.load(SeqCst) == WAITING
    }

    fn wake(&self, part: Part) {
        self.is_woken[part as usize].store(true, SeqCst);
        if self.task.notify() {
            // The task may run at once, and must not find the lock taken.
            let waker = self.waker.lock().clone();
            waker.into_iter().for_each(Waker::wake);
        }
    }
}

impl Activity {
    fn begin(&self) {
        self.0.store(RUNNING, SeqCst);
    }

    /// Has the loop run again. Returns whether it waits, and has to be woken for that.
    fn notify(&self) -> bool {
        self.0.load(SeqCst) != NOTIFIED && self.0.swap(NOTIFIED, SeqCst) == WAITING
    }

    /// Notes that the loop waits. Returns false if it has to run again instead.
    fn try_wait(&self) -> bool {
        self.0.compare_exchange(RUNNING, WAITING, SeqCst, SeqCst) != Err(NOTIFIED)
    }
}

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wakeups.wake(self.part);
    }
}

const RUNNING: u8 = 0;
const NOTIFIED: u8 = 1;
const WAITING: u8 = 2;

/// The polls in a row after which other tasks run.
const MAX_POLLS: usize = 4;

#[cfg(test)]
mod tests {
    use std::{
        cell::{Cell, RefCell},
        pin::pin,
        sync::atomic::AtomicUsize,
    };

    use super::*;

    /// Counts how often it is woken.
    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    impl Task {
        fn poll(self: &Arc<Self>, future: Pin<&mut impl Future>) {
            assert!(future.poll(&mut Context::from_waker(&self.clone().into())).is_pending());
        }

        fn take_wakes(&self) -> usize {
            self.0.swap(0, SeqCst)
        }
    }

    /// Polls a part once that wakes itself so often, and then is woken from outside. Returns how often it was
    /// polled, and how often its task was woken before and after that.
    fn poll_once(self_wakes: usize) -> [usize; 3] {
        let wakeups = Arc::new(Wakeups::default());
        let polls = Cell::new(0);
        let waker = RefCell::new(None);
        let future = pin!(poll_fn(|context| {
            polls.set(polls.get() + 1);
            if polls.get() <= self_wakes {
                context.waker().wake_by_ref();
            }
            waker.replace(Some(context.waker().clone()));
            Poll::<()>::Pending
        }));
        let part = pin!(wakeups.part(Part::Read, future));
        let task = Arc::new(Task::default());
        task.poll(pin!(wakeups.run(part)));
        let before = task.take_wakes();
        waker.take().unwrap().wake();
        [polls.get(), before, task.take_wakes()]
    }

    #[test]
    fn only_a_wake_from_outside_or_after_the_last_poll_wakes_the_task() {
        assert_eq!(poll_once(0), [1, 0, 1]);
        assert_eq!(poll_once(MAX_POLLS - 1), [MAX_POLLS, 0, 1]);
        assert_eq!(poll_once(usize::MAX), [MAX_POLLS, 1, 0]);
    }

    #[test]
    fn a_part_is_polled_only_after_its_own_wake_which_reaches_the_latest_task() {
        let wakeups = Arc::new(Wakeups::default());
        let wakers = RefCell::new(Vec::new());
        let future = pin!(poll_fn(|context| {
            wakers.borrow_mut().push(context.waker().clone());
            Poll::<()>::Pending
        }));
        let part = pin!(wakeups.part(Part::Read, future));
        let mut whole = pin!(wakeups.run(part));
        for task in [Arc::new(Task::default()), Arc::default()] {
            task.poll(whole.as_mut());
            wakeups.wake(Part::Stall);
            assert_eq!(task.take_wakes(), 1);
            task.poll(whole.as_mut());
            let [of_only_poll] = wakers.take().try_into().unwrap();
            of_only_poll.wake();
            assert_eq!(task.take_wakes(), 1);
        }
    }

    #[test]
    fn a_change_during_a_step_is_kept_and_only_a_later_one_wakes() {
        let wakeups = Wakeups::default();
        let is_woken = || wakeups.is_woken[Part::Write as usize].swap(false, SeqCst);
        wakeups.begin_step();
        wakeups.on_change();
        assert!(!is_woken() && wakeups.poll_change().is_ready());
        wakeups.begin_step();
        assert!(wakeups.poll_change().is_pending() && wakeups.poll_change().is_pending());
        wakeups.on_change();
        assert!(is_woken() && wakeups.poll_change().is_ready());
    }
}
