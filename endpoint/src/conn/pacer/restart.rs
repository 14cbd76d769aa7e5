//! The window with which the conns of a node begin, or go on after a pause. Pure.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rumormill_transport_api::sync::Mutex;
use tokio::time::{Duration, Instant};
use tracing::debug;

/// What a conn may send before it has measured its path.
///
/// A broadcast makes many conns begin at once, and on a slow uplink their first windows would queue for seconds.
/// So while any conn finds its path slow, the others begin with what one of them has carried without a queue.
/// If only the link of a member is slow, that is soon the full window again.
#[derive(Debug, Default)]
pub(crate) struct RestartWindow {
    /// Whether there is a limit. While there is none, conns take no lock.
    is_limited: AtomicBool,
    limit: Mutex<Option<Limit>>,
    /// The number and the time of the last overflow.
    overflow: Mutex<Option<(u64, Instant)>>,
}

#[derive(Clone, Copy, Debug)]
struct Limit {
    until: Instant,
    /// The most bytes that a conn has carried without a queue, and until when that counts.
    carried: usize,
    carried_until: Instant,
}

impl RestartWindow {
    pub(super) fn get(&self, now: Instant) -> usize {
        if !self.is_limited.load(Relaxed) {
            return MAX_WINDOW;
        }
        let mut limit = self.limit.lock();
        limit.take_if(|limit| limit.until <= now);
        self.is_limited.store(limit.is_some(), Relaxed);
        limit.map_or(MAX_WINDOW, |limit| limit.carried(now).max(MIN_WINDOW))
    }

    /// Notes that so many bytes in flight have queued.
    pub(super) fn on_queue(&self, bytes: usize, now: Instant) {
        // The delay of fewer bytes is not theirs, and a path that queues more may carry a full window.
        if !(MIN_WINDOW..MAX_WINDOW).contains(&bytes) {
            return;
        }
        let mut limit = self.limit.lock();
        let limit = limit.get_or_insert_with(|| {
            debug!(bytes, "a path is slow, so conns begin with a smaller window");
            Limit { until: now, carried: 0, carried_until: now }
        });
        limit.until = now + MAX_AGE;
        self.is_limited.store(true, Relaxed);
    }

    /// Notes that a conn with a short window has lost a datagram behind a queue. Returns whether another one has
    /// just done so, too. `own_last` has the number of this conn's last overflow.
    pub(super) fn on_overflow(&self, own_last: &mut u64, now: Instant) -> bool {
        self.on_queue(MIN_WINDOW, now);
        let last = &mut *self.overflow.lock();
        let is_shared =
            last.is_some_and(|(number, at)| number != *own_last && now - at < MAX_OVERFLOW_AGE);
        *own_last = last.map_or(1, |(number, _)| number + 1);
        *last = Some((*own_last, now));
        is_shared
    }

    /// Notes by how much so many bytes in flight have lengthened the round trip.
    pub(super) fn on_carried(&self, bytes: usize, delay: Duration, now: Instant) {
        let bytes = bytes.min(MAX_WINDOW);
        if self.is_limited.load(Relaxed)
            && delay <= MAX_DELAY
            && let Some(limit) = &mut *self.limit.lock()
            && bytes >= limit.carried(now)
        {
            limit.carried = bytes;
            limit.carried_until = now + MAX_AGE;
        }
    }
}

impl Limit {
    fn carried(self, now: Instant) -> usize {
        if now < self.carried_until { self.carried } else { 0 }
    }
}

const MIN_WINDOW: usize = 2 << 10;
const MAX_WINDOW: usize = 32 << 10;
/// The longest delay that counts as no queue.
const MAX_DELAY: Duration = Duration::from_millis(50);
/// How long a measurement counts for other conns.
const MAX_AGE: Duration = Duration::from_secs(30);
const MAX_OVERFLOW_AGE: Duration = Duration::from_secs(5);
