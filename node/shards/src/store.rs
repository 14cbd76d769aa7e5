//! The contract between shards and the database that keeps their values.

use std::error::Error;

/// A database with one row for each key. `node.stored_shards` takes one.
///
/// A row has the key, the value, a version, and the time at which the key's timer is due. The shards choose the
/// versions and the times, so a store only has to keep them. `rumormill::testing::check_store` tests a store against
/// this contract.
///
/// The methods run concurrently, on any holder. Each may fail, and is dropped after a minute. A write may still take
/// effect after that. It then replaces no newer row, but a late insert can add a key again that has been removed since.
pub trait Store<T>: Send + Sync + 'static {
    /// Returns the value of a key and the version of its row. If there is no row, returns the key's first value and
    /// `None`.
    ///
    /// It has to see each save that has returned, so do not read from a replica or a cache. If a row cannot be decoded,
    /// return an error and not a first value.
    fn load(&self, key: &str) -> impl Future<Output = Result<(T, Option<i64>), StoreError>> + Send;

    /// Changes the row of a key, if the row is as the change expects. The comparison and the write have to be one atomic
    /// step, as they are in a single SQL statement. Return only when the write is durable.
    fn save(
        &self,
        key: &str,
        change: Change<'_, T>,
    ) -> impl Future<Output = Result<SaveOutcome, StoreError>> + Send;

    /// Lists one page of the rows whose timers are due, ordered by their time and then by their key. In SQL:
    ///
    /// ```sql
    /// SELECT key, due_ms, version FROM rooms
    /// WHERE due_ms <= :until_ms AND (due_ms, key) > (:after_ms, :after_key)
    /// ORDER BY due_ms, key LIMIT :limit
    /// ```
    ///
    /// It is called about once a second, and only if the shards have a [timer](crate::Shards::timer).
    fn due(&self, page: &DuePage) -> impl Future<Output = Result<Vec<DueKey>, StoreError>> + Send;
}

/// Why a [`Store`] has failed. Its text is logged, and sent to the caller of the key.
pub type StoreError = Box<dyn Error + Send + Sync>;

/// What [`Store::save`] has to do with a row.
///
/// The value is mutable, so that a store can keep a copy of the version in it.
// Complete: a store has to handle each kind of change.
#[derive(Debug)]
pub enum Change<'a, T> {
    /// Add the row, unless the key has one.
    Insert {
        /// The new value.
        value: &'a mut T,
        /// The first version, which is random, positive and below 2³⁰.
        version: i64,
        /// When the key's timer is due, in milliseconds since 1970.
        due_ms: Option<i64>,
    },
    /// Replace the row, if it exists and has the expected version.
    Update {
        /// The new value.
        value: &'a mut T,
        /// The version that the row has to have.
        expected: i64,
        /// The new version, which is `expected + 1`.
        version: i64,
        /// When the key's timer is due, in milliseconds since 1970. `None` clears the time.
        due_ms: Option<i64>,
    },
    /// Delete the row, if it exists and has the expected version.
    Delete {
        /// The version that the row has to have.
        expected: i64,
    },
}

/// The result of a [`Store::save`] that has reached the database.
// Complete: a write has taken effect or it has not, and an unknown result is an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaveOutcome {
    /// The row was not as expected, and nothing was written.
    Conflict,
    /// The change is durable.
    Saved,
}

/// The rows that [`Store::due`] has to list. All times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DuePage {
    /// The latest time to include.
    pub until_ms: i64,
    /// The time of the last row of the previous page. It is 0 for the first page, and the time of each row is positive.
    pub after_ms: i64,
    /// The key of the last row of the previous page.
    pub after_key: String,
    /// The largest number of rows to return. A page with fewer rows is the last one.
    pub limit: u32,
}

/// A row whose timer is due.
// Complete: stores construct it, and a row has nothing else that the shards know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueKey {
    /// The key.
    pub key: String,
    /// The time that was saved with the row.
    pub due_ms: i64,
    /// The version of the row.
    pub version: i64,
}

impl SaveOutcome {
    /// Returns the outcome of an SQL statement that has affected so many rows.
    pub fn from_rows_affected(rows: u64) -> Self {
        if rows == 0 { Self::Conflict } else { Self::Saved }
    }
}

impl DuePage {
    /// Returns the first page of the rows that are due at a time.
    pub fn first(until_ms: i64, limit: u32) -> Self {
        Self { until_ms, after_ms: 0, after_key: String::new(), limit }
    }

    /// Returns the page that follows the one with these rows, unless that was the last one.
    pub fn next(&self, rows: &[DueKey]) -> Option<Self> {
        let last = rows.last().filter(|_| rows.len() >= self.limit as usize)?;
        Some(Self { after_ms: last.due_ms, after_key: last.key.clone(), ..*self })
    }
}
