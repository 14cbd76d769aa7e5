//! The background task of a pool: checks idle conns, and closes those that have expired.

use std::{future::poll_fn, pin::Pin, sync::Arc, time::Duration};

use rumormill_transport_api::{AnyConn, Writer};
use tokio::{
    task::coop,
    time::{Instant, sleep_until, timeout_at},
};

use crate::{
    conn::limit::Permit,
    pool::{
        idle::{IdleEntry, IdleId},
        inner::{Health, IdleConn, PoolInner, health},
        stats::Ended,
    },
};

/// Checks and closes idle conns until the pool is closed.
pub(super) async fn run_reaper(pool: Arc<PoolInner>) {
    tokio::select! {
        biased;
        () = pool.closed() => (),
        () = reap_loop(&pool) => (),
    }
}

async fn reap_loop(pool: &PoolInner) {
    loop {
        match next_reap(pool) {
            Some(at) => sleep_until(at).await,
            None => pool.first_idle.notified().await,
        }
        for id in idle_ids(pool) {
            check_conn(pool, id);
            coop::consume_budget().await;
        }
        close_all(pool, expired(pool), Instant::now() + CLOSE_TIMEOUT).await;
    }
}

/// Returns when to check the idle conns again: when the next one expires, or earlier. `None` if
/// there are none.
fn next_reap(pool: &PoolInner) -> Option<Instant> {
    let oldest = pool.idle_conns().oldest()?;
    let latest = Instant::now() + MAX_REAP_INTERVAL;
    Some(oldest.checked_add(pool.limits.idle_for).map_or(latest, |expiry| expiry.min(latest)))
}

fn idle_ids(pool: &PoolInner) -> Vec<IdleId> {
    pool.idle_conns().idle_ids()
}

/// Drops an idle conn that has ended. After a restart of the peer it would otherwise stay
/// half-closed until the next checkout. Where the reader answers the transport's own requests, the
/// check does that, too.
fn check_conn(pool: &PoolInner, id: IdleId) {
    let Some(mut idle) = pool.idle_conns().take_for_check(id) else { return };
    let dropped = match health(&mut idle.conn.conn.reader) {
        Health::Good => pool.idle_conns().put_back(id, idle),
        Health::Ended(_) | Health::Spoke => {
            pool.idle_conns().remove_dead(&idle.origin);
            Some(idle)
        }
    };
    drop(dropped);
}

/// Removes the idle conns that have expired, or are too many.
fn expired(pool: &PoolInner) -> Vec<IdleEntry<IdleConn>> {
    let now = Instant::now();
    let mut idle_conns = pool.idle_conns();
    let mut expired = Vec::new();
    while idle_conns.oldest().is_some_and(|since| pool.limits.idle_for <= now - since) {
        expired.extend(idle_conns.pop_oldest(Ended::Expired));
    }
    expired.extend(std::iter::from_fn(|| idle_conns.pop_surplus(pool.idle_limits(), now)));
    expired
}

/// Closes conns concurrently, and drops those that take too long. A conn for which there is no
/// permit is dropped at once.
///
/// Cancel-safe: dropping the future drops the remaining conns.
pub(super) async fn close_all(
    pool: &PoolInner,
    conns: Vec<IdleEntry<IdleConn>>,
    deadline: Instant,
) {
    let mut closing = Vec::new();
    for IdleEntry { conn: IdleConn { conn, .. }, .. } in conns {
        if let Some(permit) = pool.try_reserve() {
            closing.push(Box::pin(close(conn, permit)));
        }
    }
    timeout_at(deadline, all(closing)).await.ok();
}

async fn close(mut conn: AnyConn, permit: Permit) {
    if let Err(error) = conn.writer.close().await {
        tracing::debug!(remote = %conn.info.remote, %error, "an idle conn did not close");
    }
    drop(conn);
    drop(permit);
}

/// Waits for all futures, and drops each as soon as it is ready.
async fn all<F: Future<Output = ()>>(mut futures: Vec<Pin<Box<F>>>) {
    poll_fn(|cx| {
        futures.retain_mut(|future| future.as_mut().poll(cx).is_pending());
        if futures.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    })
    .await;
}

/// The longest interval between two checks of the idle conns.
const MAX_REAP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a transport may take to close conns.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
