//! The state that the clones of a pool, its conns and its background task share.

use std::{
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use rumormill_primitives::{
    sync::{Mutex, MutexGuard},
    task::BoxFuture,
};
use rumormill_transport_api::{
    AnyReader, Error as TransportError, Idempotent, PeerIdentity, Reader, Target,
};
use tokio::{
    sync::{Notify, watch},
    task::coop,
    time::Instant,
};

use crate::{
    conn_limiter::{ConnLimiter, IdlePool, IdleSlot, LimitReached},
    pool::{
        Limits,
        closing::Closing,
        dialer::Dialer,
        error::Error,
        idle::{IdleConns, IdleEntry, IdleLimits, Origin, TargetRef},
        open_conn::OpenConn,
        permits::{Permits, Turn},
        stats::{Ended, Snapshot},
    },
    retry::{repeat, saturating_add},
    transport_stats::Direction,
};

/// The state that the clones of a pool, its conns and its background task share.
pub(super) struct PoolInner {
    pub(super) dialer: Dialer,
    conn_limiter: Arc<ConnLimiter>,
    pub(super) limits: Limits,
    pub(super) permits: Arc<Permits>,
    idle_conns: Mutex<IdleConns<IdleConn>>,
    pub(super) closing: Arc<Closing>,
    closed: watch::Sender<bool>,
    /// Notifies the reaper that there is an idle conn, after there was none.
    pub(super) first_idle: Notify,
    /// Notifies `close` that a conn is no longer in use.
    pub(super) returned: Notify,
}

/// An idle conn.
pub(super) struct IdleConn {
    pub(super) open: OpenConn,
    slot: IdleSlot,
}

/// Keeps a target in the table while it is in use.
struct TargetGuard {
    pool: Arc<PoolInner>,
    target_ref: TargetRef,
}

/// The right to use one conn of a target.
pub(super) struct CheckoutPermit {
    guard: TargetGuard,
    _turn: Turn,
}

/// A conn that is in use.
pub(super) struct ActiveConn {
    pub(super) open: OpenConn,
    pub(super) origin: Origin,
    /// When it was taken from the idle conns; `None` if it is new.
    pub(super) reused_at: Option<Instant>,
    /// Whether the first request was sent with the dial.
    pub(super) has_request: bool,
}

/// How a checkout dials if no conn is idle.
pub(super) enum Dial {
    /// It makes one attempt.
    Once,
    /// It retries failed attempts, and sends `early` with each.
    Retried { early: Option<Idempotent> },
}

/// What becomes of a conn after its use.
#[derive(Clone, Copy, Debug)]
pub(super) enum Release {
    /// It is kept for reuse.
    Keep,
    /// Nothing has failed, but a reply may still be due.
    Close,
    /// Its user has stopped waiting, which says nothing about the peer.
    Cancel,
    /// Its use has failed.
    Drop(Ended),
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
    pub(super) fn new(dialer: Dialer, conn_limiter: Arc<ConnLimiter>, limits: Limits) -> Arc<Self> {
        let pool = Arc::new(Self {
            dialer,
            permits: Permits::new(conn_limiter.clone(), limits),
            closing: Closing::new(conn_limiter.clone()),
            conn_limiter,
            limits,
            idle_conns: Mutex::new(IdleConns::new()),
            closed: watch::Sender::new(false),
            first_idle: Notify::new(),
            returned: Notify::new(),
        });
        pool.conn_limiter.register_pool(Arc::<Self>::downgrade(&pool));
        pool
    }

    /// Returns an idle conn to `target`, or else a new one.
    ///
    /// Cancel-safe: a dropped future releases its permit.
    pub(super) async fn checkout(
        self: &Arc<Self>,
        target: &Target,
        deadline: Instant,
        mut dial: Dial,
    ) -> Result<(CheckoutPermit, ActiveConn), Error> {
        let target_ref = self.idle_conns().acquire_target(target).ok_or(Error::Closed)?;
        let guard = TargetGuard { pool: self.clone(), target_ref };
        let turn = self.unless_closed(self.permits.acquire(guard.target_ref.id, deadline)).await?;
        let permit = CheckoutPermit { guard, _turn: turn };
        match permit.reuse() {
            Some(active) if active.open.is_early => {
                // It was kept until now so that its replacement can share its QUIC connection.
                self.close_active(active, Ended::Displaced);
                if let Dial::Retried { early } = &mut dial {
                    *early = None;
                }
            }
            Some(active) => {
                self.idle_conns().counters.reused();
                return Ok((permit, active));
            }
            None => (),
        }
        let active = permit.dial(deadline, dial).await?;
        Ok((permit, active))
    }

    /// Runs `operation`, but returns [`Error::Closed`] as soon as the pool is closed.
    async fn unless_closed<T>(
        &self,
        operation: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        // The operation comes first, so that one which need not wait costs no subscription.
        tokio::select! {
            biased;
            done = operation => done,
            () = self.closed() => Err(Error::Closed),
        }
    }

    /// Keeps a conn for reuse.
    fn keep_conn(&self, active: ActiveConn) {
        let conn = IdleConn { open: active.open, slot: self.conn_limiter.count_idle() };
        let idle = IdleEntry { origin: active.origin, since: Instant::now(), conn };
        let mut idle_conns = self.idle_conns();
        let surplus = idle_conns.keep(idle, self.idle_limits());
        let is_first = idle_conns.len() == 1;
        drop(idle_conns);
        self.close_idle(surplus);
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

    /// Closes a conn that was in use, in the background.
    fn close_active(&self, active: ActiveConn, why: Ended) {
        self.closing.start(active.open, self.conn_limiter.count_idle());
        self.idle_conns().ended(&active.origin, why);
        self.returned.notify_waiters();
    }

    /// Closes conns that were idle, in the background.
    pub(super) fn close_idle(&self, conns: impl IntoIterator<Item = IdleEntry<IdleConn>>) {
        for IdleEntry { conn, .. } in conns {
            self.closing.start(conn.open, conn.slot);
        }
    }

    pub(super) fn idle_conns(&self) -> MutexGuard<'_, IdleConns<IdleConn>> {
        self.idle_conns.lock()
    }

    /// Refuses further checkouts, and begins to close the idle conns.
    pub(super) fn close(&self) {
        self.closed.send_replace(true);
        let idle = self.idle_conns().close();
        self.close_idle(idle);
    }

    /// Waits until the pool is closed. Cancel-safe.
    pub(super) async fn closed(&self) {
        // An error means that the sender is gone, but `self` owns it.
        self.closed.subscribe().wait_for(|is_closed| *is_closed).await.ok();
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let waiting = self.permits.waiting();
        let idle_conns = self.idle_conns();
        idle_conns.counters.snapshot(idle_conns.targets(), waiting)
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
            let reused_at = Some(Instant::now());
            let mut active = ActiveConn { open: conn.open, origin, reused_at, has_request: false };
            let is_outdated = active.open.conn.info.renewal.as_ref().is_some_and(|it| it.is_due());
            match health(&mut active.open.conn.reader) {
                Health::Good if is_outdated => pool.close_active(active, Ended::Displaced),
                Health::Good => return Some(active),
                Health::Ended(_) | Health::Spoke => pool.drop_conn(active, Ended::Unhealthy),
            }
        }
    }

    /// Dials a new conn. Cancel-safe: dropping the future closes it.
    pub(super) fn dial(
        &self,
        deadline: Instant,
        dial: Dial,
    ) -> BoxFuture<'_, Result<ActiveConn, Error>> {
        Box::pin(self.guard.pool.unless_closed(self.make_room_and_dial(deadline, dial)))
    }

    async fn make_room_and_dial(&self, deadline: Instant, dial: Dial) -> Result<ActiveConn, Error> {
        let pool = &self.guard.pool;
        let since = Instant::now();
        let exhausted = |LimitReached { limit }| Error::Exhausted {
            setting: "conns",
            limit,
            waited: since.elapsed(),
        };
        pool.conn_limiter.make_room(deadline).await.map_err(exhausted)?;
        let mut origin = pool.idle_conns().origin(self.guard.target_ref.id);
        let open = match dial {
            Dial::Once => self.attempt(deadline, None).await?,
            Dial::Retried { early } => {
                let delay = |attempt, error: &_| {
                    pool.dialer.retry_delay(self.target(), attempt, error, deadline)
                };
                repeat(|| self.attempt(deadline, early.clone()), delay).await?
            }
        };
        origin.node = match open.conn.info.proof {
            Some(PeerIdentity::Node(node)) => Some(node),
            _ => None,
        };
        if pool.idle_conns().opened(&origin) {
            Ok(ActiveConn { has_request: open.is_early, open, origin, reused_at: None })
        } else {
            Err(Error::Closed)
        }
    }

    async fn attempt(
        &self,
        deadline: Instant,
        early: Option<Idempotent>,
    ) -> Result<OpenConn, Error> {
        let pool = &self.guard.pool;
        let within = pool.limits.dial.min(deadline.saturating_duration_since(Instant::now()));
        let early_len = early.as_ref().map(|request| request.as_bytes().len());
        let open = pool.dialer.dial(self.target(), early, within).await.inspect_err(|error| {
            let was_dialled = matches!(
                error,
                Error::Dial { .. } | Error::Timeout { .. } | Error::Uncertain { .. }
            );
            pool.idle_conns().counters.failed_dials += u64::from(was_dialled);
        })?;
        if let Some(len) = early_len {
            open.counters.moved(Direction::Out, 1, len);
        }
        Ok(open)
    }

    /// Returns a conn to the pool.
    ///
    /// If a reused conn has died or stayed silent, the idle ones of its target that have had no reply
    /// since are closed, too. A peer that vanishes, or a firewall that forgets, takes all conns with it,
    /// and each user would have to find out again.
    pub(super) fn release(&self, active: ActiveConn, release: Release) {
        let pool = &self.guard.pool;
        match release {
            Release::Keep => pool.keep_conn(active),
            Release::Close => pool.close_active(active, Ended::Dirty),
            Release::Cancel => pool.drop_conn(active, Ended::Dirty),
            Release::Drop(why) => {
                let reused_at = active.reused_at;
                pool.drop_conn(active, why);
                if let Some(reused_at) = reused_at {
                    let until = if why == Ended::Unhealthy { Instant::now() } else { reused_at };
                    let suspects =
                        pool.idle_conns().remove_suspects(self.guard.target_ref.id, until);
                    pool.close_idle(suspects);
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

impl IdlePool for PoolInner {
    fn displace(&self) -> Option<BoxFuture<'static, bool>> {
        let oldest = self.idle_conns().pop_oldest(Ended::Displaced)?;
        Some(self.closing.displace(oldest.conn.open, oldest.since))
    }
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
