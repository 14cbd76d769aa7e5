//! Finds the timers that the store has and no holder knows of, as after a crash.
//!
//! The owner of the first partition lists the overdue rows, and sends a *wake* to the owner of each. A wake that gets
//! lost is repeated by the next pass, and one that comes twice does nothing. So two janitors do no harm.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_primitives::task::boxed;
use rumormill_protocol::{Caller, Protocol};
use rumormill_transport_api::{NodeId, excerpt, with_causes};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};

use crate::{
    checks::check,
    entry::Entry,
    holder::{BoxError, Holder},
    key::{Found, Lease},
    key_state::User,
    shards::Value,
    source::guarded,
    store::{DueKey, DuePage},
    wire::{decode_wake, encode_wake},
};

/// Returns the protocol that takes wakes.
pub(crate) fn protocol<T: Value>(holder: &Arc<Holder<T>>) -> Protocol {
    let handler = async |holder: Arc<Holder<T>>, _: Caller, wake: Bytes| {
        on_wake(holder, decode_wake(&wake).ok_or_else(Bytes::new)?).await;
        Ok(Bytes::new())
    };
    Protocol::bytes(&protocol_name(&holder.name), holder.clone(), handler)
}

pub(crate) fn protocol_name(placement: &str) -> String {
    format!("rumormill/wakes/1/{placement}")
}

/// Makes one pass after another while this member is the janitor. Returns when the shards are closed.
pub(crate) async fn run<T: Value>(holder: Arc<Holder<T>>) {
    let mut is_failing = false;
    while !holder.closed.is_set() {
        let next_pass = Instant::now() + PASS_INTERVAL;
        if holder.owners.current().partition_owners(0) == [holder.own] {
            let result = pass(&holder).await;
            if let Some(error) = result.as_ref().err().filter(|_| !is_failing) {
                warn!(
                    placement = &*holder.name,
                    reason = with_causes(&**error),
                    "the store cannot list overdue timers, so those of a crashed holder wait until it can"
                );
            }
            is_failing = result.is_err();
        }
        sleep_until(next_pass).await;
    }
}

async fn pass<T: Value>(holder: &Holder<T>) -> Result<(), BoxError> {
    let protocol = protocol_name(&holder.name);
    let until_ms = holder.now_ms().saturating_sub(OVERDUE_MS) as i64;
    let mut next = Some(DuePage::first(until_ms, PAGE_ROWS));
    let mut wakes = JoinSet::new();
    // A member that is dead, or of 0.14, must not hold up the keys of the others.
    let mut skipped = BTreeSet::<NodeId>::new();
    while let Some(page) = next {
        let rows = guarded(async { holder.source.store().due(&page).await }).await?;
        next = page.next(&rows);
        if next.as_ref() == Some(&page) {
            return Err("its `due` returns the same rows for the next page".into());
        }
        for row in rows {
            if wakes.len() == MAX_WAKES {
                skipped.extend(wakes.join_next().await.and_then(Result::ok).flatten());
            }
            let owner = holder.owners.current().owner(&*row.key);
            let Some(to) = owner.filter(|owner| !skipped.contains(owner)) else { continue };
            let wake = holder.protocols.call_bytes(to, &protocol, encode_wake(&row));
            wakes.spawn(boxed(async move {
                let error = wake.timeout(WAKE_TIMEOUT).await.err()?;
                debug!(%to, key = excerpt(&row.key), ?error, "a wake has failed");
                Some(to)
            }));
        }
    }
    while wakes.join_next().await.is_some() {}
    Ok(())
}

/// Makes sure that the key of an overdue row has the timer that its row has.
async fn on_wake<T: Value>(holder: Arc<Holder<T>>, row: DueKey) {
    // In an upgrade that adds the store or the timer, the janitor can have them before this member.
    if !holder.has_store() || holder.table.lock().timers.is_none() {
        return;
    }
    let partition = holder.owners.current().partition(&*row.key);
    let Some(mut lease) = Lease::take(&holder, partition, &row.key) else {
        // The token may have been lost with its holder, and no call may ask for it.
        return holder.lacks.notify_one();
    };
    // The key is in use, perhaps by its timer. If that does not help, the next pass finds the row again.
    if !lease.has_turn {
        return;
    }
    let now = Instant::now();
    match lease.enter(now) {
        Found::Inherited | Found::Moved => return,
        Found::Nothing => return holder.table.lock().load_for_timer(partition, &row.key, 0),
        Found::Value { .. } => (),
    }
    let cell = lease.cell.clone();
    if cell.lock().state.row_version() != Some(Some(row.version)) {
        drop(lease);
        // In a task, since a check that is dropped with this call would never end.
        return drop(holder.clone().spawn(boxed(check(holder, partition, cell))).await);
    }
    let (mut entry, _) = Entry::new(lease, User::Visit, None, now);
    let due_ms = holder.table.lock().due_ms(&entry);
    if due_ms.is_none_or(|due_ms| due_ms > row.due_ms) {
        // Older code has written the value without its time. Unless that is corrected, each pass lists the row again.
        debug!(key = excerpt(&row.key), "a row has another time than its value, and is saved");
        let _: &mut T = &mut entry;
    }
}

const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// A timer that is late by less is probably running at its holder.
const OVERDUE_MS: u64 = 3000;
const PAGE_ROWS: u32 = 1000;
/// The wakes that are in flight. The pass waits at this number.
const MAX_WAKES: usize = 64;
const WAKE_TIMEOUT: Duration = Duration::from_secs(2);
