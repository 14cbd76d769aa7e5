//! Takes over offered partitions, and decides between two copies of a key.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_state::{Readiness, View};
use rumormill_transport_api::{NodeId, excerpt};
use tracing::{debug, warn};

use crate::{
    event::Event,
    history::Origin,
    holder::{Holder, Merge, Table, encode, without_panic},
    key::{Cell, Lease, State},
    key_state::User,
    shards::Value,
    tokens::OfferId,
    wire::Offered,
};

/// A key of a partition that two members have held.
struct Conflict<T> {
    lease: Lease<T>,
    /// `None` if the other member has removed the key.
    offered: Option<T>,
    origin: Option<Origin>,
    is_offer_newer: bool,
    is_saved: bool,
}

/// Adds the partitions of an offer, and returns those that are taken.
pub(crate) async fn take_over<T: Value>(
    holder: &Arc<Holder<T>>,
    from: NodeId,
    id: OfferId,
    mut offer: BTreeMap<u32, Offered<'_, T>>,
) -> Vec<u32> {
    let view = holder.state.view();
    let owners = holder.owners.current();
    let is_draining = view.get(from).and_then(|it| it.readiness()) == Some(Readiness::Draining);
    let mut conflicts = Vec::new();
    let mut contested = Vec::new();
    let taken = {
        let mut table = holder.table.lock();
        table.tokens.forget_answers(|member| view.get(member).is_some());
        let mut generations = Vec::new();
        for (&partition, offered) in &offer {
            if !table.tokens.is_absent(partition) {
                contested.push(partition);
            } else if owners.partition_owners(partition) == [from] && !is_draining {
                // This member would send it straight back, and without end if the two placements differ.
                continue;
            }
            generations.push((partition, offered.generation));
        }
        let (taken, is_new) = table.tokens.on_offer(from, id, &generations);
        contested.retain(|partition| is_new && taken.binary_search(partition).is_ok());
        for offered in taken.iter().filter(|_| is_new).filter_map(|it| offer.remove(it)) {
            table.stats.received += 1;
            if contested.binary_search(&offered.partition).is_ok() {
                contest(holder, &mut table, &view, offered, &mut conflicts);
            } else {
                add(holder, &mut table, offered);
            }
        }
        taken
    };
    holder.changed.notify_waiters();
    if !contested.is_empty() {
        debug!(placement = &*holder.name, %from, ?contested, "two members have held these partitions");
        resolve(holder, from, conflicts).await;
        // The token that this member has suspected is found.
        let tokens = &mut holder.table.lock().tokens;
        contested.into_iter().for_each(|partition| tokens.set_doubted(partition, false));
        holder.changed.notify_waiters();
    }
    taken
}

/// Adds a partition that this member has lacked.
fn add<T>(holder: &Holder<T>, table: &mut Table<T>, offered: Offered<'_, T>) {
    let partition = &mut table.partitions[offered.partition as usize];
    debug_assert!(partition.keys.is_empty());
    let has_values = !offered.keys.is_empty();
    for (key, value, origin) in offered.keys {
        let cell = Cell::new(key, State::arrived(value, origin, partition.era));
        partition.keys.insert(cell.key.clone(), cell);
    }
    let is_doubted = offered.notes.is_doubted;
    partition.history = offered.notes.history;
    table.tokens.set_doubted(offered.partition, is_doubted);
    table.schedule_all(offered.partition);
    if is_doubted {
        holder.doubts.notify_one();
    }
    if has_values && table.has_store {
        holder.inherits.notify_one();
    }
}

/// Notes the conflicts of a partition that this member has, too.
fn contest<T>(
    holder: &Arc<Holder<T>>,
    table: &mut Table<T>,
    view: &View,
    offered: Offered<'_, T>,
    conflicts: &mut Vec<Conflict<T>>,
) {
    let number = offered.partition;
    table.outdate(number);
    let is_saved = offered.notes.is_saved;
    let own = &mut table.partitions[number as usize];
    let started_before = |time| view.iter().filter(|member| member.epoch() < time).count();
    let newer = Some(offered.notes).filter(|it| it.history.outranks(&own.history, started_before));
    let is_offer_newer = newer.is_some();
    let tie_age = newer
        .as_ref()
        .filter(|notes| notes.history.is_tied && notes.history.made_at > own.history.made_at)
        .map(|notes| Duration::from_millis(holder.now_ms().saturating_sub(notes.history.made_at)));
    let mut keys = BTreeMap::new();
    if let Some(notes) = newer {
        own.history = notes.history;
        let removed = own.keys.keys().filter(|key| own.history.has_removed(key));
        keys.extend(removed.map(|key| (key.clone(), (None, None))));
    }
    keys.extend(
        offered.keys.into_iter().map(|(key, value, origin)| (key.into(), (Some(value), origin))),
    );
    for (key, (offered, origin)) in keys {
        if offered.as_ref().is_some_and(|value| table.has_timer(value)) {
            table.load_for_timer(number, &key, 0);
        }
        let lease = Lease::entered(holder, table, number, &key);
        // Without a majority, a copy that has stayed in use is not outdated.
        let idle_time = lease.cell.lock().value_idle_time();
        let is_in_use = tie_age.zip(idle_time).is_some_and(|(age, idle_time)| idle_time < age);
        let is_offer_newer = is_offer_newer && !is_in_use;
        conflicts.push(Conflict { lease, offered, origin, is_offer_newer, is_saved });
    }
}

/// Keeps one value of each key, once its handlers have ended. The program gets the other one.
async fn resolve<T: Value>(holder: &Holder<T>, from: NodeId, mut conflicts: Vec<Conflict<T>>) {
    let merge = holder.merge.read().clone();
    let has_store = holder.has_store();
    // The store has the latest value, and this member's copies are outdated already.
    conflicts.retain(|conflict| !(has_store && conflict.is_saved));
    conflicts.sort_by_key(|conflict| !conflict.lease.has_turn);
    let mut count = 0;
    for mut conflict in conflicts {
        conflict.lease.turn().await;
        let cell = conflict.lease.cell.clone();
        cell.lock().end_streams();
        let is_double = cell.lock().state.has_value() && conflict.offered.is_some();
        let loser = if has_store { conflict.offered } else { keep_one(conflict, merge.as_deref()) };
        count += u64::from(is_double || loser.is_some());
        if let Some(value) = loser {
            holder.report(Event::Duplicate { key: cell.key.to_string(), value });
        }
    }
    if count > 0 {
        holder.table.lock().stats.duplicates += count;
        let outcome = match (has_store, merge) {
            (true, _) => "loads them again",
            (false, Some(_)) => "has merged the copies",
            (false, None) => "has kept one copy of each; set a merge to keep both",
        };
        warn!(placement = &*holder.name, member = %from, keys = count, "two members have held the same keys, and this one {outcome}");
    }
}

/// Decides between the copies of a key that no store has, in the key's turn. Returns the one that is dropped.
fn keep_one<T: Value>(conflict: Conflict<T>, merge: Option<&Merge<T>>) -> Option<T> {
    let Conflict { lease, offered, origin, is_offer_newer, .. } = conflict;
    let Lease { holder, partition, cell, .. } = &lease;
    let (is_removed, may_be_removed) = {
        let history = &holder.table.lock().partitions[*partition as usize].history;
        let is_removed = history.has_removed(&cell.key);
        (is_removed, is_removed || history.is_full(holder.partitions))
    };
    let own_origin = cell.lock().state.origin();
    let own = cell.lock().state.lend(User::Merge).map(|(value, _)| value);
    let own_origin = own_origin.zip(own.as_ref()).map(|(origin, value)| checked(origin, value));
    let origin = origin.zip(offered.as_ref()).map(|(origin, value)| checked(origin, value));
    // A copy that was loaded after a removal stands for that removal, although it is unchanged.
    let does_offer_win = match own_origin.zip(origin).filter(|_| !may_be_removed) {
        Some((own, offered)) if own.is_ahead_of(offered) => false,
        Some((own, offered)) if offered.is_ahead_of(own) => true,
        _ => is_offer_newer || (own.is_none() && !is_removed),
    };
    debug!(key = excerpt(&cell.key), is_offer_newer, does_offer_win, "a key has two copies");
    let (kept, origin, loser) = match (own, offered, merge) {
        (Some(mut own), Some(offered), Some(merge)) => {
            without_panic(|| merge(&mut own, offered)).unwrap_or_default();
            (Some(own), own_origin.map(|origin| Origin { is_changed: true, ..origin }), None)
        }
        (own, offered, _) if does_offer_win => (offered, origin, own),
        (own, offered, _) => (own, own_origin, offered),
    };
    cell.lock().state.on_reconciled(kept, origin);
    loser
}

/// Corrects the origin of a value that has changed without a mutable borrow, as one with a `Mutex` can.
fn checked<T: Value>(origin: Origin, value: &T) -> Origin {
    let is_as_loaded = || encode(value, Vec::new()).is_ok_and(|it| Origin::new(&it) == origin);
    Origin { is_changed: origin.is_changed || !is_as_loaded(), ..origin }
}
