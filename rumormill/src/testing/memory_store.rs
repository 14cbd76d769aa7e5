//! A store for shards that can stall, fail and write late.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_primitives::sync::Mutex;
use rumormill_protocol::Codec;
use rumormill_shards::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError, Value};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

/// A [`Store`] in memory. Give a clone to each holder: all clones have the same rows, which outlive any node.
///
/// It encodes the values as the ready stores do, so a field with `#[serde(skip)]` is not stored. A key without a row has
/// the default value.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Shared>);

/// What goes wrong with a [`MemoryStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreFault {
    /// Each request fails.
    Fails,
    /// Each request waits until the fault has ended.
    Stalls,
    /// Each save fails at once, and takes effect so much later.
    WritesLate(Duration),
}

#[derive(Debug, Default)]
struct Shared {
    rows: Mutex<BTreeMap<String, Row>>,
    fault: Mutex<Option<StoreFault>>,
    fault_changed: Notify,
}

#[derive(Debug)]
struct Row {
    value: Vec<u8>,
    version: i64,
    due_ms: Option<i64>,
}

impl MemoryStore {
    /// Begins a fault, or ends it with `None`.
    pub fn set_fault(&self, fault: Option<StoreFault>) {
        *self.0.fault.lock() = fault;
        self.0.fault_changed.notify_waiters();
    }

    /// Returns the stored value of a key, even during a fault.
    ///
    /// # Panics
    /// If the row has a value of another type.
    pub fn get<T: Value>(&self, key: &str) -> Option<T> {
        let rows = self.0.rows.lock();
        Some(Codec::default().decode(&rows.get(key)?.value).expect("the row has another type"))
    }

    /// Waits for the end of a stall. Returns the delay of writes, if they are late.
    async fn reach(&self) -> Result<Option<Duration>, StoreError> {
        loop {
            let changed = self.0.fault_changed.notified();
            let fault = *self.0.fault.lock();
            match fault {
                None => return Ok(None),
                Some(StoreFault::Fails) => return Err("the store is down".into()),
                Some(StoreFault::Stalls) => changed.await,
                Some(StoreFault::WritesLate(delay)) => return Ok(Some(delay)),
            }
        }
    }

    fn write(&self, key: String, expected: Option<i64>, row: Option<Row>) -> SaveOutcome {
        let mut rows = self.0.rows.lock();
        if rows.get(&key).map(|row| row.version) != expected {
            return SaveOutcome::Conflict;
        }
        match row {
            Some(row) => rows.insert(key, row),
            None => rows.remove(&key),
        };
        SaveOutcome::Saved
    }
}

impl<T: Value + Default> Store<T> for MemoryStore {
    async fn load(&self, key: &str) -> Result<(T, Option<i64>), StoreError> {
        self.reach().await?;
        let rows = self.0.rows.lock();
        let Some(row) = rows.get(key) else { return Ok((T::default(), None)) };
        Ok((Codec::default().decode(&row.value)?, Some(row.version)))
    }

    async fn save(&self, key: &str, change: Change<'_, T>) -> Result<SaveOutcome, StoreError> {
        let row = |value: &T, version, due_ms| {
            Codec::default().encode(value, Vec::new()).map(|value| Row { value, version, due_ms })
        };
        let (expected, row) = match change {
            Change::Insert { value, version, due_ms } => (None, Some(row(value, version, due_ms)?)),
            Change::Update { value, expected, version, due_ms } => {
                (Some(expected), Some(row(value, version, due_ms)?))
            }
            Change::Delete { expected } => (Some(expected), None),
        };
        let key = key.to_owned();
        let Some(delay) = self.reach().await? else { return Ok(self.write(key, expected, row)) };
        let store = self.clone();
        tokio::spawn(async move {
            sleep_until(Instant::now() + delay).await;
            store.write(key, expected, row)
        });
        Err("the store has not confirmed the write".into())
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        self.reach().await?;
        let rows = self.0.rows.lock();
        let listed = rows.iter().filter_map(|(key, row)| {
            let due_ms = row.due_ms.filter(|due_ms| *due_ms <= page.until_ms)?;
            let is_later = (due_ms, key) > (page.after_ms, &page.after_key);
            is_later.then(|| DueKey { key: key.clone(), due_ms, version: row.version })
        });
        let mut listed = Vec::from_iter(listed);
        listed.sort_by_key(|row| row.due_ms);
        listed.truncate(page.limit as usize);
        Ok(listed)
    }
}
