//! Closes the conns that a pool no longer keeps.
//!
//! A conn that is only dropped may lose messages that were sent: QUIC resets its stream.

use std::{sync::Arc, time::Duration};

use rumormill_primitives::{
    sync::Mutex,
    task::{BoxFuture, boxed},
};
use rumormill_transport_api::Writer;
use tokio::{
    runtime::Handle,
    task::{JoinSet, yield_now},
    time::{Instant, timeout, timeout_at},
};

use crate::{
    conn_limiter::{ConnLimiter, IdleSlot},
    pool::open_conn::OpenConn,
};

/// The tasks that close conns. Their conns count towards the limit, which so bounds the tasks.
pub(super) struct Closing {
    conn_limiter: Arc<ConnLimiter>,
    runtime: Handle,
    tasks: Mutex<JoinSet<()>>,
}

/// A conn that a dial closes to take its place. If the dial does not wait for that, a task goes on.
struct Displaced {
    closing: Arc<Closing>,
    conn: Option<OpenConn>,
}

impl Closing {
    pub(super) fn new(conn_limiter: Arc<ConnLimiter>) -> Arc<Self> {
        Arc::new(Self { conn_limiter, runtime: Handle::current(), tasks: Mutex::default() })
    }

    /// Closes a conn in the background.
    pub(super) fn start(self: &Arc<Self>, mut conn: OpenConn, slot: IdleSlot) {
        // The task keeps its set, so that it still ends cleanly if the pool is dropped.
        let closing = self.clone();
        let task = boxed(async move {
            let limit = if conn.has_unconfirmed { FLUSH_TIMEOUT } else { CLOSE_TIMEOUT };
            if timeout(limit, close(&mut conn)).await.is_err() {
                tracing::debug!(remote = %conn.conn.info.remote, "a pooled conn did not close in time");
            }
            drop((conn, slot, closing));
        });
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(task, &self.runtime);
    }

    /// Closes a conn under the permit of the dial that needs its place. The future returns whether the
    /// conn is gone.
    pub(super) fn displace(
        self: &Arc<Self>,
        mut conn: OpenConn,
        idle_since: Instant,
    ) -> BoxFuture<'static, bool> {
        // Older messages have had their time.
        conn.has_unconfirmed &= idle_since.elapsed() < FLUSH_TIMEOUT;
        let mut displaced = Displaced { closing: self.clone(), conn: Some(conn) };
        Box::pin(async move {
            let conn = displaced.conn.as_mut().expect("invariant: the conn was just set");
            // Cancel-safe: the next call of `close` resumes the work.
            let is_closed = timeout(DISPLACE_TIMEOUT, close(conn)).await.is_ok();
            // A dead peer must not hold up the dial, unless messages are at stake.
            displaced.conn.take_if(|conn| is_closed || !conn.has_unconfirmed).is_some()
        })
    }

    /// Waits until the conns are closed, and drops those that are left at `deadline`.
    pub(super) async fn finish(&self, deadline: Instant) {
        loop {
            // Most transports close at once, even if no time is left. And dials that the close of the
            // pool has ended pass on the conns that they were displacing.
            yield_now().await;
            let mut tasks = std::mem::take(&mut *self.tasks.lock());
            if tasks.is_empty() {
                return;
            }
            while let Ok(Some(_)) = timeout_at(deadline, tasks.join_next()).await {}
            tasks.shutdown().await;
        }
    }
}

impl Drop for Displaced {
    fn drop(&mut self) {
        if let Some(conn) = self.conn.take() {
            self.closing.start(conn, self.closing.conn_limiter.count_idle());
        }
    }
}

async fn close(OpenConn { conn, .. }: &mut OpenConn) {
    if let Err(error) = conn.writer.close().await {
        tracing::debug!(remote = %conn.info.remote, %error, "a pooled conn did not close");
    }
}

/// How long a dial waits for the close of the conn that it displaces.
const DISPLACE_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a transport may take to close a conn whose messages have all arrived.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long it may take if messages may still be on their way.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
