//! The bytes that wait in the sinks of a conn, and how they slow down publishers.

use std::{
    pin::pin,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use crate::memory::MemoryLimiter;

/// The bytes that were pushed into the sinks of a conn, and are not written yet.
///
/// Publishers wait briefly for a long backlog, so that a subscriber that keeps reading is not cut by
/// a burst. They stop waiting for one that does not read, until it has half of its limit.
#[derive(Default)]
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// Nothing was written since a publisher has waited in vain.
    is_stalled: AtomicBool,
    shrunk: Notify,
}

impl Backlog {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(SeqCst)
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, SeqCst);
    }

    pub(crate) fn remove(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, SeqCst);
        self.is_stalled.store(false, SeqCst);
        self.shrunk.notify_waiters();
    }

    /// Returns the bytes, or 0 while they are so few that a burst explains them.
    pub(crate) fn lag(&self, memory: &MemoryLimiter) -> usize {
        Some(self.bytes()).filter(|bytes| max_bytes(memory) / 64 < *bytes).unwrap_or(0)
    }

    /// Returns whether the conn has to be cut. While memory is short, less is too much, so that slow
    /// conns together do not take what the others need.
    pub(crate) fn is_excessive(&self, memory: &MemoryLimiter) -> bool {
        let bytes = self.bytes();
        let max = max_bytes(memory);
        max < bytes || max / 16 < bytes && memory.is_short()
    }

    /// Returns whether `bytes` more would still leave publishers with the short wait. An empty backlog has
    /// room for anything.
    pub(crate) fn has_room_without_long_wait(&self, bytes: usize, memory: &MemoryLimiter) -> bool {
        let waiting = self.bytes();
        waiting == 0 || waiting + bytes <= max_bytes(memory) / 2
    }

    /// Returns how long a publisher waits for it, at most.
    pub(crate) fn max_wait(&self, memory: &MemoryLimiter) -> Option<Duration> {
        let lag = self.lag(memory);
        if max_bytes(memory) / 2 < lag {
            Some(LONG_WAIT)
        } else {
            (lag != 0 && !self.is_stalled.load(SeqCst)).then_some(SHORT_WAIT)
        }
    }

    /// Waits until the backlog is short, or for as long after `since` as it allows. Cancel-safe.
    pub(crate) async fn wait(&self, memory: &MemoryLimiter, since: Instant) {
        loop {
            let mut shrunk = pin!(self.shrunk.notified());
            shrunk.as_mut().enable();
            let Some(max_wait) = self.max_wait(memory) else { return };
            if timeout_at(since + max_wait, shrunk).await.is_err() {
                return self.is_stalled.store(true, SeqCst);
            }
        }
    }
}

fn max_bytes(memory: &MemoryLimiter) -> usize {
    MAX_BYTES.min(memory.limit() / 4)
}

/// The longest backlog, as nats-server has it. A conn with more is cut.
const MAX_BYTES: usize = 64 << 20;
const SHORT_WAIT: Duration = Duration::from_millis(1);
/// For a backlog of more than half the limit.
const LONG_WAIT: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn publishers_wait_once_for_a_conn_that_does_not_read() {
        let (memory, backlog) = (MemoryLimiter::new(256 << 20), Backlog::default());
        let waited = async || {
            let since = Instant::now();
            backlog.wait(&memory, since).await;
            since.elapsed()
        };
        backlog.add(1 << 20);
        assert_eq!((waited().await, backlog.lag(&memory)), (Duration::ZERO, 0));
        backlog.add(1 << 20);
        assert_eq!(backlog.lag(&memory), 2 << 20);
        assert_eq!([waited().await, waited().await], [SHORT_WAIT, Duration::ZERO]);
        backlog.remove(1);
        assert_eq!(waited().await, SHORT_WAIT);
        backlog.add(32 << 20);
        assert_eq!([waited().await, waited().await], [LONG_WAIT; 2]);
        assert!(!backlog.is_excessive(&memory));
        let _most = memory.try_acquire(200 << 20);
        assert!(backlog.is_excessive(&memory));
    }
}
