//! The handle of a pool, and its limits.

mod pooled_conn;
mod stats;

mod closing;
pub(crate) mod dialer;
mod error;
mod idle;
mod inner;
mod open_conn;
mod permits;
mod reaper;

pub use error::Error;
pub use pooled_conn::PooledConn;
pub use stats::{Ended, Snapshot};

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_registry::Registry;
use rumormill_transport_api::{Idempotent, NodeId, Target, Timeouts};
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout_at},
};

use crate::{
    conn_limiter::ConnLimiter,
    pool::{
        dialer::Dialer,
        inner::{Dial, PoolInner, deadline_after},
        pooled_conn::RequestFailure,
    },
    retry::Retry,
    transport_stats::{TransportSnapshot, TransportStats},
};

/// A pool of conns for requests and replies. Clones share the same pool.
///
/// At the limit, checkouts wait in order, and idle conns are closed to make room. A conn is reused
/// only for exactly the same target: address with its options, expected peer and local address. Of
/// several, the one that was used last is taken, so that the others can expire.
#[derive(Clone)]
pub struct Pool(Arc<PoolGuard>);

/// Whether a peer may receive a request twice.
// Complete: a request may be repeated or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idempotency {
    /// The request has the same effect if it is received twice.
    Idempotent,
    /// The request must not be sent again without the user's knowledge.
    Once,
}

/// The limits and timeouts of a [`Pool`].
///
/// Later versions may add fields, so build it from another value: `Limits { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of open conns, in use and idle together. At the limit, an idle conn is
    /// closed to make room, or a checkout waits. The pool of an endpoint has no limit of its own:
    /// its conns count towards that of the endpoint, and those in use take at most three quarters of
    /// what the conns to peers leave.
    pub conns: usize,
    /// The maximum number of conns in use for one target; further checkouts wait. They also wait while
    /// the target uses three times as many conns as are still free, so slow peers never take all.
    pub per_target: usize,
    /// The maximum number of idle conns. Beyond it, those that were unused longest are closed, once
    /// they are not `warm` any more. With fewer than the pool has targets, many requests have to dial.
    pub idle: usize,
    /// How long a returned conn is warm, and does not count towards `idle`. Under steady load,
    /// conns are returned and reused all the time, and to close one in between would mean to dial
    /// it again. With zero, `idle` is never exceeded; otherwise by at most the conns that were in
    /// use within this time, and `conns` bounds them all. Conns that are not warm any more are
    /// closed within a second.
    pub warm: Duration,
    /// How long an idle conn is kept.
    pub idle_for: Duration,
    /// The maximum number of waiting checkouts. A further one fails with
    /// [`Exhausted`](Error::Exhausted) without waiting.
    pub queue: usize,
    /// The timeout of a [`checkout`](Pool::checkout), its dial included.
    pub wait: Duration,
    /// The timeout of a dial.
    pub dial: Duration,
}

/// Closes the pool when its last clone is dropped.
struct PoolGuard {
    inner: Arc<PoolInner>,
    reaper: Mutex<Option<JoinHandle<()>>>,
}

impl Pool {
    /// Creates a pool over the transports of `registry`, with its own limit of conns. Must be
    /// called inside a tokio runtime.
    pub fn new(registry: Arc<Registry>, limits: Limits) -> Self {
        Self::with_retry(registry, limits, Retry::default())
    }

    /// Like [`new`](Self::new), but [`request`](Self::request) retries dials as `retry` says.
    pub fn with_retry(registry: Arc<Registry>, limits: Limits, retry: Retry) -> Self {
        let transports = TransportStats::of(registry.schemes());
        let dialer = Dialer::new(registry, transports, retry, rand::make_rng());
        Self::with_conn_limiter(ConnLimiter::for_pool(limits.conns), dialer, limits)
    }

    /// Creates a pool whose conns count in `conn_limiter`, instead of having the limit
    /// `limits.conns`.
    #[doc(hidden)]
    pub fn with_conn_limiter(
        conn_limiter: Arc<ConnLimiter>,
        dialer: Dialer,
        limits: Limits,
    ) -> Self {
        let inner = PoolInner::new(dialer, conn_limiter, limits);
        let reaper = Mutex::new(Some(tokio::spawn(boxed(reaper::run_reaper(inner.clone())))));
        Self(Arc::new(PoolGuard { inner, reaper }))
    }

    /// Checks out a conn to `target`: an idle one, or else a new one. Takes at most
    /// [`Limits::wait`], and dials once; [`Retry::run_if`] can repeat it.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Datagram`], [`Error::Dial`], [`Error::Exhausted`],
    /// [`Error::Timeout`]. No conn was opened.
    ///
    /// # Cancel safety
    /// Dropping the future gives up its turn, and closes the conn if it was opened.
    pub async fn checkout(&self, target: &Target) -> Result<PooledConn, Error> {
        self.checkout_within(target, self.0.inner.limits.wait).await
    }

    /// Like [`checkout`](Self::checkout), but takes at most `within`.
    ///
    /// # Errors
    /// As for [`checkout`](Self::checkout).
    ///
    /// # Cancel safety
    /// As for [`checkout`](Self::checkout).
    pub async fn checkout_within(
        &self,
        target: &Target,
        within: Duration,
    ) -> Result<PooledConn, Error> {
        self.0.inner.checkout(target, deadline_after(within), Dial::Once).await.map(PooledConn::new)
    }

    /// Sends a request and waits for the message that replies to it. Checkout, dial and reply
    /// together take at most `within`.
    ///
    /// A failed dial is retried with a back-off while that time lasts, as the pool's [`Retry`] says.
    /// Beyond a reserve of ten retries, there is one for every ten requests. If this host
    /// [cannot send](rumormill_transport_api::Error::is_local_fault) to a server that the pool has reached before, the
    /// dial is retried for up to 4 s instead.
    ///
    /// If a reused conn turns out to be dead before the reply arrives, the request is sent once
    /// more over a new one, provided that it is idempotent or was not sent yet.
    ///
    /// If [`Target::early`] is set, an idempotent request that needs a new conn goes to
    /// [`Transport::dial_with_request`](rumormill_transport_api::Transport::dial_with_request). Over
    /// QUIC this can save a round trip. No later request uses that conn.
    ///
    /// # Errors
    /// [`Error::Uncertain`] if the peer may have received the request; it is safe to repeat an
    /// idempotent one. Any other error means that the request was not sent.
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn. The peer may have received the request.
    pub async fn request(
        &self,
        target: &Target,
        request: impl Into<Bytes>,
        idempotency: Idempotency,
        within: Duration,
    ) -> Result<Bytes, Error> {
        let request = request.into();
        let deadline = deadline_after(within);
        let may_be_early = target.early && idempotency == Idempotency::Idempotent;
        let early = may_be_early.then(|| Idempotent::new(request.clone()));
        self.0.inner.dialer.count_request();
        let checkout = self.0.inner.checkout(target, deadline, Dial::Retried { early });
        let mut conn = PooledConn::new(checkout.await?);
        let failure = match conn.request_until(request.clone(), deadline).await {
            Ok(reply) => return Ok(reply),
            Err(failure) => failure,
        };
        if !conn.is_reused() || !failure.may_retry(idempotency) {
            return Err(failure.error);
        }
        let retry = async { conn.redial(deadline).await?.request_until(request, deadline).await };
        retry.await.map_err(|second_failure: RequestFailure| failure.or(second_failure))
    }

    /// Closes the conns to `target`: idle ones now, and those in use when they are returned.
    pub fn forget(&self, target: &Target) {
        let removed = self.0.inner.idle_conns().forget(target);
        self.0.inner.close_idle(removed);
    }

    /// Closes the conns to a node, as [`forget`](Self::forget) does: those that expect it, and
    /// those whose transport has authenticated it.
    #[doc(hidden)]
    pub fn evict(&self, node: NodeId) {
        let evicted = self.0.inner.idle_conns().evict(node);
        self.0.inner.close_idle(evicted);
    }

    /// Returns the current counters.
    pub fn snapshot(&self) -> Snapshot {
        self.0.inner.snapshot()
    }

    /// Returns the counters of each transport: its open conns, messages, failed dials and latencies.
    /// The pool of an endpoint shares them with the conns to peers.
    pub fn transports(&self) -> Vec<TransportSnapshot> {
        self.0.inner.dialer.transports.snapshot()
    }

    /// Returns the number of idle conns of each transport, by its scheme.
    pub fn idle_by_scheme(&self) -> BTreeMap<Box<str>, usize> {
        let schemes = self.0.inner.dialer.transports.schemes();
        let mut counts: BTreeMap<_, _> = schemes.map(|scheme| (Box::from(scheme), 0)).collect();
        for (scheme, idle) in self.0.inner.idle_conns().schemes() {
            if let Some(count) = counts.get_mut(scheme) {
                *count += idle;
            }
        }
        counts
    }

    /// Closes the pool: waiting checkouts fail, idle conns are closed, and conns in use are waited
    /// for until `deadline`. Returns how many conns are still in use; each is closed when it is
    /// dropped.
    ///
    /// Not cancel-safe: the pool is closed even if the future is dropped, and its idle conns may
    /// then be closed abruptly.
    pub async fn close(&self, deadline: Duration) -> usize {
        let inner = &self.0.inner;
        let deadline = deadline_after(deadline);
        inner.close();
        timeout_at(deadline, all_returned(inner)).await.ok();
        self.close_idle(deadline).await;
        inner.snapshot().active
    }

    /// Like [`close`](Self::close), but does not wait for conns in use.
    #[doc(hidden)]
    pub async fn close_idle(&self, deadline: Instant) {
        self.0.inner.close();
        if let Some(reaper) = self.0.take_reaper() {
            reaper.await.ok();
        }
        self.0.inner.closing.finish(deadline).await;
    }
}

impl PoolGuard {
    fn take_reaper(&self) -> Option<JoinHandle<()>> {
        self.reaper.lock().take()
    }
}

impl Drop for PoolGuard {
    fn drop(&mut self) {
        self.inner.close();
        if let Some(reaper) = self.take_reaper() {
            reaper.abort();
        }
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pool").field(&self.snapshot()).finish()
    }
}

impl Default for Limits {
    /// 1,000 conns, which may all be idle for 90 s, warm for 1 s. Up to 10,000 checkouts wait for up to
    /// 5 s. A dial takes at most 3 s.
    fn default() -> Self {
        Self {
            conns: 1000,
            per_target: 1000,
            idle: 1000,
            warm: Duration::from_secs(1),
            idle_for: Duration::from_secs(90),
            queue: 10_000,
            wait: Duration::from_secs(5),
            dial: Timeouts::lan().dial,
        }
    }
}

async fn all_returned(inner: &PoolInner) {
    loop {
        let mut returned = std::pin::pin!(inner.returned.notified());
        // A conn that is returned from here on is not missed.
        returned.as_mut().enable();
        if inner.snapshot().active == 0 {
            return;
        }
        returned.await;
    }
}

#[cfg(test)]
mod tests;
