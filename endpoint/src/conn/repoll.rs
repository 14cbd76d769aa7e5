//! Polls a future again at once if it is woken while it is polled.
//!
//! The read loop and the write loop of a conn share a task, and wake each other. tokio takes a task that
//! has woken itself for one that yields, and wakes another thread for it, which costs more than most frames.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
};

use rumormill_transport_api::sync::Mutex;

/// Runs `future`. `yield_now` and tokio's budget still yield, since they wake only after the poll.
pub(super) async fn repoll<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let shared = Arc::new(Shared::default());
    let own = Waker::from(shared.clone());
    poll_fn(|context| {
        *shared.0.lock() = State::Polled;
        for _ in 0..MAX_POLLS {
            let polled = future.as_mut().poll(&mut Context::from_waker(&own));
            let mut state = shared.0.lock();
            if polled.is_ready() || matches!(*state, State::Polled) {
                *state = State::Waiting(context.waker().clone());
                return polled;
            }
            *state = State::Polled;
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[derive(Default)]
struct Shared(Mutex<State>);

#[derive(Default)]
enum State {
    #[default]
    Polled,
    Woken,
    Waiting(Waker),
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let before = std::mem::replace(&mut *self.0.lock(), State::Woken);
        if let State::Waiting(task) = before {
            task.wake();
        }
    }
}

/// The polls in a row after which other tasks run.
const MAX_POLLS: usize = 4;

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    /// Polls a future once that wakes itself so often, and then is woken from outside. Returns how often
    /// it was polled, and how often its task was woken before and after that.
    fn poll_once(self_wakes: usize) -> [usize; 3] {
        let (wakes, mut polls, waker) = (Arc::new(Wakes::default()), 0, Mutex::new(None));
        let future = pin!(poll_fn(|context| {
            polls += 1;
            if polls <= self_wakes {
                context.waker().wake_by_ref();
            }
            *waker.lock() = Some(context.waker().clone());
            Poll::<()>::Pending
        }));
        let task = Waker::from(wakes.clone());
        assert!(pin!(repoll(future)).poll(&mut Context::from_waker(&task)).is_pending());
        let before = wakes.0.load(SeqCst);
        waker.lock().take().unwrap().wake();
        [polls, before, wakes.0.load(SeqCst)]
    }

    #[test]
    fn only_a_wake_from_outside_or_after_the_last_poll_wakes_the_task() {
        assert_eq!(poll_once(0), [1, 0, 1]);
        assert_eq!(poll_once(MAX_POLLS - 1), [MAX_POLLS, 0, 1]);
        assert_eq!(poll_once(usize::MAX), [MAX_POLLS, 1, 1]);
    }
}
