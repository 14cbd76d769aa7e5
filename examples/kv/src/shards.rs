//! The data of one node.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{Mutex, MutexGuard},
};

use serde::{Deserialize, Serialize};

/// A write. The greater one wins, so replicas can merge in any order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// When it was made, since 1970.
    pub(crate) nanos: u64,
    /// `None` marks a deleted key, or a replica that has missed the deletion would bring it back.
    pub(crate) value: Option<Vec<u8>>,
}

pub(crate) type Shard = BTreeMap<String, Entry>;

/// The shards that have any data here, by number.
#[derive(Debug, Default)]
pub(crate) struct Shards(Mutex<BTreeMap<u32, Shard>>);

impl Shards {
    pub(crate) fn get(&self, shard: u32, key: &str) -> Option<Entry> {
        self.lock().get(&shard)?.get(key).cloned()
    }

    pub(crate) fn merge(&self, shard: u32, entries: impl IntoIterator<Item = (String, Entry)>) {
        let mut shards = self.lock();
        let shard = shards.entry(shard).or_default();
        for (key, entry) in entries {
            if shard.get(&key).is_none_or(|known| *known < entry) {
                shard.insert(key, entry);
            }
        }
    }

    pub(crate) fn copy(&self, shard: u32) -> Shard {
        self.lock().get(&shard).cloned().unwrap_or_default()
    }

    pub(crate) fn hashes(&self) -> BTreeMap<u32, u64> {
        self.lock().iter().map(|(number, shard)| (*number, hash(shard))).collect()
    }

    /// Removes a shard, unless it was written since it had this hash.
    pub(crate) fn remove(&self, number: u32, unchanged: u64) {
        self.lock().retain(|other, shard| *other != number || hash(shard) != unchanged);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u32, Shard>> {
        self.0.lock().expect("invariant: nothing panics with the lock")
    }
}

/// Builds by different compilers may hash differently, which only costs needless transfers.
fn hash(shard: &Shard) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(shard)
}
