//! The limit of the streams that one protocol accepts.

use std::{ops::Deref, sync::Arc, time::Duration};

use rumormill_primitives::sync::Mutex;
use tokio::time::Instant;

use crate::{
    caller::{HandlerId, Registration, WeakProtocol},
    handlers::{Cancellation, Handlers, Key, Origin},
    metadata::Metadata,
    stats::ProtocolStats,
    tasks::Tasks,
    wire::Status,
};

/// Counts the streams of a protocol. One peer gets at most three quarters of the limit.
pub(crate) struct Slots {
    registration: Registration,
    pub(crate) tasks: Arc<Tasks>,
    cancellation: Cancellation,
    state: Mutex<(Handlers, ProtocolStats)>,
}

/// Counts a stream until it is dropped.
pub(crate) struct Slot(Arc<Slots>, Key);

/// The slot of a stream, as its handler and its handle share it.
///
/// Once both are gone, a stream that still sends is an orphan. So a caller that does not ack keeps no other one
/// out, and the number of its streams is still bounded.
pub(crate) struct HandlerSlot(pub(super) Arc<Slot>);

impl Slots {
    pub(crate) fn new(max: usize, cancellation: Cancellation, tasks: Arc<Tasks>) -> Arc<Self> {
        let handlers = Handlers::new(max, max - max / 4, MIN_ORPHAN_TIME);
        Arc::new_cyclic(|this| Self {
            registration: Registration::new(WeakProtocol::Streams(this.clone())),
            tasks,
            cancellation,
            state: Mutex::new((handlers, ProtocolStats::default())),
        })
    }

    pub(crate) fn with_handlers<T>(&self, access: impl FnOnce(&mut Handlers) -> T) -> T {
        access(&mut self.state.lock().0)
    }

    pub(crate) fn take(
        self: &Arc<Self>,
        from: Origin,
        id: u64,
        metadata: &Metadata,
    ) -> Option<HandlerSlot> {
        let (handlers, _) = &mut *self.state.lock();
        let now = Instant::now();
        let has_room = handlers.has_room_for_stream(from, now) && handlers.make_room(now);
        let key = has_room.then(|| handlers.add(from, id))?;
        handlers.metadata(key)?.clone_from(metadata);
        Some(HandlerSlot(Arc::new(Slot(self.clone(), key))))
    }

    pub(crate) fn count(&self, status: Status) {
        self.state.lock().1.count(status);
    }

    pub(crate) fn stats(&self) -> ProtocolStats {
        let (handlers, stats) = &*self.state.lock();
        ProtocolStats { running: handlers.len(), ..stats.clone() }
    }
}

impl Slot {
    pub(crate) fn handler(&self) -> HandlerId {
        self.0.registration.handler(self.1)
    }

    pub(crate) fn count(&self, status: Status) {
        self.0.count(status);
    }

    /// Notes that the stream has failed, or that its handler has ended. It then counts only for its own caller.
    pub(crate) fn orphan(&self) {
        self.0.state.lock().0.orphan(self.1, Instant::now());
    }

    /// Waits until the handler has to be dropped, and counts that.
    pub(crate) async fn cancelled(&self) {
        let phases = self.0.state.lock().0.watch(self.1);
        self.0.cancellation.due(phases).await;
        self.0.state.lock().1.cancelled += 1;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.state.lock().0.remove(self.1);
    }
}

impl Deref for HandlerSlot {
    type Target = Slot;

    fn deref(&self) -> &Slot {
        &self.0
    }
}

impl Drop for HandlerSlot {
    fn drop(&mut self) {
        self.orphan();
    }
}

/// How long the handler of a failed stream runs before it may be dropped for a new one. Its caller may have
/// sent all its bytes, and relies on their being handled. Until then, new streams get `Busy`.
const MIN_ORPHAN_TIME: Duration = Duration::from_secs(10);
