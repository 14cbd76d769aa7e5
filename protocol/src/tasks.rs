//! The tasks of a node's protocols: where they run, when they end, and which of them a leave waits for.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};

use tokio::{runtime::Handle, sync::Notify};

/// What all tasks of a node's protocols share.
pub(crate) struct Tasks {
    /// The runtime of the node. That of a caller may end with its call.
    pub(crate) runtime: Handle,
    is_closed: AtomicBool,
    /// Wakes the tasks in order. A `watch` would not, and a simulation would not repeat.
    on_close: Notify,
    is_draining: AtomicBool,
    /// The streams of the program that are open, or whose handler runs.
    streams: AtomicUsize,
    /// Notified during a drain, when there may be nothing left to wait for.
    pub(crate) idle: Notify,
}

/// Counts a stream until it is dropped.
pub(crate) struct TrackedStream(Arc<Tasks>);

impl Tasks {
    pub(crate) fn new(runtime: Handle) -> Self {
        Self {
            runtime,
            is_closed: AtomicBool::new(false),
            on_close: Notify::new(),
            is_draining: AtomicBool::new(false),
            streams: AtomicUsize::new(0),
            idle: Notify::new(),
        }
    }

    /// Runs a task, which has to end once the protocols are closed.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, SeqCst);
        self.on_close.notify_waiters();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    /// Waits until the protocols are closed.
    pub(crate) async fn closed(&self) {
        let notified = self.on_close.notified();
        if !self.is_closed() {
            notified.await;
        }
    }

    /// Runs a future until the protocols are closed.
    pub(crate) async fn until_closed<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.closed() => None,
        }
    }

    pub(crate) fn begin_drain(&self) {
        self.is_draining.store(true, SeqCst);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(SeqCst)
    }

    /// Notes that a protocol has no work left.
    pub(crate) fn on_idle(&self) {
        if self.is_draining() {
            self.idle.notify_waiters();
        }
    }

    pub(crate) fn track_stream(self: &Arc<Self>) -> TrackedStream {
        self.streams.fetch_add(1, SeqCst);
        TrackedStream(self.clone())
    }

    pub(crate) fn streams(&self) -> usize {
        self.streams.load(SeqCst)
    }
}

impl Drop for TrackedStream {
    fn drop(&mut self) {
        if self.0.streams.fetch_sub(1, SeqCst) == 1 {
            self.0.on_idle();
        }
    }
}
