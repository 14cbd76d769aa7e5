//! Access to one key, which keeps its partition at this member.

use std::{
    fmt,
    ops::{Deref, DerefMut},
    sync::Arc,
};

use rumormill_protocol::Caller;
use tokio::sync::OwnedMutexGuard;

use crate::{
    holder::{Cell, Holder, Table},
    tokens::Access,
};

/// The value of a key, to which it dereferences.
///
/// Calls for the key wait until this is dropped, and so does a hand-over of its partition.
pub struct Entry<T> {
    /// It is dropped before the lease.
    value: OwnedMutexGuard<Option<T>>,
    lease: Lease<T>,
    caller: Option<Caller>,
}

/// The keys that a member holds, one at a time. [`Shards::visit`](crate::Shards::visit) returns it.
#[must_use = "a visit does nothing until `next` is awaited"]
pub struct Visit<T> {
    holder: Arc<Holder<T>>,
    partitions: Vec<u32>,
    /// The keys of the last partition that was begun, and have not been visited.
    keys: Vec<(u32, Arc<str>)>,
}

/// Keeps a partition from being frozen, and a key in it from being dropped.
pub(crate) struct Lease<T> {
    holder: Arc<Holder<T>>,
    partition: u32,
    key: Arc<str>,
    /// It is `None` only during the drop.
    cell: Option<Cell<T>>,
}

impl<T> Entry<T> {
    /// Returns `None` if the key has no value.
    pub(crate) fn new(
        value: OwnedMutexGuard<Option<T>>,
        lease: Lease<T>,
        caller: Option<Caller>,
    ) -> Option<Self> {
        let entry = Self { value, lease, caller };
        entry.value.is_some().then_some(entry)
    }

    /// The key.
    pub fn key(&self) -> &str {
        &self.lease.key
    }

    /// The call for which a handler has got this; `None` in a [`Visit`].
    pub fn caller(&self) -> Option<Caller> {
        self.caller
    }

    /// Removes the key, and returns its value. The next call for it loads it again.
    pub fn remove(mut self) -> T {
        self.value.take().expect(HAS_VALUE)
    }
}

impl<T> Visit<T> {
    pub(crate) fn new(holder: Arc<Holder<T>>) -> Self {
        let partitions = holder.table.lock().tokens.held().collect();
        Self { holder, partitions, keys: Vec::new() }
    }

    /// Waits for the next key. Keys that move or arrive during the visit may be left out. Cancel-safe, except that one
    /// key may be left out.
    pub async fn next(&mut self) -> Option<Entry<T>> {
        loop {
            let Some((partition, key)) = self.keys.pop() else {
                let partition = self.partitions.pop()?;
                let table = self.holder.table.lock();
                let keys = table.keys[partition as usize].keys();
                self.keys.extend(keys.map(|key| (partition, key.clone())));
                continue;
            };
            if let Ok(lease) = Lease::take(&self.holder, partition, &key)
                && let Some(entry) = Entry::new(lease.lock().await, lease, None)
            {
                return Some(entry);
            }
        }
    }
}

impl<T> Lease<T> {
    /// Enters a partition, or says why this member cannot.
    pub(crate) fn take(holder: &Arc<Holder<T>>, partition: u32, key: &str) -> Result<Self, Access> {
        let mut table = holder.table.lock();
        match table.tokens.enter(partition) {
            Access::Granted => Ok(Self::of_entered(holder, &mut table, partition, key)),
            refusal => Err(refusal),
        }
    }

    /// Returns the lease for a partition that has just been entered.
    pub(crate) fn of_entered(
        holder: &Arc<Holder<T>>,
        table: &mut Table<T>,
        partition: u32,
        key: &str,
    ) -> Self {
        let keys = &mut table.keys[partition as usize];
        let (key, cell) = match keys.get_key_value(key) {
            Some((key, cell)) => (key.clone(), cell.clone()),
            None => {
                let key = Arc::<str>::from(key);
                (key.clone(), keys.entry(key).or_default().clone())
            }
        };
        Self { holder: holder.clone(), partition, key, cell: Some(cell) }
    }

    /// Waits until the earlier users of the key have ended. The guard has to be dropped before the lease.
    pub(crate) fn lock(&self) -> impl Future<Output = OwnedMutexGuard<Option<T>>> + use<T> {
        self.cell.clone().expect("invariant: it is not being dropped").lock_owned()
    }
}

impl<T> Drop for Lease<T> {
    fn drop(&mut self) {
        let mut table = self.holder.table.lock();
        // Users take and drop their references under this lock, so the last one sees only that of the table beside its own.
        let cell = self.cell.take().filter(|cell| Arc::strong_count(cell) == 2);
        if cell.is_some_and(|cell| cell.try_lock().is_ok_and(|value| value.is_none())) {
            table.keys[self.partition as usize].remove(&self.key);
        }
        if table.tokens.exit(self.partition) {
            self.holder.changed.notify_waiters();
        }
    }
}

impl<T> Deref for Entry<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect(HAS_VALUE)
    }
}

impl<T> DerefMut for Entry<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect(HAS_VALUE)
    }
}

impl<T: fmt::Debug> fmt::Debug for Entry<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Entry").field(&self.key()).field(&**self).finish()
    }
}

impl<T> fmt::Debug for Visit<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Visit").field(&self.holder.name).finish()
    }
}

const HAS_VALUE: &str = "invariant: an entry has a value until it is removed";
