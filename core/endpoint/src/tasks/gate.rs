//! Stops the tasks of a simulated node for a while, as SIGSTOP stops a process.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use rumormill_primitives::{sync::Mutex, task::Boxed};

/// The tasks that were woken during a pause; `None` while the node runs.
#[derive(Debug, Default)]
pub(crate) struct TaskGate(Mutex<Option<Vec<Waker>>>);

type Task = Boxed<()>;

impl TaskGate {
    pub(crate) fn pause(&self) {
        self.0.lock().get_or_insert_default();
    }

    pub(crate) fn resume(&self) {
        let woken = self.0.lock().take();
        woken.into_iter().flatten().for_each(Waker::wake);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.0.lock().is_some()
    }

    pub(crate) fn wrap(self: Arc<Self>, mut task: Task) -> Task {
        Box::pin(poll_fn(move |context| {
            if let Some(woken) = &mut *self.0.lock() {
                if !woken.iter().any(|waker| waker.will_wake(context.waker())) {
                    woken.push(context.waker().clone());
                }
                return Poll::Pending;
            }
            task.as_mut().poll(context)
        }))
    }
}
