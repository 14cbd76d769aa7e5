//! What waits for a conn's write loop.

use std::{
    collections::VecDeque,
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::Batch;
use tokio::sync::Notify;

use super::{
    close_reason::CloseReason, pattern_subscription::PatternSubscription, shared_topic::SharedTopic,
};

/// What waits for a conn's write loop: control frames, which are written first, and topics with
/// messages for the conn.
#[derive(Default)]
pub(crate) struct Outbox {
    state: Mutex<State>,
    /// The number of control frames, readable without the lock.
    control_len: AtomicUsize,
    bytes: AtomicUsize,
    is_closing: AtomicBool,
    wake: Notify,
    room: Notify,
}

/// Whether the write loop has to be woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum WriterState {
    Awake,
    Asleep,
}

/// What a write loop does when it has found nothing to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteAction {
    /// Closes the conn for this reason.
    Close(CloseReason),
    Gather,
    Wait,
}

/// A topic with messages for a conn.
pub(crate) struct ReadyTopic {
    pub(crate) topic: Arc<SharedTopic>,
    /// The subscription to a pattern that the messages are for. With `None`, they are for the conn's
    /// subscription to the topic itself.
    pub(crate) subscription: Option<Arc<PatternSubscription>>,
}

impl ReadyTopic {
    pub(crate) fn new(
        topic: &Arc<SharedTopic>,
        subscription: Option<&Arc<PatternSubscription>>,
    ) -> Self {
        Self { topic: topic.clone(), subscription: subscription.cloned() }
    }
}

#[derive(Default)]
struct State {
    control: VecDeque<Bytes>,
    ready: VecDeque<ReadyTopic>,
    closing: Option<CloseReason>,
    /// The write loop waits and has not been woken.
    is_asleep: bool,
}

impl Outbox {
    /// Appends a control frame.
    pub(crate) fn push_control(&self, frame: Bytes) -> WriterState {
        let mut state = self.lock();
        self.control_len.fetch_add(1, Relaxed);
        self.bytes.fetch_add(frame.len(), Relaxed);
        state.control.push_back(frame);
        state.wake()
    }

    /// Notes that a topic has messages for the conn.
    pub(crate) fn ready(&self, topic: ReadyTopic) -> WriterState {
        let mut state = self.lock();
        state.ready.push_back(topic);
        state.wake()
    }

    /// Closes the conn after its control frames are written. The first reason counts.
    pub(crate) fn close(&self, reason: CloseReason) -> WriterState {
        let mut state = self.lock();
        state.closing.get_or_insert(reason);
        self.is_closing.store(true, Relaxed);
        state.wake()
    }

    /// Returns whether the conn is to be closed.
    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }

    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Returns whether fewer than `capacity` control frames wait.
    pub(crate) fn has_room(&self, capacity: usize) -> bool {
        self.control_len.load(Relaxed) < capacity
    }

    /// Waits until fewer than `capacity` control frames wait. Cancel-safe.
    pub(crate) async fn room(&self, capacity: usize) {
        while !self.has_room(capacity) {
            self.room.notified().await;
        }
    }

    /// Returns the bytes of the control frames that wait.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Moves the control frames to `into`, and appends the topics that are ready to `ready_topics`.
    /// If the conn is closing, `ready_topics` is cleared.
    pub(crate) fn take(&self, into: &mut Batch, ready_topics: &mut VecDeque<ReadyTopic>) {
        let mut state = self.lock();
        ready_topics.append(&mut state.ready);
        if state.closing.is_some() {
            ready_topics.clear();
        }
        let frames = mem::take(&mut state.control);
        drop(state);
        self.move_control(frames, into);
    }

    /// Moves the control frames to `into`.
    pub(crate) fn take_control(&self, into: &mut Batch) {
        if self.control_len.load(Relaxed) != 0 {
            let frames = mem::take(&mut self.lock().control);
            self.move_control(frames, into);
        }
    }

    /// Returns what a write loop does that has found nothing to write. On
    /// [`Wait`](WriteAction::Wait) it has to call [`woken`](Self::woken).
    pub(crate) fn next(&self) -> WriteAction {
        let mut state = self.lock();
        if !(state.control.is_empty() && state.ready.is_empty()) {
            return WriteAction::Gather;
        }
        if let Some(reason) = state.closing {
            return WriteAction::Close(reason);
        }
        state.is_asleep = true;
        WriteAction::Wait
    }

    /// Waits until the write loop is woken. Cancel-safe.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    fn move_control(&self, frames: VecDeque<Bytes>, into: &mut Batch) {
        if frames.is_empty() {
            return;
        }
        let bytes = frames.iter().map(Bytes::len).sum();
        self.control_len.fetch_sub(frames.len(), Relaxed);
        self.bytes.fetch_sub(bytes, Relaxed);
        into.extend(frames);
        self.room.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn wake(&mut self) -> WriterState {
        if mem::take(&mut self.is_asleep) { WriterState::Asleep } else { WriterState::Awake }
    }
}
