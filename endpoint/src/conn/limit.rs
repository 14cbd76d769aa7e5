//! Limits the open conns of a node.
//!
//! Idle pooled connections take no permit. They are counted separately, and closed as soon as
//! another connection would exceed the limit. So they go first, and tokio decides the order of
//! waiting callers.

use std::{
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use rumormill_transport_api::sync::{Mutex, MutexGuard};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::yield_now,
    time::{Instant, timeout_at},
};

/// Limits the open conns of a node: the links of its endpoint and the conns of its pool together.
///
/// Each open conn holds a [`Permit`]; if none is left, tasks wait in order. An idle conn of the
/// pool holds an [`IdleSlot`] instead, and is evicted first. An idle link keeps its permit, and is
/// evicted if a task waits.
///
/// An accepted conn that finds no permit gets a provisional one, of which there are a few beyond the
/// limit. It may wait for a regular one once its peer is authenticated, so a stranger evicts nothing.
pub(crate) struct ConnLimiter {
    limit: usize,
    permits: Arc<Semaphore>,
    provisional: Arc<Semaphore>,
    /// Held by the first task that waits. Only it evicts links, so that no more are evicted than
    /// necessary.
    turn: tokio::sync::Mutex<()>,
    waiting: AtomicUsize,
    idle: AtomicUsize,
    evictables: Mutex<Evictables>,
    refusals: Mutex<Refusals>,
}

/// The conns that found no room since the last warning.
#[derive(Default)]
struct Refusals {
    count: u64,
    warned: Option<Instant>,
}

/// An owner of conns that can close idle ones to make room.
pub(crate) trait Evictable: Send + Sync {
    /// Returns since when it has been idle, or `None` if it is in use.
    fn idle_since(&self) -> Option<Instant>;

    /// Closes an idle conn soon.
    fn evict(&self);
}

/// The right to open one conn; dropping it releases the right.
#[derive(Debug)]
pub(crate) struct Permit {
    _permit: OwnedSemaphorePermit,
    /// Whether it is beyond the limit, and has to be replaced soon.
    pub(crate) is_provisional: bool,
}

/// Counts one idle conn that holds no permit.
pub(crate) struct IdleSlot(Arc<ConnLimiter>);

/// All permits are in use, and none was released in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("all {limit} conns are in use, and none was released in time; raise `conns`")]
pub(crate) struct LimitReached {
    /// The maximum number of conns.
    pub(crate) limit: usize,
}

/// The pools and links that can be evicted, if they still exist.
#[derive(Default)]
struct Evictables {
    pools: Vec<Weak<dyn Evictable>>,
    links: Vec<Weak<dyn Evictable>>,
}

impl ConnLimiter {
    /// Creates a limiter for at most `limit` conns.
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Arc::new(Self {
            limit,
            permits: Arc::new(Semaphore::new(limit)),
            provisional: Arc::new(Semaphore::new(MAX_PROVISIONAL)),
            turn: tokio::sync::Mutex::default(),
            waiting: AtomicUsize::new(0),
            idle: AtomicUsize::new(0),
            evictables: Mutex::default(),
            refusals: Mutex::default(),
        })
    }

    /// Registers a link, which is evicted when it is idle and a task waits. Links that were dropped
    /// are removed.
    pub(crate) fn register(&self, link: Weak<dyn Evictable>) {
        let mut evictables = self.evictables();
        evictables.links.retain(is_alive);
        evictables.links.push(link);
    }

    /// Registers a pool, whose idle conns are evicted first, the one that was unused longest before
    /// the others.
    pub(crate) fn register_pool(&self, pool: Weak<dyn Evictable>) {
        let mut evictables = self.evictables();
        evictables.pools.retain(is_alive);
        evictables.pools.push(pool);
    }

    /// Waits for a permit to open a conn.
    ///
    /// Tasks are served in order. Idle conns are evicted for them: first those of the pool, then
    /// links, each time the one that was unused longest.
    ///
    /// # Cancel safety
    /// Dropping the future gives up its turn, and keeps no permit.
    pub(crate) async fn acquire(&self, deadline: Instant) -> Result<Permit, LimitReached> {
        let permit = self.reserve(deadline).await?;
        self.make_room(deadline).await?;
        Ok(permit)
    }

    /// Whether a conn can be opened without evicting another one.
    pub(crate) fn has_room(&self) -> bool {
        self.in_use() + self.idle() < self.limit
    }

    /// Whether so many conns are open that idle ones should be closed as usual, even if they are the
    /// only way to their peer.
    pub(crate) fn is_crowded(&self) -> bool {
        self.limit / 4 * 3 <= self.in_use() + self.idle()
    }

    /// Returns a permit, if one is free. Evicts nothing.
    pub(crate) fn try_acquire(&self) -> Option<Permit> {
        self.try_reserve().filter(|_| self.in_use() + self.idle() <= self.limit)
    }

    /// Returns a permit for the handshake of an accepted conn: a free one, or else a provisional one.
    pub(crate) fn try_acquire_for_handshake(&self) -> Option<Permit> {
        let permit = self.try_acquire().or_else(|| {
            let permit = self.provisional.clone().try_acquire_owned().ok()?;
            Some(Permit { _permit: permit, is_provisional: true })
        });
        if permit.is_none() {
            self.count_refusal();
        }
        permit
    }

    /// Waits for a permit, as [`acquire`](Self::acquire) does, but evicts no idle conn of a pool.
    /// Call [`make_room`](Self::make_room) before a conn is opened.
    ///
    /// # Cancel safety
    /// As for [`acquire`](Self::acquire).
    pub(crate) async fn reserve(&self, deadline: Instant) -> Result<Permit, LimitReached> {
        if let Some(permit) = self.try_reserve() {
            return Ok(permit);
        }
        let _waiting = Counted::new(&self.waiting);
        let full = |_| {
            self.count_refusal();
            LimitReached { limit: self.limit }
        };
        timeout_at(deadline, self.wait()).await.map_err(full)
    }

    /// Counts a conn that found no room. Warns at once, and then at most once a minute.
    fn count_refusal(&self) {
        let mut refusals = self.refusals.lock();
        refusals.count += 1;
        if refusals.warned.is_none_or(|warned| warned.elapsed() >= WARN_INTERVAL) {
            let limit = self.limit;
            let refused = refusals.count;
            tracing::warn!(
                limit,
                refused,
                "all conns are in use, so others are refused; raise the limit"
            );
            *refusals = Refusals { count: 0, warned: Some(Instant::now()) };
        }
    }

    /// Returns a free permit, unless other tasks wait.
    pub(crate) fn try_reserve(&self) -> Option<Permit> {
        // A free permit may already be meant for a waiting task.
        if self.waiting.load(SeqCst) > 0 {
            return None;
        }
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some(Permit { _permit: permit, is_provisional: false })
    }

    /// Cancel-safe: both queues take back what they have assigned to a dropped future.
    async fn wait(&self) -> Permit {
        let _turn = self.turn.lock().await;
        let mut permit = pin!(self.permits.clone().acquire_owned());
        let mut next_eviction = Instant::now();
        loop {
            if let Ok(permit) = timeout_at(next_eviction, &mut permit).await {
                let permit = permit.expect("invariant: the semaphore is never closed");
                return Permit { _permit: permit, is_provisional: false };
            }
            self.evict_link();
            next_eviction = Instant::now() + EVICT_INTERVAL;
        }
    }

    /// Evicts idle conns of the pools until the limit is kept again.
    ///
    /// # Cancel safety
    /// Dropping the future stops the eviction.
    pub(crate) async fn make_room(&self, deadline: Instant) -> Result<(), LimitReached> {
        while self.limit < self.in_use() + self.idle() {
            if self.evict_pooled_conn() {
                continue;
            }
            if deadline < Instant::now() {
                return Err(LimitReached { limit: self.limit });
            }
            // Another thread is just moving an idle conn. It will return, take or drop the conn,
            // and count it, in a moment.
            yield_now().await;
        }
        Ok(())
    }

    /// Counts a conn that becomes idle. Its permit is dropped afterwards, and the slot is dropped
    /// only after the conn was dropped or has got a permit, so that never fewer conns are counted
    /// than exist.
    pub(crate) fn count_idle(self: &Arc<Self>) -> IdleSlot {
        self.idle.fetch_add(1, SeqCst);
        IdleSlot(self.clone())
    }

    /// Returns the maximum number of conns.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    fn in_use(&self) -> usize {
        self.limit - self.permits.available_permits()
    }

    fn idle(&self) -> usize {
        self.idle.load(SeqCst)
    }

    fn evict_pooled_conn(&self) -> bool {
        let pools = alive(&self.evictables().pools);
        longest_idle(&pools).inspect(|pool| pool.evict()).is_some()
    }

    /// Evicts the link that was idle longest. Each link is evicted at most once.
    fn evict_link(&self) {
        let links = alive(&self.evictables().links);
        let Some(link) = longest_idle(&links) else { return };
        let is_another =
            |other: &Weak<dyn Evictable>| !std::ptr::addr_eq(other.as_ptr(), Arc::as_ptr(link));
        self.evictables().links.retain(is_another);
        link.evict();
    }

    fn evictables(&self) -> MutexGuard<'_, Evictables> {
        self.evictables.lock()
    }
}

impl Drop for IdleSlot {
    fn drop(&mut self) {
        self.0.idle.fetch_sub(1, SeqCst);
    }
}

/// Counts one more until it is dropped.
pub(crate) struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    pub(crate) fn new(counter: &'a AtomicUsize) -> Self {
        counter.fetch_add(1, SeqCst);
        Self(counter)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

fn is_alive(evictable: &Weak<dyn Evictable>) -> bool {
    evictable.strong_count() > 0
}

/// Returns the owners that still exist. They are used without the lock, since dropping them may run
/// any code.
fn alive(evictables: &[Weak<dyn Evictable>]) -> Vec<Arc<dyn Evictable>> {
    evictables.iter().filter_map(Weak::upgrade).collect()
}

fn longest_idle(evictables: &[Arc<dyn Evictable>]) -> Option<&Arc<dyn Evictable>> {
    let idle = evictables.iter().filter_map(|evictable| Some((evictable.idle_since()?, evictable)));
    idle.min_by_key(|(since, _)| *since).map(|(_, evictable)| evictable)
}

/// The number of accepted conns that may be open beyond the limit, until there is room for them.
/// Further ones are dropped.
const MAX_PROVISIONAL: usize = 16;
/// The minimum time between two warnings that the limit is reached.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// How long the first task waits for a permit before another link is evicted.
const EVICT_INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests;
