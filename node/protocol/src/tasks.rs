//! The tasks of a node's protocols: where they run, when they end, and which of them a leave waits for.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering::SeqCst},
    },
};

use rumormill_primitives::sync::Mutex;
use tokio::{runtime::Handle, sync::Notify, time::Instant};

use crate::{compression::CompressionTable, send_queue::SendQueues};

/// What all tasks of a node's protocols share.
pub(crate) struct Tasks {
    /// The runtime of the node. That of a caller may end with its call.
    pub(crate) runtime: Handle,
    pub(crate) send_queues: Arc<SendQueues>,
    pub(crate) compression: CompressionTable,
    is_closed: AtomicBool,
    /// Wakes the tasks in order. A `watch` would not, and a simulation would not repeat.
    on_close: Notify,
    is_draining: AtomicBool,
    /// Whether callers choose other members. Unlike the drain of a leave, this refuses nothing, and can end.
    has_handed_over: AtomicBool,
    /// How often that has begun.
    hand_overs: AtomicU32,
    on_drain: Notify,
    /// When a drain stops waiting.
    drain_end: Mutex<Option<Instant>>,
    /// The streams and the refused calls of those protocols of the program that have any.
    work: Mutex<BTreeMap<Box<str>, UnfinishedWork>>,
    /// The streams for which a drain waits.
    awaited_streams: AtomicUsize,
    /// Notified during a drain, when there may be nothing left to wait for.
    pub(crate) idle: Notify,
}

/// What a protocol would lose if its node closed now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnfinishedWork {
    /// The queued calls that a drain has refused, since it has no time left for them.
    pub refused_calls: usize,
    /// The calls that the node has accepted, and whose reply it has not queued yet.
    pub calls: usize,
    /// The streams that are open, or whose handler runs.
    pub streams: usize,
}

/// Counts a stream until it is dropped.
pub(crate) struct TrackedStream {
    tasks: Arc<Tasks>,
    protocol: Box<str>,
    /// Whether it has begun before a drain. Later streams could keep the drain from ever ending.
    pub(crate) is_awaited: bool,
}

impl Tasks {
    pub(crate) fn new(runtime: Handle) -> Self {
        Self {
            send_queues: SendQueues::new(runtime.clone()),
            compression: CompressionTable::default(),
            runtime,
            is_closed: AtomicBool::new(false),
            on_close: Notify::new(),
            is_draining: AtomicBool::new(false),
            has_handed_over: AtomicBool::new(false),
            hand_overs: AtomicU32::new(0),
            on_drain: Notify::new(),
            drain_end: Mutex::default(),
            work: Mutex::default(),
            awaited_streams: AtomicUsize::new(0),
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

    pub(crate) fn begin_drain(&self, until: Instant) {
        *self.drain_end.lock() = Some(until);
        self.is_draining.store(true, SeqCst);
        self.on_drain.notify_waiters();
    }

    pub(crate) fn set_handed_over(&self, has_handed_over: bool) {
        self.has_handed_over.store(has_handed_over, SeqCst);
        if has_handed_over {
            self.hand_overs.fetch_add(1, SeqCst);
            self.on_drain.notify_waiters();
        }
    }

    /// Returns what a call or a stream that begins now passes to [`draining`](Self::draining).
    pub(crate) fn hand_overs(&self) -> u32 {
        self.hand_overs.load(SeqCst)
    }

    /// Waits until callers choose other members, a drain has begun, or the protocols are closed.
    ///
    /// The hand-overs before a call do not count. Its caller has chosen this node regardless, and would only call
    /// again at once.
    pub(crate) async fn draining(self: Arc<Self>, earlier_hand_overs: u32) {
        let notified = self.on_drain.notified();
        let has_handed_over =
            self.has_handed_over.load(SeqCst) && self.hand_overs() != earlier_hand_overs;
        if !self.is_draining() && !has_handed_over {
            self.until_closed(notified).await;
        }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(SeqCst)
    }

    /// When the drain stops waiting; `None` before a drain, and that takes no lock.
    pub(crate) fn drain_end(&self) -> Option<Instant> {
        if self.is_draining() { *self.drain_end.lock() } else { None }
    }

    /// Notes that a protocol has no work left.
    pub(crate) fn on_idle(&self) {
        if self.is_draining() {
            self.idle.notify_waiters();
        }
    }

    pub(crate) fn track_stream(self: &Arc<Self>, protocol: &str) -> TrackedStream {
        self.work.lock().entry(protocol.into()).or_default().streams += 1;
        // Counted first, so that a drain either waits for this stream or is noticed here.
        self.awaited_streams.fetch_add(1, SeqCst);
        let is_awaited = !self.is_draining();
        if !is_awaited {
            self.release_awaited_stream();
        }
        TrackedStream { tasks: self.clone(), protocol: protocol.into(), is_awaited }
    }

    pub(crate) fn count_refused(&self, protocol: &str, calls: usize) {
        if calls > 0 {
            self.work.lock().entry(protocol.into()).or_default().refused_calls += calls;
        }
    }

    /// Returns the streams and the refused calls of each protocol that has any.
    pub(crate) fn work(&self) -> BTreeMap<Box<str>, UnfinishedWork> {
        self.work.lock().clone()
    }

    pub(crate) fn awaited_streams(&self) -> usize {
        self.awaited_streams.load(SeqCst)
    }

    fn release_awaited_stream(&self) {
        if self.awaited_streams.fetch_sub(1, SeqCst) == 1 {
            self.on_idle();
        }
    }
}

impl Drop for TrackedStream {
    fn drop(&mut self) {
        let mut all = self.tasks.work.lock();
        let work = all.get_mut(&self.protocol).expect("invariant: the stream was counted");
        work.streams -= 1;
        if *work == UnfinishedWork::default() {
            all.remove(&self.protocol);
        }
        drop(all);
        if self.is_awaited {
            self.tasks.release_awaited_stream();
        }
    }
}
