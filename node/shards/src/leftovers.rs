//! The keys that a leave cannot hand over, and how they get to the program.

use std::{collections::BTreeMap, mem::take};

use crate::{
    hand_over::MAX_BATCHES,
    holder::{Holder, Table},
    receiver,
    shards::Value,
};

/// What has not moved in a leave.
pub(crate) struct Leftovers<T> {
    /// The keys whose values the owner has rejected, by their partitions. Once the shards are closed, these are the
    /// partitions that move when the hooks have ended.
    pub(crate) rejected: BTreeMap<u32, Vec<String>>,
    /// The rejected values that were taken out of their partitions.
    set_aside: Vec<(String, T)>,
    /// The unsaved keys that `remaining` has taken out of the table.
    returned: usize,
    /// The handlers and saves that the leave has cancelled.
    pub(crate) cancelled_work: usize,
}

impl<T> Table<T> {
    /// Takes the rejected values out of the partitions that are here, so that the other keys can move without them.
    pub(crate) fn set_aside(&mut self) {
        let Leftovers { rejected, set_aside, .. } = &mut self.leftovers;
        rejected.retain(|partition, _| self.tokens.is_held(*partition));
        for (partition, keys) in rejected {
            let cells = &self.partitions[*partition as usize].keys;
            for key in take(keys) {
                let value = cells.get(&*key).and_then(|cell| cell.lock().state.take());
                set_aside.extend(value.map(|value| (key, value)));
            }
        }
    }

    /// Returns the number of keys that no store has and no member has taken, without those that are about to move.
    pub(crate) fn lost_keys(&self) -> usize {
        let Leftovers { rejected, set_aside, returned, .. } = &self.leftovers;
        let staying = self.partitions.iter().zip(0..).filter(|(_, it)| !rejected.contains_key(it));
        let cells = staying.flat_map(|(partition, _)| partition.keys.values());
        let unsaved = cells.filter(|cell| cell.lock().state.is_unsaved(self.has_store));
        unsaved.count() + set_aside.len() + returned
    }
}

/// Waits until the shards are closed, and takes the values that [`Table::lost_keys`] counts.
pub(crate) async fn remaining<T: Value>(holder: &Holder<T>) -> Vec<(String, T)> {
    holder.awaited.set();
    holder.closed.wait().await;
    // A leave has waited for the handlers as long as it could, and one entry that is kept must not cost all keys.
    if holder.stopped.is_set() {
        holder.idle().await;
    }
    // The senders are aborted, but one may still be encoding on another thread.
    let _senders = holder.batches.acquire_many(MAX_BATCHES as u32).await;
    let mut table = holder.table.lock();
    let has_store = table.has_store;
    let mut values = take(&mut table.leftovers.set_aside);
    let mut cells = Vec::new();
    for partition in 0..holder.partitions {
        if !table.leftovers.rejected.contains_key(&partition) {
            cells.extend(table.clear(partition));
        }
    }
    table.leftovers.returned += values.len();
    for (key, cell) in &cells {
        let state = &mut cell.lock().state;
        if state.is_unsaved(has_store) {
            table.leftovers.returned += 1;
            values.extend(state.take().map(|value| (key.to_string(), value)));
        }
    }
    drop(table);
    values.extend(receiver::cut_off(holder));
    values
}

impl<T> Default for Leftovers<T> {
    fn default() -> Self {
        Self { rejected: BTreeMap::new(), set_aside: Vec::new(), returned: 0, cancelled_work: 0 }
    }
}
