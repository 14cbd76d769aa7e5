//! The background task of a pool: checks idle conns, and closes those that have expired.

use std::{sync::Arc, time::Duration};

use tokio::{
    task::coop,
    time::{Instant, sleep_until},
};

use crate::pool::{
    idle::{IdleEntry, IdleId},
    inner::{Health, IdleConn, PoolInner, health},
    stats::Ended,
};

/// Checks and closes idle conns until the pool is closed.
pub(super) async fn run_reaper(pool: Arc<PoolInner>) {
    tokio::select! {
        biased;
        () = pool.closed() => (),
        () = reap_loop(&pool) => (),
        () = pool.permits.follow_links() => (),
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
        pool.close_idle(expired(pool));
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
    match health(&mut idle.conn.open.conn.reader) {
        Health::Good => {
            let unwanted = pool.idle_conns().put_back(id, idle);
            pool.close_idle(unwanted);
        }
        Health::Ended(_) | Health::Spoke => pool.idle_conns().remove_dead(&idle.origin),
    }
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

/// The longest interval between two checks of the idle conns.
const MAX_REAP_INTERVAL: Duration = Duration::from_secs(1);
