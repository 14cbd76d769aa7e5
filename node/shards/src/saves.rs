//! Saves keys.
//!
//! A save runs in a task of its own, since it belongs to the key and not to the caller that has caused it.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::Retry;
use rumormill_primitives::task::boxed;
use rumormill_protocol::Codec;
use rumormill_transport_api::with_causes;
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    task::{JoinSet, coop::consume_budget},
    time::{Instant, sleep_until},
};
use tracing::Instrument;

use crate::{
    event::Event,
    holder::{BoxError, Holder, encode, without_panic},
    key::{Found, Lease},
    key_state::SaveEnd,
    shards::Value,
    source::guarded,
    store::{Change, SaveOutcome},
    waits::{doubling, retry_at},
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

impl Round {
    /// Releases the replies.
    pub(crate) fn end(self, saved: &Saved) {
        self.replies.into_iter().for_each(|reply| _ = reply.send(saved.clone()));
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

/// Saves the values that come from holders without a store, each time `inherits` is notified. Never returns.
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

/// Saves a key in the turn of a lease that has entered, and releases the replies of its round.
pub(crate) async fn save<T: Value>(lease: &Lease<T>) {
    let Lease { holder, cell, .. } = lease;
    let (mut value, round) = {
        let mut inner = cell.lock();
        inner.busy_since = Instant::now();
        // At the end of a leave, the program may have taken the value.
        let Some(begun) = inner.state.begin_save() else { return };
        begun
    };
    let expected = cell.lock().state.row_version();
    // The changes of a round are not acknowledged yet, and its callers wait. An inherited value has no other copy.
    let attempts = if round.is_some() { 1 } else { MAX_INHERITED_ATTEMPTS };
    // A failed attempt may have changed it, as by raising its version, so the next one begins with a copy.
    let copy =
        value.as_ref().filter(|_| round.is_none()).and_then(|it| encode(it, Vec::new()).ok());
    let restore = || without_panic(|| Codec::default().decode(copy.as_ref()?).ok()).ok()?;
    let saving = async {
        let mut failures = 0;
        loop {
            let saved = attempt(holder, &cell.key, value.as_mut(), expected).await;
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
    if !matches!(saved, Some(Ok(_))) {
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
    let on_saved = holder.on_saved.read().clone();
    if let Some((on_saved, value)) = on_saved.zip(value.as_mut()) {
        without_panic(|| on_saved(&cell.key, value)).unwrap_or_default();
    }
    let end = match saved {
        Ok(version) => SaveEnd::Saved { value, version, now: Instant::now() },
        Err(_) => SaveEnd::Failed { has_timer },
    };
    cell.lock().state.end_save(end);
    match (round, dropped) {
        (Some(round), _) => round.end(&saved.map(drop)),
        (None, Some(value)) => {
            holder.table.lock().stats.duplicates += 1;
            holder.report(Event::Duplicate { key: cell.key.to_string(), value });
        }
        (None, None) => (),
    }
}

/// Writes a value once, and returns the new version of its row. `expected` is `None` if the key was never loaded.
async fn attempt<T: Value>(
    holder: &Holder<T>,
    key: &str,
    value: Option<&mut T>,
    expected: Option<Option<i64>>,
) -> Result<Option<i64>, String> {
    let began = Instant::now();
    let saved = guarded(write(holder, key, value, expected)).await;
    let saved = saved.map_err(|error| with_causes(&*error));
    let mut table = holder.table.lock();
    table.stats.save_times.record(began.elapsed());
    table.stats.saves += u64::from(saved.is_ok());
    table.stats.failed_saves += u64::from(saved.is_err());
    drop(table);
    saved.inspect_err(|error| holder.warn_of_key(key, "a key cannot be saved", error))
}

async fn write<T: Value>(
    holder: &Holder<T>,
    key: &str,
    value: Option<&mut T>,
    expected: Option<Option<i64>>,
) -> Result<Option<i64>, BoxError> {
    let load_version = async || (holder.source.load)(key.into()).await.map(|(_, version)| version);
    let expected = match expected {
        Some(expected) => expected,
        // An inherited value replaces whatever the row has.
        None => load_version().await?,
    };
    let due_ms = value.as_deref().and_then(|value| holder.table.lock().due_ms(value));
    let (change, version) = match (value, expected) {
        (Some(value), Some(expected)) => {
            let version = expected.checked_add(1).ok_or("its row has the highest version")?;
            (Change::Update { value, expected, version, due_ms }, Some(version))
        }
        (Some(value), None) => {
            // So that a copy of a removed row is not taken for a copy of this one.
            let version = rand::random_range(1..MAX_FIRST_VERSION);
            (Change::Insert { value, version, due_ms }, Some(version))
        }
        (None, Some(expected)) => (Change::Delete { expected }, None),
        // There is nothing to delete, unless another holder has added the row.
        (None, None) => return load_version().await?.map_or(Ok(None), |_| Err(CONFLICT.into())),
    };
    match holder.source.store().save(key, change).await? {
        SaveOutcome::Conflict => Err(CONFLICT.into()),
        SaveOutcome::Saved => Ok(version),
    }
}

/// It leaves a column of 32 bits room for a billion saves.
const MAX_FIRST_VERSION: i64 = 1 << 30;
const CONFLICT: &str = "its row has changed since it was loaded, so it is loaded again";
const CANCELLED: &str = "its holder leaves, and the store has not answered in time";
/// The inherited values that are saved at a time. The others wait, unless a call needs them.
const MAX_INHERITED_SAVES: usize = 64;
const MIN_PASS_INTERVAL: Duration = Duration::from_millis(250);
/// They take half a minute. Then the value goes to the program as a duplicate, since the store may refuse it for good.
const MAX_INHERITED_ATTEMPTS: u32 = 12;
const INHERITED_RETRY: Retry = doubling(Duration::from_millis(100), Duration::from_secs(5));
