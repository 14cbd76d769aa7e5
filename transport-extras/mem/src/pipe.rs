//! One direction of one conn: messages in flight, and messages that have arrived but are not yet
//! read.
//!
//! There is no task: the receiver waits until the first message is due. Faults apply when a message
//! is sent, and the end of a stream crosses the link too, so a partition also hides a crash. Each
//! message takes some bytes of the window besides its length, which bounds the number of empty
//! ones.

use std::{
    collections::VecDeque,
    io, iter,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Batch, Error, MAX_RECV, Result};
use tokio::{sync::Notify, time::Instant};

use crate::{
    EventKind,
    link_model::{Arrival, LinkModel},
    shaper::{BUFFER_BYTES, SendBuffer},
    shared_link::{LinkState, SharedLink, Stallable, Stalled},
    wait::Due,
};

/// A queue in the order of arrival. Only its two ends operate on it: the reader waits until the
/// first message has arrived.
#[derive(Debug)]
pub(crate) struct Pipe {
    conn: u64,
    link: Arc<SharedLink>,
    window: usize,
    state: Mutex<PipeState>,
    pub(crate) readable: Notify,
    pub(crate) writable: Notify,
}

#[derive(Debug, Default)]
struct PipeState {
    /// What waits for the uplink or the downlink of a host.
    unsent: VecDeque<Payload>,
    queue: VecDeque<InTransit>,
    /// The used bytes of the window.
    used: usize,
    is_ended: bool,
    /// Once the reader is dropped: when the writer learns of it.
    reader_gone: Option<Arrival>,
    /// Since when the link blocks the messages.
    stalled_at: Option<Instant>,
    /// Since when the link back blocks the notice that the reader is dropped.
    notice_stalled_at: Option<Instant>,
}

#[derive(Debug)]
struct InTransit {
    arrival: Arrival,
    payload: Payload,
}

#[derive(Debug)]
enum Payload {
    Message(Bytes),
    End(CloseReason),
}

/// How the writer of a stream ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CloseReason {
    Closed,
    Cut,
}

/// The result of delivering a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryOutcome {
    Full,
    Gone,
    Queued,
}

impl Pipe {
    pub(crate) fn new(conn: u64, link: Arc<SharedLink>, window: usize) -> Arc<Self> {
        let state = Mutex::default();
        let readable = Notify::new();
        let writable = Notify::new();
        Arc::new(Self { conn, link, window, state, readable, writable })
    }

    pub(crate) fn link(&self) -> &Arc<SharedLink> {
        &self.link
    }

    /// Moves messages that have arrived to `into`, or returns how long to wait for one.
    pub(crate) fn take(&self, now: Instant, into: &mut Vec<Bytes>) -> Result<Due<()>> {
        let next_send = self.link.shaper(now).and_then(|(shaper, _)| shaper.next_wake(self));
        let mut state = self.lock();
        let before = into.len();
        into.extend(iter::from_fn(|| state.pop(now)).take(MAX_RECV));
        if into.len() == before {
            return state.next_wait(now, next_send);
        }
        state.shrink();
        drop(state);
        self.writable.notify_one();
        let lengths = into[before..].iter().map(Bytes::len);
        lengths.for_each(|len| self.note(now, EventKind::Delivered { len }));
        Ok(Due::Now(()))
    }

    /// Sends the messages of a stream's `backlog` from `next` on, as far as they fit, or returns
    /// how long to wait for room.
    pub(crate) fn push(
        self: &Arc<Self>,
        backlog: &Batch,
        next: &mut usize,
        now: Instant,
    ) -> Result<Due<()>> {
        self.write(now, |state| {
            while let Some(message) = backlog.get(*next) {
                match state.reader_gone {
                    Some(Arrival::At(at)) if at <= now => {
                        return Err(cut(io::ErrorKind::BrokenPipe));
                    }
                    _ if state.has_room(message.len(), self.window()) => (),
                    Some(Arrival::At(at)) => return Ok(Due::Later(Some(at))),
                    Some(Arrival::Held) | None => return Ok(Due::Later(None)),
                }
                state.buffer(Payload::Message(message.to_bytes()));
                *next += 1;
            }
            Ok(Due::Now(()))
        })
    }

    /// Ends a stream after all messages in flight.
    pub(crate) fn end(self: &Arc<Self>, reason: CloseReason, now: Instant) {
        self.write(now, |state| {
            state.is_ended = true;
            state.buffer(Payload::End(reason));
        });
    }

    /// Queues a datagram that arrives at `at`.
    pub(crate) fn deliver_datagram(&self, message: Bytes, at: Instant) -> DeliveryOutcome {
        let mut state = self.lock();
        if state.reader_gone.is_some() {
            return DeliveryOutcome::Gone;
        }
        if !state.has_room(message.len(), self.window()) {
            return DeliveryOutcome::Full;
        }
        state.used += cost(message.len());
        if state.insert(InTransit { arrival: Arrival::At(at), payload: Payload::Message(message) })
        {
            self.readable.notify_one();
        }
        DeliveryOutcome::Queued
    }

    /// Handles the drop of a stream's reader. Its writer learns of it when the notice has crossed
    /// `back`.
    ///
    /// The used window is not released: a writer that has not learnt of the drop yet is blocked as
    /// by a reader that has stopped.
    pub(crate) fn drop_stream_reader(self: &Arc<Self>, back: &SharedLink, now: Instant) {
        let mut shaper = self.link.shaper(now);
        if let Some((shaper, _)) = &mut shaper {
            shaper.remove(&**self);
        }
        let mut link_state = back.lock();
        let mut state = self.lock();
        state.unsent = VecDeque::new();
        state.queue = VecDeque::new();
        if state.is_ended {
            return;
        }
        let notice = link_state.model.resume_stream(&mut state.notice_stalled_at, now, 0).arrival;
        if notice == Arrival::Held {
            let pipe: Weak<Self> = Arc::downgrade(self);
            link_state.stall(Stalled::Notice(pipe));
        }
        state.reader_gone = Some(notice);
        self.note(now, EventKind::Abandoned);
        self.writable.notify_one();
    }

    /// Handles the drop of a datagram reader. The peer does not learn of it.
    pub(crate) fn drop_datagram_reader(&self, now: Instant) {
        let mut state = self.lock();
        state.queue = VecDeque::new();
        state.reader_gone = Some(Arrival::Held);
        self.note(now, EventKind::Abandoned);
    }

    pub(crate) fn note(&self, now: Instant, kind: EventKind) {
        self.link.note(self.conn, now, kind);
    }

    fn window(&self) -> usize {
        if self.link.is_shaped() { self.window.saturating_add(BUFFER_BYTES) } else { self.window }
    }

    /// Sends what `fill` buffers: at once, or as the shaper lets it pass.
    fn write<T>(self: &Arc<Self>, now: Instant, fill: impl FnOnce(&mut PipeState) -> T) -> T {
        let shaper = self.link.shaper(now);
        let mut link_state = self.link.lock();
        let mut state = self.lock();
        let was_idle = state.unsent.is_empty();
        let result = fill(&mut state);
        if let Some((mut shaper, ports)) = shaper.filter(|_| state.reader_gone.is_none()) {
            let first = state.unsent.front().filter(|_| was_idle).map(Payload::len);
            drop((state, link_state));
            first.into_iter().for_each(|len| shaper.add(self.clone(), ports, len));
        } else {
            while let Some(payload) = state.unsent.pop_front() {
                self.transmit(&mut link_state, &mut state, payload, now);
            }
        }
        result
    }

    /// Sends one message of a stream, or its end.
    fn transmit(
        self: &Arc<Self>,
        link_state: &mut LinkState,
        state: &mut PipeState,
        payload: Payload,
        now: Instant,
    ) {
        self.note(now, payload.event());
        if state.reader_gone.is_some() {
            return;
        }
        let before = state.arrival_before(state.queue.len(), now);
        let model = &mut link_state.model;
        let arrival = self.schedule(model, &mut state.stalled_at, payload.len(), now).max(before);
        if arrival == Arrival::Held && before != Arrival::Held {
            self.note(now, EventKind::Held);
            let pipe: Weak<Self> = Arc::downgrade(self);
            link_state.stall(Stalled::Queue(pipe));
        }
        if state.insert(InTransit { arrival, payload }) {
            self.readable.notify_one();
        }
    }

    fn schedule(
        &self,
        model: &mut LinkModel,
        stalled_at: &mut Option<Instant>,
        len: usize,
        now: Instant,
    ) -> Arrival {
        let transit = model.resume_stream(stalled_at, now, len);
        if !transit.delay.is_zero() {
            self.note(now, EventKind::Delayed { by: transit.delay });
        }
        transit.arrival
    }

    fn lock(&self) -> MutexGuard<'_, PipeState> {
        self.state.lock()
    }
}

impl Stallable for Pipe {
    fn release_queue(&self, model: &mut LinkModel, now: Instant) {
        let state = &mut *self.lock();
        let first = state.queue.partition_point(|entry| entry.arrival < Arrival::Held);
        let mut before = state.arrival_before(first, now);
        for entry in state.queue.range_mut(first..) {
            entry.arrival =
                self.schedule(model, &mut state.stalled_at, entry.payload.len(), now).max(before);
            before = entry.arrival;
        }
        self.readable.notify_one();
    }

    fn release_notice(&self, model: &mut LinkModel, now: Instant) {
        let mut state = self.lock();
        state.reader_gone = Some(model.resume_stream(&mut state.notice_stalled_at, now, 0).arrival);
        self.writable.notify_one();
    }
}

impl SendBuffer for Pipe {
    fn send_first(self: Arc<Self>, at: Instant) -> Option<usize> {
        let mut link_state = self.link.lock();
        let mut state = self.lock();
        let payload = state.unsent.pop_front()?;
        self.transmit(&mut link_state, &mut state, payload, at);
        state.unsent.front().map(Payload::len)
    }

    fn stall_if_blocked(&self) -> bool {
        let is_blocked = self.link.lock().model.is_blocked();
        if is_blocked {
            self.lock().stalled_at.get_or_insert_with(Instant::now);
        }
        is_blocked
    }

    fn wake(&self) {
        self.readable.notify_one();
    }
}

impl PipeState {
    fn buffer(&mut self, payload: Payload) {
        self.used += cost(payload.len());
        self.unsent.push_back(payload);
    }

    /// Removes and returns the first message, if it has arrived.
    fn pop(&mut self, now: Instant) -> Option<Bytes> {
        let front = self.queue.front()?;
        if Arrival::At(now) < front.arrival || matches!(front.payload, Payload::End(_)) {
            return None;
        }
        let Payload::Message(message) = self.queue.pop_front()?.payload else { return None };
        self.used -= cost(message.len());
        Some(message)
    }

    /// Returns how long to wait if no message has arrived, or the end of the conn.
    fn next_wait(&self, now: Instant, next_send: Option<Instant>) -> Result<Due<()>> {
        match self.queue.front() {
            None => Ok(Due::Later(next_send)),
            Some(InTransit { arrival: Arrival::Held, .. }) => Ok(Due::Later(None)),
            Some(InTransit { arrival: Arrival::At(at), .. }) if now < *at => {
                Ok(Due::Later(Some(*at)))
            }
            Some(InTransit { payload: Payload::End(CloseReason::Closed), .. }) => {
                Err(Error::Closed)
            }
            Some(_) => Err(cut(io::ErrorKind::ConnectionReset)),
        }
    }

    fn has_room(&self, len: usize, window: usize) -> bool {
        self.used == 0 || self.used + cost(len) <= window
    }

    /// Inserts an entry after all that arrive earlier or at the same time. Returns whether it is
    /// the first one.
    fn insert(&mut self, entry: InTransit) -> bool {
        let at = self.queue.partition_point(|other| other.arrival <= entry.arrival);
        self.queue.insert(at, entry);
        at == 0
    }

    /// Returns the arrival of the entry before `index`, or `now` if there is none.
    fn arrival_before(&self, index: usize, now: Instant) -> Arrival {
        let before = index.checked_sub(1).and_then(|before| self.queue.get(before));
        before.map_or(Arrival::At(now), |entry| entry.arrival)
    }

    /// Releases the memory of a burst.
    fn shrink(&mut self) {
        if self.queue.is_empty() && MAX_IDLE_CAPACITY < self.queue.capacity() {
            self.queue = VecDeque::new();
        }
        if self.unsent.is_empty() && self.unsent.capacity() > MAX_IDLE_CAPACITY {
            self.unsent = VecDeque::new();
        }
    }
}

impl Payload {
    fn len(&self) -> usize {
        match self {
            Self::Message(message) => message.len(),
            Self::End(_) => 0,
        }
    }

    fn event(&self) -> EventKind {
        match self {
            Self::Message(message) => EventKind::Sent { len: message.len() },
            Self::End(CloseReason::Closed) => EventKind::Closed,
            Self::End(CloseReason::Cut) => EventKind::Cut,
        }
    }
}

/// Returns how many bytes of the window a message takes. Messages without bytes take memory too.
fn cost(len: usize) -> usize {
    len + OVERHEAD
}

fn cut(kind: io::ErrorKind) -> Error {
    io::Error::from(kind).into()
}

/// The bytes that a message counts in addition to its length.
const OVERHEAD: usize = 64;
/// The capacity of a queue that an idle conn may keep.
const MAX_IDLE_CAPACITY: usize = 64;
