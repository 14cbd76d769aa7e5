//! The data of one node.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{Mutex, MutexGuard},
};

use rumormill::state::LocalPartitions;
use serde::{Deserialize, Serialize};

/// A write. The greater one wins, so replicas can merge in any order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// When it was made, since 1970.
    pub(crate) nanos: u64,
    /// `None` marks a deleted key, or a replica that has missed the deletion would bring it back.
    pub(crate) value: Option<Vec<u8>>,
}

type Shard = BTreeMap<String, Entry>;

/// The shards that have any data here, by number.
#[derive(Debug, Default)]
pub(crate) struct Shards(Mutex<LocalPartitions<Shard>>);

/// The node has handed all shards over, and is about to leave.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Drained;

impl Shards {
    pub(crate) fn get(&self, shard: u32, key: &str) -> Result<Option<Entry>, Drained> {
        let shards = self.lock();
        if shards.is_closed() {
            return Err(Drained);
        }
        Ok(shards.get(shard).and_then(|shard| shard.get(key)).cloned())
    }

    pub(crate) fn merge(&self, shard: u32, key: String, entry: Entry) -> Result<(), Drained> {
        let mut shards = self.lock();
        let shard = shards.accept(shard).ok_or(Drained)?;
        if shard.get(&key).is_none_or(|known| *known < entry) {
            shard.insert(key, entry);
        }
        Ok(())
    }

    /// Returns whether the shard has this hash here. The caller may then delete its copy, so this node
    /// accepts the shard as if it had been sent.
    pub(crate) fn accept_if_equal(&self, shard: u32, their_hash: u64) -> bool {
        let mut shards = self.lock();
        shards.get(shard).map(hash) == Some(their_hash) && shards.accept(shard).is_some()
    }

    pub(crate) fn hashes(&self) -> BTreeMap<u32, u64> {
        self.lock().iter().map(|(number, shard)| (number, hash(shard))).collect()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LocalPartitions<Shard>> {
        self.0.lock().expect("invariant: nothing panics with the lock")
    }
}

/// Builds by different compilers may hash differently, which only costs needless transfers.
fn hash(shard: &Shard) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(shard)
}
