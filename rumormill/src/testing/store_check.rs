//! Tests a store against the contract of shards.

use std::{error::Error, fmt, time::Duration};

use rumormill_shards::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError};
use rumormill_transport_api::with_causes;
use tokio::time::timeout;

/// Checks that a store keeps the contract of [`Store`]: values and versions, conflicts, atomic writes, keys that differ
/// only slightly, and the pages of overdue rows.
///
/// Give it a store with an empty table, in which it leaves some rows. `value` has to return different values for
/// different numbers.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), rumormill::testing::StoreDefect> {
/// # let store = rumormill::testing::MemoryStore::default();
/// rumormill::testing::check_store(&store, |number| format!("value {number}")).await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`StoreDefect`] if the store breaks a rule, returns an error, or has not finished a step after a minute.
pub async fn check_store<T: PartialEq + fmt::Debug>(
    store: &impl Store<T>,
    value: impl Fn(u64) -> T,
) -> Result<(), StoreDefect> {
    let check = Check { store, value: &value };
    step("changing one row", check.versions()).await?;
    step("concurrent writes", check.races()).await?;
    step("similar keys", check.keys()).await?;
    step("listing overdue rows", check.pages()).await
}

/// The step of [`check_store`] that has failed, and the reason.
pub struct StoreDefect {
    step: &'static str,
    problem: String,
}

struct Check<'a, T, S> {
    store: &'a S,
    value: &'a dyn Fn(u64) -> T,
}

type Checked<T = ()> = Result<T, StoreError>;

impl<T: PartialEq + fmt::Debug, S: Store<T>> Check<'_, T, S> {
    async fn versions(&self) -> Checked {
        let key = "one";
        self.expect_conflicts(key, &[Some(FIRST)], None).await?;
        let first = self.save(key, None, 1, None).await?;
        self.expect_row(key, Some((&first, FIRST))).await?;
        let second = self.save(key, Some(FIRST), 2, None).await?;
        self.expect_row(key, Some((&second, FIRST + 1))).await?;
        let wrong = [None, Some(FIRST), Some(FIRST + 2)];
        self.expect_conflicts(key, &wrong, Some((&second, FIRST + 1))).await?;
        let deleted = self.store.save(key, Change::Delete { expected: FIRST + 1 }).await?;
        expect("a delete with the row's version", deleted, SaveOutcome::Saved)?;
        self.expect_row(key, None).await
    }

    async fn races(&self) -> Checked {
        for round in 0..RACES {
            let key = format!("race/{round}");
            for expected in [None, Some(FIRST)] {
                let write = |number| self.write(&key, expected, number, None);
                let (one, other) = tokio::try_join!(write(1), write(2))?;
                let saved = [one.0, other.0].into_iter().filter(|it| *it == SaveOutcome::Saved);
                expect("the writes that have replaced the same version", saved.count(), 1)?;
            }
        }
        Ok(())
    }

    async fn keys(&self) -> Checked {
        let mut values = Vec::new();
        for (key, number) in SIMILAR_KEYS.into_iter().zip(0..) {
            self.expect_row(key, None).await?;
            values.push(self.save(key, None, number, None).await?);
        }
        // All rows have the same version, so only the key protects the others.
        self.save(SIMILAR_KEYS[0], Some(FIRST), 100, None).await?;
        self.store.save(SIMILAR_KEYS[1], Change::Delete { expected: FIRST }).await?;
        for (key, value) in SIMILAR_KEYS.into_iter().zip(&values).skip(2) {
            self.expect_row(key, Some((value, FIRST))).await?;
        }
        Ok(())
    }

    async fn pages(&self) -> Checked {
        // Equal times span two pages, and the order of the keys is not that of the times.
        let times = [NOW, NOW - 1, NOW - 1, NOW - 1, 1, NOW + 1];
        let key = |index: usize| format!("due{index}");
        for (index, due_ms) in times.into_iter().enumerate().rev() {
            self.save(&key(index), None, 1, Some(due_ms)).await?;
        }
        for (key, before, after) in [("cleared", Some(1), None), ("set", None, Some(2))] {
            self.save(key, None, 1, before).await?;
            self.save(key, Some(FIRST), 2, after).await?;
        }
        let row = |index| DueKey { key: key(index), due_ms: times[index], version: FIRST };
        let set = DueKey { key: "set".into(), due_ms: 2, version: FIRST + 1 };
        let mut page = DuePage::first(NOW, 3);
        for rows in [vec![row(4), set, row(1)], vec![row(2), row(3), row(0)], vec![]] {
            expect(&format!("the rows of {page:?}"), &self.store.due(&page).await?, &rows)?;
            page = page.next(&rows).unwrap_or(page);
        }
        Ok(())
    }

    /// Inserts or updates a row, and also returns the value as the store has left it.
    async fn write(
        &self,
        key: &str,
        expected: Option<i64>,
        number: u64,
        due_ms: Option<i64>,
    ) -> Checked<(SaveOutcome, T)> {
        let mut value = (self.value)(number);
        let change = match expected {
            None => Change::Insert { value: &mut value, version: FIRST, due_ms },
            Some(expected) => {
                Change::Update { value: &mut value, expected, version: expected + 1, due_ms }
            }
        };
        Ok((self.store.save(key, change).await?, value))
    }

    async fn save(
        &self,
        key: &str,
        expected: Option<i64>,
        number: u64,
        due_ms: Option<i64>,
    ) -> Checked<T> {
        let (outcome, value) = self.write(key, expected, number, due_ms).await?;
        expect(&format!("a write of {key:?} with the row's version"), outcome, SaveOutcome::Saved)?;
        Ok(value)
    }

    /// Writes and deletes with versions that the row does not have.
    async fn expect_conflicts(
        &self,
        key: &str,
        versions: &[Option<i64>],
        row: Option<(&T, i64)>,
    ) -> Checked {
        for &expected in versions {
            let (outcome, _) = self.write(key, expected, 3, None).await?;
            expect("a write with a wrong version", outcome, SaveOutcome::Conflict)?;
            if let Some(expected) = expected {
                let outcome = self.store.save(key, Change::Delete { expected }).await?;
                expect("a delete with a wrong version", outcome, SaveOutcome::Conflict)?;
            }
            self.expect_row(key, row).await?;
        }
        Ok(())
    }

    async fn expect_row(&self, key: &str, row: Option<(&T, i64)>) -> Checked {
        let (value, version) = self.store.load(key).await?;
        let loaded = version.map(|version| (&value, version));
        expect(&format!("the value and the version of {key:?}"), loaded, row)
    }
}

async fn step(step: &'static str, check: impl Future<Output = Checked>) -> Result<(), StoreDefect> {
    let checked = timeout(STEP_TIMEOUT, check).await;
    let checked = checked.unwrap_or_else(|_| Err("the store has not answered in time".into()));
    checked.map_err(|error| StoreDefect { step, problem: with_causes(&*error) })
}

fn expect<V: PartialEq + fmt::Debug>(what: &str, found: V, expected: V) -> Checked {
    if found == expected {
        return Ok(());
    }
    Err(format!("{what}: expected {expected:?}, found {found:?}").into())
}

impl fmt::Display for StoreDefect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.step, self.problem)
    }
}

rumormill_primitives::readable_debug!(StoreDefect);

impl Error for StoreDefect {}

/// The highest first version.
const FIRST: i64 = (1 << 30) - 1;
/// A time that needs more than 32 bits, and is no whole second.
const NOW: i64 = 1_800_000_000_123;
const RACES: u32 = 20;
const SIMILAR_KEYS: [&str; 9] = ["key", "Key", "key ", "kéy", "k%", "k_y", "k'y", "k\"y", "k\\y"];
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
