//! The state that the clones of a pool, its conns and its background task share.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use rumormill_registry::{Error as RegistryError, Registry};
use rumormill_transport_api::{
    AnyConn, AnyReader, AnyTransport, Delivery, Error as TransportError, Idempotent, PeerIdentity,
    Reader, Target, Transport,
    sync::{Mutex, MutexGuard},
};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, watch},
    task::coop,
    time::{Instant, timeout, timeout_at},
};

use crate::{
    conn::limit::{ConnLimiter, Counted, Evictable, IdleSlot, LimitReached, Permit},
    endpoint::clock::saturating_add,
    pool::{
        Limits,
        error::Error,
        idle::{IdleConns, IdleEntry, IdleLimits, Origin, TargetRef},
        stats::{Ended, Snapshot},
    },
};

/// The state that the clones of a pool, its conns and its background task share.
pub(super) struct PoolInner {
    registry: Arc<Registry>,
    conn_limiter: Arc<ConnLimiter>,
    pub(super) limits: Limits,
    idle_conns: Mutex<IdleConns<IdleConn>>,
    waiting: AtomicUsize,
    closed: watch::Sender<bool>,
    /// Notifies the reaper that there is an idle conn, after there was none.
    pub(super) first_idle: Notify,
    /// Notifies `close` that a conn is no longer in use.
    pub(super) returned: Notify,
}

/// An idle conn.
pub(super) struct IdleConn {
    pub(super) conn: AnyConn,
    _slot: IdleSlot,
}

/// Keeps a target in the table while it is in use.
struct TargetGuard {
    pool: Arc<PoolInner>,
    target_ref: TargetRef,
}

/// The right to use one conn of a target.
pub(super) struct CheckoutPermit {
    guard: TargetGuard,
    _target_permit: OwnedSemaphorePermit,
    _conn_permit: Permit,
}

/// A conn that is in use.
pub(super) struct ActiveConn {
    pub(super) conn: AnyConn,
    pub(super) origin: Origin,
    pub(super) is_reused: bool,
    /// Whether the first request was sent with the dial.
    pub(super) has_request: bool,
}

/// The health of a conn on which no reply is due.
pub(super) enum Health {
    /// The conn is open and silent.
    Good,
    /// The conn has ended with this error.
    Ended(TransportError),
    /// The peer has sent an unsolicited message.
    Spoke,
}

impl PoolInner {
    pub(super) fn new(
        registry: Arc<Registry>,
        conn_limiter: Arc<ConnLimiter>,
        limits: Limits,
    ) -> Arc<Self> {
        let pool = Arc::new(Self {
            registry,
            conn_limiter,
            limits,
            idle_conns: Mutex::new(IdleConns::new()),
            waiting: AtomicUsize::new(0),
            closed: watch::Sender::new(false),
            first_idle: Notify::new(),
            returned: Notify::new(),
        });
        let evictable: Arc<dyn Evictable> = pool.clone();
        pool.conn_limiter.register_pool(Arc::downgrade(&evictable));
        pool
    }

    /// Returns an idle conn to `target`, or else a new one, with which `early` was sent.
    ///
    /// Cancel-safe: a dropped future releases its permits.
    pub(super) async fn checkout(
        self: &Arc<Self>,
        target: &Target,
        deadline: Instant,
        early: Option<Idempotent>,
    ) -> Result<(CheckoutPermit, ActiveConn), Error> {
        let target_ref = self
            .idle_conns()
            .acquire_target(target, self.limits.per_target)
            .ok_or(Error::Closed)?;
        let permit = self.acquire(TargetGuard { pool: self.clone(), target_ref }, deadline).await?;
        let active = match permit.reuse() {
            Some(active) => active,
            None => permit.dial(deadline, early).await?,
        };
        Ok((permit, active))
    }

    async fn acquire(
        &self,
        guard: TargetGuard,
        deadline: Instant,
    ) -> Result<CheckoutPermit, Error> {
        let target_permit = guard.target_ref.permits.clone().try_acquire_owned().ok();
        let conn_permit = target_permit.as_ref().and_then(|_| self.conn_limiter.try_reserve());
        match (target_permit, conn_permit) {
            (Some(target_permit), Some(conn_permit)) => Ok(CheckoutPermit {
                guard,
                _target_permit: target_permit,
                _conn_permit: conn_permit,
            }),
            (target_permit, _) => self.wait(guard, target_permit, deadline).await,
        }
    }

    async fn wait(
        &self,
        guard: TargetGuard,
        target_permit: Option<OwnedSemaphorePermit>,
        deadline: Instant,
    ) -> Result<CheckoutPermit, Error> {
        let since = Instant::now();
        let exhausted =
            |setting, limit| Error::Exhausted { setting, limit, waited: since.elapsed() };
        let _waiting = Counted::new(&self.waiting);
        if self.limits.queue < self.waiting.load(SeqCst) {
            return Err(exhausted("queue", self.limits.queue));
        }
        let waiting = async {
            let target_permit = match target_permit {
                Some(permit) => permit,
                None => timeout_at(deadline, guard.target_ref.permits.clone().acquire_owned())
                    .await
                    .map_err(|_| exhausted("per_target", self.limits.per_target))?
                    .expect("invariant: the semaphore is never closed"),
            };
            let conn_permit = self.conn_limiter.reserve(deadline).await;
            let conn_permit =
                conn_permit.map_err(|_| exhausted("conns", self.conn_limiter.limit()))?;
            Ok(CheckoutPermit { guard, _target_permit: target_permit, _conn_permit: conn_permit })
        };
        self.unless_closed(waiting).await
    }

    /// Runs `operation`, but returns [`Error::Closed`] as soon as the pool is closed.
    async fn unless_closed<T>(
        &self,
        operation: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            biased;
            _ = closed.wait_for(|is_closed| *is_closed) => Err(Error::Closed),
            done = operation => done,
        }
    }

    async fn open(
        &self,
        target: &Target,
        deadline: Instant,
        early: Option<Idempotent>,
    ) -> Result<AnyConn, Error> {
        let addr = || Box::new(target.addr.clone());
        let failed = |source: RegistryError| Error::Dial { addr: addr(), source };
        let transport = self.registry.transport(target.addr.scheme()).map_err(failed)?;
        if transport.caps().delivery == Delivery::Datagram {
            return Err(Error::Datagram { addr: addr() });
        }
        let after = self.limits.dial.min(deadline.saturating_duration_since(Instant::now()));
        if let Some(request) = early {
            return open_with_request(&transport, target, request, after).await;
        }
        match timeout(after, transport.dial(target)).await {
            Ok(Ok(conn)) if conn.info.caps.delivery == Delivery::Datagram => {
                Err(Error::Datagram { addr: addr() })
            }
            Ok(dialled) => dialled.map_err(|error| failed(error.into())),
            Err(_) => Err(Error::Timeout { addr: addr(), after }),
        }
    }

    /// Keeps a conn for reuse.
    fn keep_conn(&self, active: ActiveConn) {
        let conn = IdleConn { conn: active.conn, _slot: self.conn_limiter.count_idle() };
        let idle = IdleEntry { origin: active.origin, since: Instant::now(), conn };
        let mut idle_conns = self.idle_conns();
        let surplus = idle_conns.keep(idle, self.idle_limits());
        let is_first = idle_conns.len() == 1;
        drop(idle_conns);
        drop(surplus);
        if is_first {
            self.first_idle.notify_one();
        }
        self.returned.notify_waiters();
    }

    pub(super) fn idle_limits(&self) -> IdleLimits {
        IdleLimits { max: self.limits.idle, warm: self.limits.warm }
    }

    /// Drops a conn that was in use.
    fn drop_conn(&self, active: ActiveConn, why: Ended) {
        self.idle_conns().ended(&active.origin, why);
        drop(active);
        self.returned.notify_waiters();
    }

    /// Returns a permit for closing a conn cleanly, unless other tasks need it.
    pub(super) fn try_reserve(&self) -> Option<Permit> {
        self.conn_limiter.try_reserve()
    }

    pub(super) fn idle_conns(&self) -> MutexGuard<'_, IdleConns<IdleConn>> {
        self.idle_conns.lock()
    }

    pub(super) fn close(&self) -> Vec<IdleEntry<IdleConn>> {
        self.closed.send_replace(true);
        self.idle_conns().close()
    }

    /// Waits until the pool is closed. Cancel-safe.
    pub(super) async fn closed(&self) {
        // An error means that the sender is gone, but `self` owns it.
        self.closed.subscribe().wait_for(|is_closed| *is_closed).await.ok();
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let idle_conns = self.idle_conns();
        idle_conns.counters.snapshot(idle_conns.targets(), self.waiting.load(SeqCst))
    }
}

impl CheckoutPermit {
    pub(super) fn target(&self) -> &Target {
        &self.guard.target_ref.target
    }

    /// Returns an idle conn of the target that is still usable, and drops those that are not.
    fn reuse(&self) -> Option<ActiveConn> {
        let pool = &self.guard.pool;
        loop {
            let IdleEntry { origin, conn, .. } =
                pool.idle_conns().take(self.guard.target_ref.id)?;
            let mut active =
                ActiveConn { conn: conn.conn, origin, is_reused: true, has_request: false };
            match health(&mut active.conn.reader) {
                Health::Good => {
                    pool.idle_conns().counters.reused();
                    return Some(active);
                }
                Health::Ended(_) | Health::Spoke => pool.drop_conn(active, Ended::Unhealthy),
            }
        }
    }

    /// Dials a new conn, and sends `early` with it. Cancel-safe: dropping the future closes it.
    pub(super) async fn dial(
        &self,
        deadline: Instant,
        early: Option<Idempotent>,
    ) -> Result<ActiveConn, Error> {
        let has_request = early.is_some();
        let pool = &self.guard.pool;
        let since = Instant::now();
        let exhausted = |LimitReached { limit }| Error::Exhausted {
            setting: "conns",
            limit,
            waited: since.elapsed(),
        };
        pool.conn_limiter.make_room(deadline).await.map_err(exhausted)?;
        let mut origin = pool.idle_conns().origin(self.guard.target_ref.id);
        let dialled = Box::pin(pool.unless_closed(pool.open(self.target(), deadline, early))).await;
        let conn = dialled.inspect_err(|error| {
            let was_dialled = matches!(
                error,
                Error::Dial { .. } | Error::Timeout { .. } | Error::Uncertain { .. }
            );
            pool.idle_conns().counters.failed_dials += u64::from(was_dialled);
        })?;
        origin.node = match conn.info.proof {
            Some(PeerIdentity::Node(node)) => Some(node),
            _ => None,
        };
        if pool.idle_conns().opened(&origin) {
            Ok(ActiveConn { conn, origin, is_reused: false, has_request })
        } else {
            Err(Error::Closed)
        }
    }

    /// Returns a conn to the pool, which keeps it if nothing is wrong with it. If a reused conn has
    /// died in use, the other idle ones of its target are dropped, too: a peer that vanished takes
    /// all its conns with it, and each user would have to find out again.
    pub(super) fn release(&self, active: ActiveConn, reason: Option<Ended>) {
        match reason {
            None => self.guard.pool.keep_conn(active),
            Some(why) => {
                let is_suspicious = active.is_reused && why == Ended::Unhealthy;
                self.guard.pool.drop_conn(active, why);
                if is_suspicious {
                    let suspects = self.guard.pool.idle_conns().drop_idle(self.guard.target_ref.id);
                    drop(suspects);
                }
            }
        }
    }
}

impl Drop for TargetGuard {
    fn drop(&mut self) {
        self.pool.idle_conns().release_target(self.target_ref.id);
    }
}

impl Evictable for PoolInner {
    fn idle_since(&self) -> Option<Instant> {
        self.idle_conns().oldest()
    }

    fn evict(&self) {
        let oldest = self.idle_conns().pop_oldest(Ended::Displaced);
        drop(oldest);
    }
}

/// Dials `target` with an early request. After an error the peer may have received it.
async fn open_with_request(
    transport: &AnyTransport,
    target: &Target,
    request: Idempotent,
    after: Duration,
) -> Result<AnyConn, Error> {
    let source = match timeout(after, transport.dial_with_request(target, request)).await {
        Ok(Ok(conn)) => return Ok(conn),
        Ok(Err(TransportError::TooLarge { len, max })) => {
            return Err(Error::TooLarge { len, max });
        }
        Ok(Err(source)) => source,
        Err(_) => TransportError::Timeout { doing: "dialling with a request".into(), after },
    };
    Err(Error::Uncertain { addr: Box::new(target.addr.clone()), source })
}

/// Returns the time in `within` from now, which is at most ten years away.
pub(super) fn deadline_after(within: Duration) -> Instant {
    saturating_add(Instant::now(), within)
}

/// Polls the reader once, without waiting.
///
/// By the second rule of the transport contract, dropping the future of a reader loses nothing. If
/// there is a message, it is taken, but then the conn is not reused.
pub(super) fn health(reader: &mut AnyReader) -> Health {
    let mut arrived = Vec::new();
    // Otherwise every conn would seem silent to a task that has used up its cooperative budget.
    let recv = pin!(coop::unconstrained(reader.recv(&mut arrived)));
    match recv.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Pending => Health::Good,
        Poll::Ready(Ok(())) => Health::Spoke,
        Poll::Ready(Err(error)) => Health::Ended(error),
    }
}
