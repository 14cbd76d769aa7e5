//! Compares values in memory with the versions of their rows.
//!
//! A version makes an outdated write fail, but nothing tells a holder that only reads that a row has changed. That
//! happens when another member has held the key during a split, or when a write has landed late.
//!
//! A check does not have the key's turn. So it goes on when its reader stops waiting, and a slow store only delays it.

use std::{sync::Arc, time::Duration};

use rumormill_primitives::task::boxed;
use rumormill_transport_api::{excerpt, with_causes};
use tokio::{
    task::{JoinSet, coop::consume_budget},
    time::{Instant, sleep_until, timeout},
};
use tracing::debug;

use crate::{
    holder::{Holder, Partition},
    key::{Cell, Lease},
    shards::Value,
    source::guarded,
};

/// Checks the key of a reader that has so much time. The value stays if the store does not answer soon.
pub(crate) async fn before_read<T: Value>(lease: &Lease<T>, time_left: Duration) {
    let check = check(lease.holder.clone(), lease.partition, lease.cell.clone());
    drop(timeout(READ_DELAY.min(time_left / 2), lease.holder.clone().spawn(boxed(check))).await);
}

/// Checks the keys that have streams, since their watchers make no further calls. Never returns.
pub(crate) async fn check_watched<T: Value>(holder: Arc<Holder<T>>) {
    let mut checks = JoinSet::new();
    loop {
        sleep_until(Instant::now() + SCAN_INTERVAL).await;
        for partition in 0..holder.partitions {
            let watched: Vec<_> = {
                let table = holder.table.lock();
                let Partition { keys, era, .. } = &table.partitions[partition as usize];
                let is_watched = |cell: &&Arc<Cell<T>>| {
                    let mut inner = cell.lock();
                    // A stream can begin after the news that its value is outdated, if its handler had the value then.
                    if inner.state.is_outdated(*era) {
                        inner.end_streams();
                    }
                    inner.has_streams()
                };
                keys.values().filter(is_watched).cloned().collect()
            };
            for cell in watched {
                if checks.len() == MAX_CHECKS / 2 {
                    checks.join_next().await;
                }
                if cell.lock().state.needs_check(Instant::now()) {
                    checks.spawn(boxed(check(holder.clone(), partition, cell)));
                }
            }
            consume_budget().await;
        }
    }
}

/// Begins a check, unless one is running. If the row has another version, the key is loaded again at its next use.
pub(crate) fn check<T: Value>(
    holder: Arc<Holder<T>>,
    partition: u32,
    cell: Arc<Cell<T>>,
) -> impl Future<Output = ()> {
    let own = cell.lock().state.begin_check();
    async move {
        let Some(own) = own else { return };
        let began = Instant::now();
        let loaded = guarded(async {
            // A check that has lost its reader must not queue up in the store, ahead of the saves.
            let permit = timeout(READ_DELAY, holder.checks.acquire()).await;
            let _permit = permit.map_err(|_| "the store is busy with the checks of other keys")?;
            Ok((holder.source.load)(cell.key.to_string()).await?.1)
        })
        .await;
        if let Err(error) = &loaded {
            let problem = "a key cannot be compared with its row, and may be outdated";
            holder.warn_of_key(&cell.key, problem, &with_causes(&**error));
        }
        let mut table = holder.table.lock();
        table.stats.load_times.record(began.elapsed());
        let mut inner = cell.lock();
        if inner.state.end_check(own, loaded.ok(), Instant::now()) {
            debug!(key = excerpt(&cell.key), ?own, "the row of a key has another version");
            inner.end_streams();
            table.schedule(partition, &cell, &mut inner.state);
        }
    }
}

/// How long a read waits for its check.
const READ_DELAY: Duration = Duration::from_secs(1);
/// The time between two looks for watched keys.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// The checks that use the store at a time, of which watched keys get half. Further ones wait for a second, and then fail.
pub(crate) const MAX_CHECKS: usize = 64;
