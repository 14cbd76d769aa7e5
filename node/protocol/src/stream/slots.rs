//! The limit of the streams that one protocol accepts.
//!
//! A stream ends at its opener first. The next open of that node can arrive before the last ack, or before the
//! handler has had its turn to return. So an open that finds no room waits for the slot of a stream that is ending.
//! The limit itself is never exceeded, and no more opens wait than streams are ending.

use std::{collections::BTreeMap, fmt, mem::take, ops::Deref, sync::Arc, time::Duration};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::driver::Driver;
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
    concurrency: usize,
    state: Mutex<State>,
}

/// Counts a stream until it is dropped.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    key: Key,
    from: Origin,
}

/// The slot of a stream, as its handler and its handle share it.
///
/// Once both are gone, a stream that still sends is an orphan. So a caller that does not ack keeps no other one
/// out, and the number of its streams is still bounded.
pub(crate) struct HandlerSlot(pub(super) Arc<Slot>);

/// What an open gets unless it is refused at once.
pub(crate) enum Place {
    Taken(HandlerSlot),
    Awaited(AwaitedSlot),
}

/// A slot that is about to become free.
pub(crate) struct AwaitedSlot {
    granted: oneshot::Receiver<HandlerSlot>,
    limit: Limit,
}

/// The limit that a stream would exceed, with the concurrency of its protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Concurrency(usize),
    Orphans(usize),
    Share(usize),
}

struct State {
    handlers: Handlers,
    stats: ProtocolStats,
    streams: BTreeMap<Key, (Origin, Progress)>,
    /// The opens that wait for a slot, the oldest first.
    waiting: Vec<(Origin, oneshot::Sender<HandlerSlot>)>,
    logged: Vec<Limit>,
}

enum Progress {
    Open(Arc<Driver>),
    /// The stream has ended at this time, and its handler has not returned yet.
    Ended(Instant),
}

impl Slots {
    pub(crate) fn new(max: usize, cancellation: Cancellation, tasks: Arc<Tasks>) -> Arc<Self> {
        let state = Mutex::new(State {
            handlers: Handlers::new(max, share(max), MIN_ORPHAN_TIME),
            stats: ProtocolStats::default(),
            streams: BTreeMap::new(),
            waiting: Vec::new(),
            logged: Vec::new(),
        });
        Arc::new_cyclic(|this| Self {
            registration: Registration::new(WeakProtocol::Streams(this.clone())),
            tasks,
            cancellation,
            concurrency: max,
            state,
        })
    }

    pub(crate) fn with_handlers<T>(&self, access: impl FnOnce(&mut Handlers) -> T) -> T {
        access(&mut self.state.lock().handlers)
    }

    /// Takes a slot, or a place among the opens that wait for one.
    pub(crate) fn take(self: &Arc<Self>, from: Origin) -> Result<Place, Limit> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let limit = match self.try_take(&mut state.handlers, from, now) {
            Ok(slot) => return Ok(Place::Taken(slot)),
            Err(limit) => limit,
        };
        state.waiting.retain(|(_, waiter)| !waiter.is_closed());
        let competes = |other: &Origin| !matches!(limit, Limit::Share(_)) || *other == from;
        let ahead = state.waiting.iter().filter(|(other, _)| competes(other)).count();
        let streams = state.streams.values().filter(|(other, _)| competes(other));
        if streams.filter(|(_, stream)| stream.is_ending(now)).count() <= ahead {
            return Err(limit);
        }
        let (waiter, granted) = oneshot::channel();
        state.waiting.push((from, waiter));
        Ok(Place::Awaited(AwaitedSlot { granted, limit }))
    }

    /// Returns true for the first refusal at each limit.
    pub(crate) fn is_first_refusal(&self, limit: Limit) -> bool {
        let logged = &mut self.state.lock().logged;
        let is_first = !logged.contains(&limit);
        if is_first {
            logged.push(limit);
        }
        is_first
    }

    pub(crate) fn count(&self, status: Status) {
        self.state.lock().stats.count(status);
    }

    pub(crate) fn stats(&self) -> ProtocolStats {
        let state = self.state.lock();
        ProtocolStats { running: state.handlers.len(), ..state.stats.clone() }
    }

    fn try_take(
        self: &Arc<Self>,
        handlers: &mut Handlers,
        from: Origin,
        now: Instant,
    ) -> Result<HandlerSlot, Limit> {
        if !handlers.has_room() {
            Err(Limit::Concurrency(self.concurrency))
        } else if !handlers.has_room_for_stream(from, now) {
            Err(Limit::Share(self.concurrency))
        } else if !handlers.make_room(now) {
            Err(Limit::Orphans(self.concurrency))
        } else {
            // Only calls are looked up by their id.
            let key = handlers.add(from, 0);
            Ok(HandlerSlot(Arc::new(Slot { slots: self.clone(), key, from })))
        }
    }

    /// Passes the room that has become free to the opens that wait, so that no later one takes it.
    fn grant(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let mut granted = Vec::new();
        for (from, waiter) in take(&mut state.waiting) {
            if waiter.is_closed() {
                continue;
            }
            match self.try_take(&mut state.handlers, from, Instant::now()) {
                Ok(slot) => granted.push((waiter, slot)),
                Err(_) => state.waiting.push((from, waiter)),
            }
        }
        // A slot whose open has just given up is dropped here, which takes the lock.
        drop(state);
        granted.into_iter().for_each(|(waiter, slot)| drop(waiter.send(slot)));
    }
}

impl AwaitedSlot {
    /// Waits for the slot, for `max` at most.
    pub(crate) async fn wait(self, max: Duration) -> Result<HandlerSlot, Limit> {
        let granted = timeout(ENDING_TIMEOUT.min(max), self.granted).await;
        granted.ok().and_then(Result::ok).ok_or(self.limit)
    }
}

impl Slot {
    pub(crate) fn handler(&self) -> HandlerId {
        self.slots.registration.handler(self.key)
    }

    pub(crate) fn count(&self, status: Status) {
        self.slots.count(status);
    }

    /// Notes the stream that has this slot. Its task has to call [`on_ended`](Self::on_ended).
    pub(super) fn on_started(&self, driver: Arc<Driver>, metadata: &Metadata) {
        let mut state = self.slots.state.lock();
        state.streams.insert(self.key, (self.from, Progress::Open(driver)));
        state.handlers.metadata(self.key).into_iter().for_each(|own| own.clone_from(metadata));
    }

    pub(super) fn on_ended(&self) {
        let ended = (self.from, Progress::Ended(Instant::now()));
        self.slots.state.lock().streams.insert(self.key, ended);
    }

    /// Notes that the stream has failed, or that its handler has ended. It then counts only for its own caller.
    pub(crate) fn orphan(&self) {
        let mut state = self.slots.state.lock();
        state.handlers.orphan(self.key, Instant::now());
        self.slots.grant(state);
    }

    /// Waits until the handler has to be dropped, and counts that.
    pub(crate) async fn cancelled(&self) {
        let phases = self.slots.state.lock().handlers.watch(self.key);
        self.slots.cancellation.due(phases).await;
        self.slots.state.lock().stats.cancelled += 1;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.slots.state.lock();
        state.handlers.remove(self.key);
        // The driver may hold the last reference to the handlers of the node, so it is dropped without the lock.
        let _stream = state.streams.remove(&self.key);
        self.slots.grant(state);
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

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Concurrency(max) => write!(
                f,
                "it has as many streams as the concurrency of the protocol allows, which is {max}"
            ),
            Self::Orphans(max) => write!(
                f,
                "with those whose streams have ended, it runs twice as many handlers as the protocol's \
                 concurrency of {max}"
            ),
            Self::Share(max) => write!(
                f,
                "one member may have {} streams, three quarters of the protocol's concurrency of {max}, and each \
                 counts until its handler returns",
                share(max)
            ),
        }?;
        f.write_str("; open fewer at a time, or raise Protocol::concurrency")
    }
}

impl Progress {
    /// Whether the opener may take the stream for ended, and its slot is likely to become free.
    fn is_ending(&self, now: Instant) -> bool {
        let since = match self {
            Self::Open(driver) => driver.ending_since(now),
            Self::Ended(since) => Some(*since),
        };
        since.is_some_and(|since| now.saturating_duration_since(since) < ENDING_TIMEOUT)
    }
}

/// Returns how many streams one peer may have.
fn share(concurrency: usize) -> usize {
    concurrency - concurrency / 4
}

/// How long the handler of a failed stream runs before it may be dropped for a new one. Its caller may have
/// sent all its bytes, and relies on their being handled. Until then, new streams get `Busy`.
const MIN_ORPHAN_TIME: Duration = Duration::from_secs(10);
/// How long a stream counts as ending, and an open waits for its slot. That allows for a lost ack. A handler that
/// takes longer has work of its own, and the open gets `Busy`.
const ENDING_TIMEOUT: Duration = Duration::from_secs(1);
