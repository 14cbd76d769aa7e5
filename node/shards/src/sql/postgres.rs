//! The ready store for Postgres.

use std::sync::Arc;

use sqlx::{PgPool, postgres::PgQueryResult};

use super::{
    SqlError,
    table::{Dialect, Table},
};
use crate::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError, Value};

/// A [`Store`] in a table of Postgres. A key without a row begins with `T::default()`.
///
/// The table has the key, the version, the time of the timer, and the value in the default codec.
/// `docs/reference/stores.md` describes it, and the settings of the pool. The store is cheap to clone.
///
/// ```
/// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Placement, shards::Postgres};
///
/// let pool = sqlx::PgPool::connect("postgres://localhost/shop").await?;
/// let store = Postgres::new(pool, "carts").await?;
/// let carts = node.stored_shards::<Vec<String>>(Placement::new("carts"), store)?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Postgres(Arc<Table<sqlx::Postgres>>);

impl Postgres {
    /// Opens the table with this name, and creates it if it is missing. Many nodes can do that at once.
    ///
    /// The name is used exactly as it is written, and is looked up in the `search_path` of the pool's connections. If the
    /// table exists, the role needs no right to create tables.
    ///
    /// # Errors
    /// [`SqlError`], if the name is invalid, the database fails, or the table has other columns or cannot be created.
    pub async fn new(pool: PgPool, table: &str) -> Result<Self, SqlError> {
        Ok(Self(Table::open(pool, table).await?))
    }
}

impl<T: Value + Default> Store<T> for Postgres {
    async fn load(&self, key: &str) -> Result<(T, Option<i64>), StoreError> {
        Ok(self.0.load(key).await?)
    }

    async fn save(&self, key: &str, change: Change<'_, T>) -> Result<SaveOutcome, StoreError> {
        Ok(self.0.save(key, change).await?)
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        Ok(self.0.due(page).await?)
    }
}

impl Dialect for sqlx::Postgres {
    const COLLATION: &str = "\"C\"";
    const BYTES: &str = "bytea";
    const COLUMNS: &str = "SELECT attname || ' ' || format_type(atttypid, NULL) FROM pg_attribute \
                           WHERE attrelid = to_regclass(quote_ident($1))";

    fn rows_affected(result: &PgQueryResult) -> u64 {
        result.rows_affected()
    }
}
