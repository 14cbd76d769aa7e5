//! Stops the tasks of a simulated node for a while, as SIGSTOP stops a process.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use rumormill_transport_api::{sync::Mutex, task::Boxed};

use crate::endpoint::Endpoint;

/// The tasks that were woken during a pause; `None` while the node runs.
#[derive(Debug, Default)]
pub(crate) struct TaskGate(Mutex<Option<Vec<Waker>>>);

type Task = Boxed<()>;

impl Endpoint {
    /// Stops all tasks of an endpoint that has a seed, and those of [`pausable`](Self::pausable).
    #[doc(hidden)]
    pub fn pause_tasks(&self) {
        self.inner.task_gate.iter().for_each(|gate| _ = gate.0.lock().get_or_insert_default());
    }

    /// Lets the tasks go on.
    #[doc(hidden)]
    pub fn resume_tasks(&self) {
        let woken = self.inner.task_gate.as_ref().and_then(|gate| gate.0.lock().take());
        woken.into_iter().flatten().for_each(Waker::wake);
    }

    /// Returns a task that is paused together with those of the endpoint.
    #[doc(hidden)]
    pub fn pausable(&self, task: Task) -> Task {
        match &self.inner.task_gate {
            Some(gate) => gate.clone().wrap(task),
            None => task,
        }
    }
}

impl TaskGate {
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
