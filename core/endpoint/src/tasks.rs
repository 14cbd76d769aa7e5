//! The tasks of an endpoint, and whether it is closed.

pub(crate) mod gate;

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use rumormill_primitives::{sync::Mutex, task::boxed};
use tokio::{
    runtime::Handle,
    sync::Notify,
    task::JoinSet,
    time::{Instant, timeout_at},
};

use crate::{error::Error, tasks::gate::TaskGate};

/// Owns all tasks of an endpoint.
pub(crate) struct Tasks {
    /// The runtime on which the endpoint was started.
    pub(crate) runtime: Handle,
    /// `None` once the endpoint is aborted.
    running: Mutex<Option<JoinSet<()>>>,
    /// Only a simulated endpoint can be paused.
    pub(crate) gate: Option<Arc<TaskGate>>,
    is_closed: AtomicBool,
    closing: Notify,
}

impl Tasks {
    pub(crate) fn new(gate: Option<Arc<TaskGate>>) -> Self {
        Self {
            runtime: Handle::current(),
            running: Mutex::new(Some(JoinSet::new())),
            gate,
            is_closed: AtomicBool::new(false),
            closing: Notify::new(),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    /// Whether a simulation has stopped the tasks.
    pub(crate) fn is_paused(&self) -> bool {
        self.gate.as_ref().is_some_and(|gate| gate.is_paused())
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, SeqCst);
        self.closing.notify_waiters();
    }

    /// Closes the endpoint, and aborts all tasks.
    pub(crate) fn abort(&self) {
        self.close();
        let running = self.running.lock().take();
        drop(running);
    }

    /// Waits until the endpoint is closed. Waiting tasks are woken in order, unlike those of a
    /// `watch` channel, so that simulated runs are repeatable.
    pub(crate) async fn closed(&self) {
        let mut closing = pin!(self.closing.notified());
        // A close from here on is not missed.
        closing.as_mut().enable();
        if !self.is_closed() {
            closing.await;
        }
    }

    /// Runs `task` until it ends or is aborted with the endpoint. Does nothing if the endpoint is
    /// closed.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // The caller has nothing to tell about a task that is not needed any more.
        self.try_spawn(task).ok();
    }

    /// Like [`spawn`](Self::spawn), with an error if the endpoint is closed.
    pub(crate) fn try_spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Error> {
        if self.is_closed() {
            return Err(Error::Closed);
        }
        self.spawn_until_aborted(task);
        Ok(())
    }

    /// Like [`spawn`](Self::spawn), but also while the endpoint sends its last messages.
    pub(crate) fn spawn_until_aborted(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_in(&self.runtime, task);
    }

    /// Like [`spawn`](Self::spawn), for the task of a conn whose reader names a runtime.
    pub(crate) fn spawn_on(
        &self,
        runtime: Option<&Handle>,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        if !self.is_closed() {
            self.spawn_in(runtime.unwrap_or(&self.runtime), task);
        }
    }

    /// Polls a future of a caller as if it ran on the endpoint's runtime. The sockets and tasks that it
    /// creates then outlive the caller's runtime.
    pub(crate) async fn in_runtime<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            let _entered = self.runtime.enter();
            future.as_mut().poll(context)
        })
        .await
    }

    fn spawn_in(&self, runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        let task = boxed(task);
        if let Some(tasks) = &mut *self.running.lock() {
            while tasks.try_join_next().is_some() {}
            match &self.gate {
                Some(gate) => tasks.spawn_on(gate.clone().wrap(task), runtime),
                None => tasks.spawn_on(task, runtime),
            };
        }
    }

    /// Waits until all tasks have ended, and aborts those that still run at `deadline`.
    pub(crate) async fn join(&self, deadline: Instant) {
        loop {
            // A task may spawn another one while it is waited for.
            let tasks = self.running.lock().as_mut().map(std::mem::take);
            let Some(mut tasks) = tasks.filter(|tasks| !tasks.is_empty()) else { return };
            while let Ok(Some(_)) = timeout_at(deadline, tasks.join_next()).await {}
            tasks.shutdown().await;
        }
    }
}
