//! Polls only those branches of a `select!` that were woken.
//!
//! The task of a conn waits for a dozen things, and a frame concerns one of them. With many conns, the
//! others are not in the processor's cache.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::AcqRel},
    },
    task::{Context, Poll, Wake, Waker},
};

/// A future that is polled once, and then only after it has used its waker.
pub(super) struct WhenWoken<'a, F> {
    future: Pin<&'a mut F>,
    waker: Option<(Arc<BranchWaker>, Waker)>,
}

struct BranchWaker {
    is_woken: AtomicBool,
    task: Waker,
}

impl<'a, F> WhenWoken<'a, F> {
    pub(super) fn new(future: Pin<&'a mut F>) -> Self {
        Self { future, waker: None }
    }
}

impl<F: Future> Future for WhenWoken<'_, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, waker } = self.get_mut();
        waker.take_if(|(branch, _)| !branch.task.will_wake(context.waker()));
        let (branch, waker) = waker.get_or_insert_with(|| {
            let task = context.waker().clone();
            let branch = Arc::new(BranchWaker { is_woken: AtomicBool::new(true), task });
            (branch.clone(), branch.into())
        });
        if branch.is_woken.swap(false, AcqRel) {
            future.as_mut().poll(&mut Context::from_waker(waker))
        } else {
            Poll::Pending
        }
    }
}

impl Wake for BranchWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, AcqRel) {
            self.task.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::poll_fn, pin::pin};

    use super::*;

    fn new_task() -> (Arc<BranchWaker>, Waker) {
        let task = Arc::new(BranchWaker { is_woken: false.into(), task: Waker::noop().clone() });
        (task.clone(), task.into())
    }

    #[test]
    fn a_future_is_polled_after_its_own_wake_and_by_a_new_task() {
        let wakers = RefCell::new(Vec::new());
        let future = pin!(poll_fn(|context| {
            wakers.borrow_mut().push(context.waker().clone());
            Poll::<()>::Pending
        }));
        let mut future = WhenWoken::new(future);
        for (task, waker) in [new_task(), new_task()] {
            for _ in 0..2 {
                for _ in 0..3 {
                    assert!(
                        Pin::new(&mut future).poll(&mut Context::from_waker(&waker)).is_pending()
                    );
                }
                let [of_only_poll] = wakers.take().try_into().unwrap();
                assert!(!task.is_woken.swap(false, AcqRel));
                of_only_poll.wake();
                assert!(task.is_woken.swap(false, AcqRel));
            }
        }
    }
}
