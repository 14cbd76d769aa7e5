//! The ready store for SQLite.

use std::sync::Arc;

use sqlx::{ConnectOptions, SqliteConnection, SqlitePool, query_scalar, sqlite::SqliteQueryResult};
use tokio::sync::Mutex;

use super::{
    SqlError,
    table::{Dialect, Table},
};
use crate::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError, Value};

/// A [`Store`] in a table of SQLite, for holders on one machine. A key without a row begins with `T::default()`.
///
/// The table has the key, the version, the time of the timer, and the value in the default codec.
/// `docs/reference/stores.md` describes it, and the settings of the pool. The store is cheap to clone.
///
/// ```
/// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Placement, shards::Sqlite};
///
/// let pool = sqlx::SqlitePool::connect("sqlite://shop.db?mode=rwc").await?;
/// let store = Sqlite::new(pool, "carts").await?;
/// let carts = node.stored_shards::<Vec<String>>(Placement::new("carts"), store)?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Sqlite {
    table: Arc<Table<sqlx::Sqlite>>,
    /// A database in memory ends with its last connection, and a pool closes those that are idle or old.
    _keep_alive: Option<Arc<SqliteConnection>>,
}

impl Sqlite {
    /// Opens the table with this name, and creates it if it is missing. Many nodes can do that at once.
    ///
    /// The database of a pool for `sqlite::memory:` lasts as long as the store or one of its clones.
    ///
    /// # Errors
    /// [`SqlError`], if the name is invalid, the database fails, the table has other columns or cannot be created, or the
    /// connections of the pool do not share one database.
    pub async fn new(pool: SqlitePool, table: &str) -> Result<Self, SqlError> {
        // The connections to a database in memory fail, and do not wait, while another one creates a table.
        static OPENING: Mutex<()> = Mutex::const_new(());
        let _turn = OPENING.lock().await;
        let mut conn = pool.connect_options().connect().await?;
        let opened = Table::open(pool, table).await?;
        if Table::<sqlx::Sqlite>::columns(&mut conn, table).await?.is_empty() {
            return Err(SqlError::PrivateDatabase);
        }
        let is_in_memory: bool = query_scalar(IS_IN_MEMORY).fetch_one(&mut conn).await?;
        Ok(Self { table: opened, _keep_alive: is_in_memory.then(|| Arc::new(conn)) })
    }
}

impl<T: Value + Default> Store<T> for Sqlite {
    async fn load(&self, key: &str) -> Result<(T, Option<i64>), StoreError> {
        Ok(self.table.load(key).await?)
    }

    async fn save(&self, key: &str, change: Change<'_, T>) -> Result<SaveOutcome, StoreError> {
        Ok(self.table.save(key, change).await?)
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        Ok(self.table.due(page).await?)
    }
}

impl Dialect for sqlx::Sqlite {
    const COLLATION: &str = "BINARY";
    const BYTES: &str = "blob";
    const COLUMNS: &str = "SELECT lower(name || ' ' || type) FROM pragma_table_info($1)";

    fn rows_affected(result: &SqliteQueryResult) -> u64 {
        result.rows_affected()
    }
}

const IS_IN_MEMORY: &str = "SELECT file = '' FROM pragma_database_list WHERE name = 'main'";
