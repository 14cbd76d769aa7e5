//! Loads keys, and evicts them when they are idle.
//!
//! A load runs in a task of its own, since it belongs to the key and not to the caller that has caused it.

use std::{mem::take, sync::Arc, time::Duration};

use rumormill_primitives::task::boxed;
use tokio::{
    task::coop::consume_budget,
    time::{Instant, timeout},
};
use tracing::Instrument;

use crate::{
    history::Origin,
    holder::{BoxError, Holder, encode},
    key::{Found, Lease},
    saves::save,
    shards::Value,
    source::{STORE_TIMEOUT, TIMED_OUT},
    tokens::Access,
    waits::sleep_until_some,
};

/// Loads a key or saves the value that it has, for a call with so much time. Returns `None` if the key has moved.
pub(crate) async fn prepare<T: Value>(
    lease: Lease<T>,
    found: Found,
    time_left: Duration,
) -> Result<Option<Lease<T>>, BoxError> {
    let holder = lease.holder.clone();
    let task = async move {
        if found != Found::Nothing {
            save(&lease).await;
            return Ok(Some(lease));
        }
        let holder = lease.holder.clone();
        let _permit = holder.loads.try_acquire().map_err(|_| "too many keys are loading")?;
        let began = Instant::now();
        let loading = (holder.source.load)(lease.cell.key.to_string());
        let loaded = tokio::select! {
            biased;
            // This task has the turn, so it gets no second one. The wait ends when the partition is gone.
            _ = lease.cell.turn.acquire() => return Ok(None),
            () = holder.closed.wait() => return Ok(None),
            loaded = timeout(STORE_TIMEOUT.max(time_left), loading) => loaded,
        };
        holder.table.lock().stats.load_times.record(began.elapsed());
        let (value, version) = loaded.map_err(|_| TIMED_OUT)??;
        // A store decides between two copies by itself.
        let encoded = if holder.has_store() { None } else { encode(&value, Vec::new()).ok() };
        let origin = encoded.as_deref().map(Origin::new);
        let mut inner = lease.cell.lock();
        inner.state.on_loaded(value, origin);
        if holder.has_store() {
            inner.state.on_confirmed(version, Instant::now());
        }
        inner.used_at = Instant::now();
        drop(inner);
        Ok(Some(lease))
    };
    match holder.spawn(boxed(task.in_current_span())).await {
        Ok(Some(prepared)) => prepared,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        _ => Ok(None),
    }
}

/// Drops the keys that have been idle for `evict_after`. Never returns.
pub(crate) async fn evict_idle<T>(holder: Arc<Holder<T>>) {
    let mut setting = holder.evict_after.subscribe();
    loop {
        let limit = *setting.borrow_and_update();
        let interval = limit.map(|limit| (limit / 8).clamp(MIN_EVICT_INTERVAL, MAX_EVICT_INTERVAL));
        tokio::select! {
            biased;
            _ = setting.changed() => continue,
            () = sleep_until_some(interval.map(|interval| Instant::now() + interval)) => (),
        }
        let Some(since) = limit.and_then(|limit| Instant::now().checked_sub(limit)) else {
            continue;
        };
        for partition in 0..holder.partitions {
            evict(&holder, partition, since);
            consume_budget().await;
        }
    }
}

fn evict<T>(holder: &Holder<T>, partition: u32, since: Instant) {
    // Declared before the lock, so that the program's values are dropped without it.
    let mut evicted = Vec::new();
    let table = &mut *holder.table.lock();
    if table.tokens.access(partition) != Access::Granted {
        return;
    }
    let has_store = table.has_store;
    let has_timers = table.timers.is_some();
    let partition = &mut table.partitions[partition as usize];
    let idle = partition.keys.extract_if(.., |_, cell| {
        let inner = cell.lock();
        let is_pinned = (has_timers && inner.state.has_timer()) || inner.has_streams();
        let is_idle = inner.users == 0 && inner.used_at <= since && !is_pinned;
        is_idle && !(has_store && inner.state.is_changed())
    });
    evicted.extend(idle);
    for (key, _) in evicted.iter().filter(|_| !has_store) {
        partition.history.on_removed(key, holder.partitions);
    }
    // An empty tree would keep its root.
    if partition.keys.is_empty() {
        take(&mut partition.keys);
    }
    table.stats.evictions += evicted.len() as u64;
}

/// The loads that run at a time, with or without a caller. Further ones fail at once.
pub(crate) const MAX_LOADS: usize = 1 << 16;
/// The time between two looks for idle keys.
const MIN_EVICT_INTERVAL: Duration = Duration::from_millis(50);
const MAX_EVICT_INTERVAL: Duration = Duration::from_secs(5);
