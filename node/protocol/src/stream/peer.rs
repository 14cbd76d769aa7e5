//! What all streams to one peer share: their congestion window, and memory.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use super::congestion::{Congestion, Sample};
use crate::link::Link;

/// The state of the streams to one peer.
pub(crate) struct PeerStreams {
    pub(super) congestion: Mutex<Congestion>,
    /// Streams take turns with this lock, and its holder waits for `opened`.
    turn: tokio::sync::Mutex<()>,
    opened: Notify,
    /// The messages that streams have sent.
    sent: AtomicU64,
    /// The bytes that the lingering streams had not sent when they were dropped.
    backlog: AtomicU64,
    /// The bytes by which windows may still grow: those of this peer, and those of the node.
    growth: [Arc<Semaphore>; 2],
}

/// Counts the bytes of a dropped stream in the backlog of its peer, until it is dropped itself.
pub(super) struct BacklogGuard<'a>(&'a AtomicU64, u64);

impl PeerStreams {
    pub(crate) fn new(node_growth: Arc<Semaphore>) -> Self {
        Self {
            congestion: Mutex::new(Congestion::new(Instant::now())),
            turn: tokio::sync::Mutex::default(),
            opened: Notify::new(),
            sent: AtomicU64::new(0),
            backlog: AtomicU64::new(0),
            growth: [Arc::new(Semaphore::new(MAX_PEER_GROWTH)), node_growth],
        }
    }

    /// Waits until it is the turn of a stream, and the congestion window has room. Cancel-safe.
    pub(super) async fn turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        let turn = self.turn.lock().await;
        loop {
            let mut opened = pin!(self.opened.notified());
            opened.as_mut().enable();
            if self.congestion.lock().room() > 0 {
                return turn;
            }
            opened.await;
        }
    }

    /// Counts a message of a stream while `send` queues it. All other messages are those of calls.
    pub(super) fn send<E>(&self, send: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        self.sent.fetch_add(1, SeqCst);
        send().inspect_err(|_| _ = self.sent.fetch_sub(1, SeqCst))
    }

    /// Takes bytes that are no longer in flight out of the congestion window.
    pub(super) fn on_acked(&self, link: &Link, bytes: u64, sample: Option<Sample>, now: Instant) {
        let others = link.queued().saturating_sub(self.sent.load(SeqCst));
        let mut congestion = self.congestion.lock();
        congestion.on_removed(bytes, now);
        congestion.observe(others, now);
        congestion.begin(|| link.round_trip());
        sample.into_iter().for_each(|sample| congestion.on_sample(sample, now));
        let has_room = congestion.room() > 0;
        drop(congestion);
        if has_room {
            self.opened.notify_waiters();
        }
    }

    pub(super) fn add_backlog(&self, bytes: u64) -> BacklogGuard<'_> {
        self.backlog.fetch_add(bytes, SeqCst);
        BacklogGuard(&self.backlog, bytes)
    }

    /// Whether the dropped streams have so much to send that no further one should be added.
    pub(super) fn has_backlog(&self) -> bool {
        self.backlog.load(SeqCst) > MAX_BACKLOG
    }

    /// Reserves memory for a larger window, if both the peer and the node have it.
    pub(super) fn reserve(&self, bytes: u64) -> Option<[OwnedSemaphorePermit; 2]> {
        let reserve = |growth: &Arc<Semaphore>| growth.clone().try_acquire_many_owned(bytes as u32);
        let [of_peer, of_node] = self.growth.each_ref().map(reserve);
        Some([of_peer.ok()?, of_node.ok()?])
    }
}

impl Drop for BacklogGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, SeqCst);
    }
}

/// The unsent bytes of the dropped streams to one peer. Beyond it, a flush waits until its bytes are sent.
const MAX_BACKLOG: u64 = 256 << 10;
/// The bytes by which the windows of one peer's streams grow. Beyond it, they keep their size.
const MAX_PEER_GROWTH: usize = 64 << 20;
