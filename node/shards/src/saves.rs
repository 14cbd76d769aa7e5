//! Loads, saves and evicts keys.
//!
//! Loads and saves run in tasks of their own, since they belong to the key and not to the caller that has caused them.

use std::{future::poll_fn, mem::take, sync::Arc, task::Poll, time::Duration};

use rumormill_endpoint::Retry;
use rumormill_primitives::task::boxed;
use rumormill_protocol::Codec;
use rumormill_transport_api::with_causes;
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    task::{JoinSet, coop::consume_budget},
    time::{Instant, sleep_until, timeout},
};
use tracing::Instrument;

use crate::{
    event::Event,
    history::Origin,
    holder::{BoxError, Holder, SaveFn, encode, without_panic},
    key::{Found, Lease},
    key_state::SaveEnd,
    shards::{Save, Value},
    tokens::Access,
    waits::{doubling, retry_at, sleep_until_some},
};

/// The calls whose replies wait for the next save of a key.
pub(crate) struct Round {
    /// When the save has to begin, even if further calls are queued.
    pub(crate) due: Instant,
    pub(crate) replies: Vec<oneshot::Sender<Saved>>,
    /// Counts the save for the visit that has caused it.
    pub(crate) _permit: Option<OwnedSemaphorePermit>,
}

/// The result of a save, with the text of its error.
pub(crate) type Saved = Result<(), String>;

pub(crate) fn erase<T: Value>(
    save: impl for<'a> Save<'a, T> + Clone + Send + Sync + 'static,
) -> Arc<SaveFn<T>> {
    Arc::new(move |key, value| {
        let save = save.clone();
        Box::pin(async move { save(key, value).await })
    })
}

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
        let loading = (holder.load)(lease.cell.key.to_string());
        let loaded = tokio::select! {
            biased;
            // This task has the turn, so it gets no second one. The wait ends when the partition is gone.
            _ = lease.cell.turn.acquire() => return Ok(None),
            () = holder.closed.wait() => return Ok(None),
            loaded = timeout(STORE_TIMEOUT.max(time_left), loading) => loaded,
        };
        let has_store = {
            let mut table = holder.table.lock();
            table.stats.load_times.record(began.elapsed());
            table.save.is_some()
        };
        let value = loaded.map_err(|_| TIMED_OUT)??;
        // A store decides between two copies by itself.
        let encoded = if has_store { None } else { encode(&value, Vec::new()).ok() };
        let origin = encoded.as_deref().map(Origin::new);
        let mut inner = lease.cell.lock();
        inner.state.on_loaded(value, origin);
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

/// Saves a key after the users that are queued before this lease.
pub(crate) fn begin_save<T: Value>(mut lease: Lease<T>) {
    let holder = lease.holder.clone();
    let task = async move {
        let (reply, has_ended) = oneshot::channel();
        lease.cell.lock().state.round()?.replies.push(reply);
        tokio::select! {
            biased;
            () = lease.turn() => (),
            // The round has ended early, and this lease must not keep the partition while the key is loaded again.
            _ = has_ended => return None,
        }
        if lease.has_round() {
            save(&lease).await;
        }
        Some(())
    };
    holder.spawn(boxed(task.in_current_span()));
}

/// Saves the values that come from holders without `save`, each time `inherits` is notified. Never returns.
pub(crate) async fn save_inherited<T: Value>(holder: Arc<Holder<T>>) {
    let mut saves = JoinSet::new();
    loop {
        holder.inherits.notified().await;
        for partition in 0..holder.partitions {
            let keys: Vec<_> = {
                let table = holder.table.lock();
                let cells = table.partitions[partition as usize].keys.values();
                let inherited = cells.filter(|cell| cell.lock().state.is_inherited());
                inherited.map(|cell| cell.key.clone()).collect()
            };
            for key in keys {
                // The next pass finds the key again if its partition takes no calls now.
                holder.inherits.notify_one();
                if saves.len() == MAX_INHERITED_SAVES {
                    saves.join_next().await;
                }
                let Some(mut lease) = Lease::take(&holder, partition, &key) else { break };
                saves.spawn(boxed(async move {
                    lease.turn().await;
                    if lease.enter(Instant::now()) == Found::Inherited {
                        save(&lease).await;
                    }
                }));
            }
            consume_budget().await;
        }
        sleep_until(Instant::now() + MIN_PASS_INTERVAL).await;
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
    let has_store = table.save.is_some();
    let partition = &mut table.partitions[partition as usize];
    let idle = partition.keys.extract_if(.., |_, cell| {
        let inner = cell.lock();
        let is_idle = inner.users == 0 && inner.used_at <= since && !inner.is_pinned();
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

/// Saves a key in the turn of a lease that has entered, and releases the replies of its round.
async fn save<T: Value>(lease: &Lease<T>) {
    let Lease { holder, cell, .. } = lease;
    let save = holder.table.lock().save.clone().expect("invariant: `save` is never unset");
    let (mut value, round) = {
        let mut inner = cell.lock();
        inner.busy_since = Instant::now();
        // At the end of a leave, the program may have taken the value.
        let Some(begun) = inner.state.begin_save() else { return };
        begun
    };
    // The changes of a round are not acknowledged yet, and its callers wait. An inherited value has no other copy.
    let attempts = if round.is_some() { 1 } else { MAX_INHERITED_ATTEMPTS };
    // A failed attempt may have changed it, as by raising its version, so the next one begins with a copy.
    let copy =
        value.as_ref().filter(|_| round.is_none()).and_then(|it| encode(it, Vec::new()).ok());
    let restore = || without_panic(|| Codec::default().decode(copy.as_ref()?).ok()).ok()?;
    let saving = async {
        let mut failures = 0;
        loop {
            let saved = attempt(holder, &*save, &cell.key, value.as_mut()).await;
            failures += 1;
            if saved.is_ok() || failures == attempts {
                return saved;
            }
            value = restore().or_else(|| value.take());
            sleep_until(retry_at(INHERITED_RETRY, failures)).await;
        }
    };
    let saved = tokio::select! {
        biased;
        () = holder.saves_cancelled.wait() => None,
        saved = saving => Some(saved),
    };
    if saved != Some(Ok(())) {
        value = restore().or(value);
    }
    if saved.is_none() {
        holder.table.lock().leftovers.cancelled_work += 1;
        holder.warn_of_key(&cell.key, "a save is cancelled", CANCELLED);
        // The next holder saves it.
        if let Some(value) = value.take_if(|_| round.is_none()) {
            return cell.lock().state.end_save(SaveEnd::Interrupted(value));
        }
    }
    let saved = saved.unwrap_or_else(|| Err(CANCELLED.into()));
    let dropped = value.take_if(|_| saved.is_err());
    let has_timer = dropped.as_ref().is_some_and(|value| holder.table.lock().has_timer(value));
    if value.is_none() {
        cell.lock().end_streams();
    }
    let end = if saved.is_ok() { SaveEnd::Saved(value) } else { SaveEnd::Failed { has_timer } };
    cell.lock().state.end_save(end);
    match (round, dropped) {
        (Some(round), _) => {
            round.replies.into_iter().for_each(|reply| _ = reply.send(saved.clone()))
        }
        (None, Some(value)) => {
            holder.table.lock().stats.duplicates += 1;
            holder.report(Event::Duplicate { key: cell.key.to_string(), value });
        }
        (None, None) => (),
    }
}

async fn attempt<T>(
    holder: &Holder<T>,
    save: &SaveFn<T>,
    key: &str,
    value: Option<&mut T>,
) -> Saved {
    let began = Instant::now();
    let mut saving = save(key.into(), value);
    let saving = poll_fn(|cx| {
        without_panic(|| saving.as_mut().poll(cx)).unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    });
    let saved = timeout(STORE_TIMEOUT, saving).await.unwrap_or_else(|_| Err(TIMED_OUT.into()));
    let saved = saved.map_err(|error| with_causes(&*error));
    let mut table = holder.table.lock();
    table.stats.save_times.record(began.elapsed());
    table.stats.saves += u64::from(saved.is_ok());
    table.stats.failed_saves += u64::from(saved.is_err());
    drop(table);
    saved.inspect_err(|error| holder.warn_of_key(key, "a key cannot be saved", error))
}

/// How long a load or a save may take, so that a dead connection to the store does not block its key for good.
const STORE_TIMEOUT: Duration = Duration::from_secs(60);
/// The loads that run at a time, with or without a caller. Further ones fail at once.
pub(crate) const MAX_LOADS: usize = 1 << 16;
const CANCELLED: &str = "its holder leaves, and the store has not answered in time";
const TIMED_OUT: &str = "the store has not answered in time";
/// The inherited values that are saved at a time. The others wait, unless a call needs them.
const MAX_INHERITED_SAVES: usize = 64;
const MIN_PASS_INTERVAL: Duration = Duration::from_millis(250);
/// They take half a minute. Then the value goes to the program as a duplicate, since the store may refuse it for good.
const MAX_INHERITED_ATTEMPTS: u32 = 12;
const INHERITED_RETRY: Retry = doubling(Duration::from_millis(100), Duration::from_secs(5));
/// The time between two looks for idle keys.
const MIN_EVICT_INTERVAL: Duration = Duration::from_millis(50);
const MAX_EVICT_INTERVAL: Duration = Duration::from_secs(5);
