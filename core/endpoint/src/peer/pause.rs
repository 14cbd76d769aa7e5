//! Holds back the messages for a peer whose inbox is full.
//!
//! The peer goes on reading, so that replies and named protocols pass. Its conn then no longer slows the
//! sender, and a pause does that instead. The peer renews the pause, so one whose end is lost expires.

use std::{
    pin::pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use crate::{config::OUTBOX_MESSAGES, error::SendError, limits::queue::QueueLimits};

/// Whether a peer has asked for a pause of the messages to its inbox.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// Saves the lock while there is no pause.
    is_set: AtomicBool,
    state: Mutex<Option<Paused>>,
    ended: Notify,
}

#[derive(Debug)]
struct Paused {
    until: Instant,
    /// What senders that do not wait may still queue, as they could behind a conn that is not read.
    room: QueueLimits,
}

impl Pause {
    /// Begins or renews the pause. `outbox` has the limits of the queue to the peer.
    pub(crate) fn begin(&self, outbox: QueueLimits) {
        let mut state = self.state.lock();
        let until = Instant::now() + PAUSE_TIMEOUT;
        let is_default = outbox.messages == OUTBOX_MESSAGES;
        let messages = if is_default { MAX_MESSAGES } else { outbox.messages };
        let room = QueueLimits { messages, bytes: outbox.bytes.div_ceil(2) };
        state.get_or_insert(Paused { until, room }).until = until;
        self.is_set.store(true, Relaxed);
    }

    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        *state = None;
        self.is_set.store(false, Relaxed);
        self.ended.notify_waiters();
    }

    /// Counts messages that are about to be queued.
    ///
    /// # Errors
    /// [`SendError::Full`] if the pause leaves no room.
    pub(crate) fn admit(&self, count: usize, bytes: usize) -> Result<(), SendError> {
        if self.until().is_none() {
            return Ok(());
        }
        if let Some(Paused { room, .. }) = &mut *self.state.lock() {
            if room.messages == 0 || room.bytes == 0 {
                return Err(SendError::Full);
            }
            room.messages = room.messages.saturating_sub(count);
            room.bytes = room.bytes.saturating_sub(bytes);
        }
        Ok(())
    }

    /// Returns when the pause expires; `None` if there is none.
    pub(crate) fn until(&self) -> Option<Instant> {
        if !self.is_set.load(Relaxed) {
            return None;
        }
        let mut state = self.state.lock();
        state.take_if(|paused| paused.until <= Instant::now());
        self.is_set.store(state.is_some(), Relaxed);
        state.as_ref().map(|paused| paused.until)
    }

    /// Waits until there is no pause. Cancel-safe.
    pub(crate) async fn wait(&self) {
        loop {
            let mut ended = pin!(self.ended.notified());
            ended.as_mut().enable();
            let Some(until) = self.until() else { return };
            timeout_at(until, ended).await.unwrap_or_default();
        }
    }
}

/// The messages that a pause admits by default. They wait at the peer, which stops reading calls, too, once all its
/// senders together have filled its room for them.
const MAX_MESSAGES: usize = 4096;
/// How long a pause lasts unless it is renewed.
pub(crate) const PAUSE_TIMEOUT: Duration = Duration::from_secs(4);
