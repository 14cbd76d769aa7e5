//! Limits the open conns of a node.
//!
//! Idle pooled connections take no permit. They are counted separately, and closed as soon as
//! another connection would exceed the limit. So they go first, and tokio decides the order of
//! waiting callers. A pool takes only free permits, and leaves some of them for links.

use std::{
    pin::pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use rumormill_primitives::{
    sync::{Mutex, MutexGuard},
    task::BoxFuture,
};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, futures::Notified},
    time::{Instant, timeout_at},
};

/// Limits the open conns of a node: the links of its endpoint and the conns of its pool together.
///
/// Each open conn holds a [`Permit`]; if none is left, tasks wait in order. An idle conn of the
/// pool holds an `IdleSlot` instead, and is evicted first. An idle link keeps its permit, and is
/// evicted if another link waits.
///
/// An accepted conn that finds no permit gets a provisional one, of which there are a few beyond the
/// limit. It may wait for a regular one once its peer is authenticated, so a stranger evicts nothing.
pub struct ConnLimiter {
    limit: usize,
    permits: Arc<Semaphore>,
    provisional: Arc<Semaphore>,
    /// Held by the first task that waits. Only it evicts links, so that no more are evicted than
    /// necessary.
    turn: tokio::sync::Mutex<()>,
    waiting: AtomicUsize,
    /// Whether the pool has to leave permits for links.
    has_links: bool,
    usage: Arc<Usage>,
    pool: OnceLock<Weak<dyn IdlePool>>,
    /// The links that can be evicted, if they still exist.
    links: Mutex<Vec<Weak<dyn Evictable>>>,
    refusals: Mutex<Refusals>,
}

/// What permits and slots update when they are dropped.
#[derive(Debug, Default)]
struct Usage {
    /// The permits that the pool holds.
    pooled: AtomicUsize,
    idle: AtomicUsize,
    released: Notify,
}

/// The conns that found no room since the last warning.
#[derive(Default)]
struct Refusals {
    count: u64,
    warned: Option<Instant>,
}

/// A pool, whose idle conns make room for others.
pub trait IdlePool: Send + Sync {
    /// Begins to close the conn that was unused longest, if one is idle. The conn gives up its slot, and
    /// counts under the caller's permit. The future returns false if the conn is still closing, with a
    /// slot again.
    fn displace(&self) -> Option<BoxFuture<'static, bool>>;
}

/// A link, which can be closed to make room while it is idle.
pub trait Evictable: Send + Sync {
    /// Returns since when it has been idle, or `None` if it is in use.
    fn idle_since(&self) -> Option<Instant>;

    /// Closes an idle conn soon.
    fn evict(&self);
}

/// The right to open one conn; dropping it releases the right.
#[derive(Debug)]
pub struct Permit {
    _permit: OwnedSemaphorePermit,
    /// Dropped after the permit, so that the tasks which it wakes find that free.
    release: Release,
    /// Whether it is beyond the limit, and has to be replaced soon.
    pub is_provisional: bool,
}

/// Reports the end of a permit when it is dropped.
#[derive(Debug)]
struct Release {
    usage: Arc<Usage>,
    is_pooled: bool,
}

/// Counts one conn of the pool that is idle or closing, and holds no permit.
pub struct IdleSlot(Arc<Usage>);

/// All permits are in use, and none was released in time.
// Complete: only the crates of one release use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("all {limit} conns are in use, and none was released in time; raise `conns`")]
pub struct LimitReached {
    /// The maximum number of conns.
    pub limit: usize,
}

impl ConnLimiter {
    /// Creates a limiter for at most `limit` conns.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self::with_limit(limit))
    }

    /// Creates a limiter for a pool without an endpoint.
    pub fn for_pool(limit: usize) -> Arc<Self> {
        Arc::new(Self { has_links: false, ..Self::with_limit(limit) })
    }

    fn with_limit(limit: usize) -> Self {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Self {
            limit,
            permits: Arc::new(Semaphore::new(limit)),
            provisional: Arc::new(Semaphore::new(MAX_PROVISIONAL)),
            turn: tokio::sync::Mutex::default(),
            waiting: AtomicUsize::new(0),
            has_links: true,
            usage: Arc::default(),
            pool: OnceLock::new(),
            links: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    /// Registers a link, which is evicted when it is idle and a task waits. Links that were dropped
    /// are removed.
    pub fn register(&self, link: Weak<dyn Evictable>) {
        let mut links = self.links();
        links.retain(is_alive);
        links.push(link);
    }

    /// Registers the pool, whose idle conns are evicted first, the one that was unused longest before
    /// the others.
    pub fn register_pool(&self, pool: Weak<dyn IdlePool>) {
        assert!(self.pool.set(pool).is_ok(), "invariant: a limiter has one pool");
    }

    /// Waits for a permit to open a conn.
    ///
    /// Tasks are served in order. Idle conns are evicted for them: first those of the pool, then
    /// links, each time the one that was unused longest.
    ///
    /// # Cancel safety
    /// Dropping the future gives up its turn, and keeps no permit.
    pub async fn acquire(&self, deadline: Instant) -> Result<Permit, LimitReached> {
        let permit = self.reserve(deadline).await?;
        self.make_room(deadline).await?;
        Ok(permit)
    }

    /// Whether a conn can be opened without evicting a link.
    pub fn has_room(&self) -> bool {
        self.in_use() < self.limit
    }

    /// Whether so many links are open that idle ones should be closed as usual, even if they are the
    /// only way to their peer.
    pub fn is_crowded(&self) -> bool {
        self.limit / 4 * 3 <= self.link_count()
    }

    /// Returns the number of open links.
    pub fn link_count(&self) -> usize {
        self.in_use().saturating_sub(self.usage.pooled.load(SeqCst))
    }

    /// Returns a permit, if one is free. Evicts nothing.
    pub fn try_acquire(&self) -> Option<Permit> {
        self.try_reserve().filter(|_| self.in_use() + self.idle() <= self.limit)
    }

    /// Returns a permit for the handshake of an accepted conn: a free one, or else a provisional one.
    pub fn try_acquire_for_handshake(&self) -> Option<Permit> {
        let permit = self.try_acquire().or_else(|| {
            let permit = self.provisional.clone().try_acquire_owned().ok()?;
            Some(Permit { is_provisional: true, ..self.permit(permit) })
        });
        if permit.is_none() {
            self.count_refusal();
        }
        permit
    }

    /// Waits for a permit, as [`acquire`](Self::acquire) does, but evicts no idle conn of a pool.
    ///
    /// # Cancel safety
    /// As for [`acquire`](Self::acquire).
    async fn reserve(&self, deadline: Instant) -> Result<Permit, LimitReached> {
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
    fn try_reserve(&self) -> Option<Permit> {
        // A free permit may already be meant for a waiting task.
        if self.waiting.load(SeqCst) > 0 {
            return None;
        }
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some(self.permit(permit))
    }

    /// Returns how many more permits the pool may take: up to three quarters of those that links do not
    /// hold, so that a new link finds room without evicting another. It may have one in any case.
    pub fn room_for_pool(&self) -> usize {
        let free = self.permits.available_permits();
        if !self.has_links {
            return free;
        }
        let pooled = self.usage.pooled.load(SeqCst);
        let without_links = free + pooled;
        let max_pooled = (without_links - without_links.div_ceil(4)).max(1);
        max_pooled.saturating_sub(pooled).min(free)
    }

    /// Returns a free permit for the pool. Call [`make_room`](Self::make_room) before a conn is opened.
    pub fn try_reserve_for_pool(&self) -> Option<Permit> {
        let mut permit = self.permit(self.permits.clone().try_acquire_owned().ok()?);
        self.usage.pooled.fetch_add(1, SeqCst);
        permit.release.is_pooled = true;
        Some(permit)
    }

    /// Waits until a permit or a slot is dropped, counted from this call.
    pub fn released(&self) -> Notified<'_> {
        self.usage.released.notified()
    }

    fn permit(&self, permit: OwnedSemaphorePermit) -> Permit {
        let release = Release { usage: self.usage.clone(), is_pooled: false };
        Permit { _permit: permit, release, is_provisional: false }
    }

    /// Cancel-safe: both queues take back what they have assigned to a dropped future.
    async fn wait(&self) -> Permit {
        let _turn = self.turn.lock().await;
        let mut permit = pin!(self.permits.clone().acquire_owned());
        let mut next_eviction = Instant::now();
        loop {
            if let Ok(permit) = timeout_at(next_eviction, &mut permit).await {
                let permit = permit.expect("invariant: the semaphore is never closed");
                return self.permit(permit);
            }
            self.evict_link();
            next_eviction = Instant::now() + EVICT_INTERVAL;
        }
    }

    /// Makes room for the conn of a permit that the caller holds, by closing an idle conn of the pool.
    ///
    /// # Cancel safety
    /// If the future is dropped, that conn is closed in the background.
    pub async fn make_room(&self, deadline: Instant) -> Result<(), LimitReached> {
        loop {
            let released = self.released();
            if self.in_use() + self.idle() <= self.limit {
                return Ok(());
            }
            let pool = self.pool.get().and_then(Weak::upgrade);
            if let Some(closing) = pool.and_then(|pool| pool.displace()) {
                if timeout_at(deadline, closing).await == Ok(true) {
                    return Ok(());
                }
            } else {
                // The other conns are closing. Or the pool is just checking one, whose return wakes no task.
                timeout_at(deadline.min(Instant::now() + EVICT_INTERVAL), released).await.ok();
            }
            if Instant::now() >= deadline {
                return Err(LimitReached { limit: self.limit });
            }
        }
    }

    /// Counts a conn that becomes idle. Its permit is dropped afterwards, and the slot is dropped
    /// only after the conn was dropped or has got a permit, so that never fewer conns are counted
    /// than exist.
    pub fn count_idle(&self) -> IdleSlot {
        self.usage.idle.fetch_add(1, SeqCst);
        IdleSlot(self.usage.clone())
    }

    /// Returns the maximum number of conns.
    pub fn limit(&self) -> usize {
        self.limit
    }

    fn in_use(&self) -> usize {
        self.limit - self.permits.available_permits()
    }

    fn idle(&self) -> usize {
        self.usage.idle.load(SeqCst)
    }

    /// Evicts the link that was idle longest. Each link is evicted at most once.
    fn evict_link(&self) {
        let links = alive(&self.links());
        let Some(link) = longest_idle(&links) else { return };
        let is_another =
            |other: &Weak<dyn Evictable>| !std::ptr::addr_eq(other.as_ptr(), Arc::as_ptr(link));
        self.links().retain(is_another);
        link.evict();
    }

    fn links(&self) -> MutexGuard<'_, Vec<Weak<dyn Evictable>>> {
        self.links.lock()
    }
}

impl Drop for IdleSlot {
    fn drop(&mut self) {
        self.0.idle.fetch_sub(1, SeqCst);
        self.0.released.notify_waiters();
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        if self.is_pooled {
            self.usage.pooled.fetch_sub(1, SeqCst);
        }
        self.usage.released.notify_waiters();
    }
}

/// Counts one more until it is dropped.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    fn new(counter: &'a AtomicUsize) -> Self {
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
