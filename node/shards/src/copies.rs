//! Takes over offered partitions, and decides between two copies of a key.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_state::Readiness;
use rumormill_transport_api::NodeId;
use tracing::{debug, warn};

use crate::{
    event::Event,
    holder::{Holder, Table, without_panic},
    key::{Cell, Lease, State},
    key_state::User,
    tokens::OfferId,
    wire::Offered,
};

/// A key of a partition that two members have held.
struct Conflict<T> {
    lease: Lease<T>,
    /// `None` if the other member has removed the key.
    offered: Option<T>,
    is_offer_newer: bool,
    is_saved: bool,
}

/// Adds the partitions of an offer, and returns those that are taken.
pub(crate) async fn take_over<T>(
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
                contest(holder, &mut table, offered, &mut conflicts);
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
    let is_saved = offered.notes.is_saved;
    for (key, value) in offered.keys {
        let cell = Cell::new(key, State::arrived(value, is_saved, partition.era));
        partition.keys.insert(cell.key.clone(), cell);
    }
    let is_doubted = offered.notes.is_doubted;
    partition.history = offered.notes.history;
    table.tokens.set_doubted(offered.partition, is_doubted);
    table.schedule_all(offered.partition);
    if is_doubted {
        holder.doubts.notify_one();
    }
    if !is_saved && table.save.is_some() {
        holder.inherits.notify_one();
    }
}

/// Notes the conflicts of a partition that this member has, too.
fn contest<T>(
    holder: &Arc<Holder<T>>,
    table: &mut Table<T>,
    offered: Offered<'_, T>,
    conflicts: &mut Vec<Conflict<T>>,
) {
    let number = offered.partition;
    table.outdate(number);
    let is_saved = offered.notes.is_saved;
    let own = &mut table.partitions[number as usize];
    let newer = Some(offered.notes).filter(|notes| notes.history.made_at > own.history.made_at);
    let is_offer_newer = newer.is_some();
    let tie_age = newer
        .as_ref()
        .filter(|notes| notes.history.is_tied)
        .map(|notes| Duration::from_millis(holder.now_ms().saturating_sub(notes.history.made_at)));
    let mut keys = BTreeMap::new();
    if let Some(notes) = newer {
        own.history = notes.history;
        let removed = own.keys.keys().filter(|key| own.history.has_removed(key));
        keys.extend(removed.map(|key| (key.clone(), None)));
    }
    keys.extend(offered.keys.into_iter().map(|(key, value)| (key.into(), Some(value))));
    for (key, offered) in keys {
        if offered.as_ref().is_some_and(|value| table.has_timer(value)) {
            table.load_for_timer(number, &key);
        }
        let lease = Lease::entered(holder, table, number, &key);
        // Without a majority, a copy that has stayed in use is not outdated.
        let idle_time = lease.cell.lock().value_idle_time();
        let is_in_use = tie_age.zip(idle_time).is_some_and(|(age, idle_time)| idle_time < age);
        let is_offer_newer = is_offer_newer && !is_in_use;
        conflicts.push(Conflict { lease, offered, is_offer_newer, is_saved });
    }
}

/// Keeps one value of each key, once its handlers have ended. The program gets the other one.
async fn resolve<T>(holder: &Holder<T>, from: NodeId, mut conflicts: Vec<Conflict<T>>) {
    let merge = holder.merge.read().clone();
    let has_store = holder.table.lock().save.is_some();
    // The store has the latest value, and this member's copies are outdated already.
    conflicts.retain(|conflict| !(has_store && conflict.is_saved));
    conflicts.sort_by_key(|conflict| !conflict.lease.has_turn);
    let mut count = 0;
    for Conflict { mut lease, offered, is_offer_newer, .. } in conflicts {
        lease.turn().await;
        let key = &*lease.cell.key;
        let partition = lease.partition as usize;
        let is_removed = holder.table.lock().partitions[partition].history.has_removed(key);
        lease.cell.lock().end_streams();
        let is_double = lease.cell.lock().state.has_value() && offered.is_some();
        let loser = if has_store {
            offered
        } else {
            let own = lease.cell.lock().state.lend(User::Merge).map(|(value, _)| value);
            let (kept, loser) = match (own, offered, &merge) {
                (Some(mut own), Some(offered), Some(merge)) => {
                    without_panic(|| merge(&mut own, offered)).unwrap_or_default();
                    (Some(own), None)
                }
                (own, offered, _) if is_offer_newer || (own.is_none() && !is_removed) => {
                    (offered, own)
                }
                (own, offered, _) => (own, offered),
            };
            lease.cell.lock().state.on_reconciled(kept);
            loser
        };
        count += u64::from(is_double || loser.is_some());
        if let Some(value) = loser {
            holder.report(Event::Duplicate { key: key.into(), value });
        }
    }
    if count > 0 {
        holder.table.lock().stats.duplicates += count;
        let outcome = match (has_store, merge) {
            (true, _) => "loads them again",
            (false, Some(_)) => "has merged the copies",
            (false, None) => "has kept the newer copies; set a merge to keep both",
        };
        warn!(placement = &*holder.name, member = %from, keys = count, "two members have held the same keys, and this one {outcome}");
    }
}
