//! An empty database of either kind for each test, and the store on it.

use std::{
    io::ErrorKind,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use rumormill::shards::{
    Change, DueKey, DuePage, Postgres, SaveOutcome, SqlError, Sqlite, Store, StoreError, Value,
};
use rumormill_stores::Server;
use rumormill_testkit::skip;
use sqlx::{
    AssertSqlSafe, Connection, PgConnection, PgPool, SqlitePool, raw_sql,
    sqlite::SqliteConnectOptions,
};
use tempfile::TempDir;

pub(crate) enum Database {
    Postgres(PostgresDatabase),
    Sqlite { pool: SqlitePool, _folder: Option<TempDir> },
}

pub(crate) struct PostgresDatabase {
    pub(crate) pool: PgPool,
    pub(crate) name: String,
    server: Arc<Server>,
}

#[derive(Clone, Debug)]
pub(crate) enum AnyStore {
    Postgres(Postgres),
    Sqlite(Sqlite),
}

impl Database {
    pub(crate) async fn postgres() -> Option<Self> {
        PostgresDatabase::new().await.map(Self::Postgres)
    }

    pub(crate) async fn sqlite_file() -> Option<Self> {
        let folder = tempfile::tempdir().unwrap();
        let options = sqlite_options(&folder).busy_timeout(Duration::from_secs(60));
        let pool = SqlitePool::connect_with(options).await.unwrap();
        Some(Self::Sqlite { pool, _folder: Some(folder) })
    }

    pub(crate) async fn sqlite_memory() -> Option<Self> {
        let pool = SqlitePool::connect("sqlite::memory:").await.unwrap();
        Some(Self::Sqlite { pool, _folder: None })
    }

    pub(crate) async fn open(&self, table: &str) -> Result<AnyStore, SqlError> {
        Ok(match self {
            Self::Postgres(database) => {
                AnyStore::Postgres(Postgres::new(database.pool.clone(), table).await?)
            }
            Self::Sqlite { pool, .. } => AnyStore::Sqlite(Sqlite::new(pool.clone(), table).await?),
        })
    }

    pub(crate) async fn execute(&self, sql: &str) {
        match self {
            Self::Postgres(database) => database.execute(sql).await,
            Self::Sqlite { pool, .. } => {
                raw_sql(AssertSqlSafe(sql)).execute(pool).await.unwrap();
            }
        }
    }
}

impl PostgresDatabase {
    /// Creates a database on the server that the running tests share. Its collation is not that of bytes, as is usual.
    pub(crate) async fn new() -> Option<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let server = shared_server()?;
        let name = format!("test_{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let mut conn = PgConnection::connect(&server.url("postgres", "postgres")).await.unwrap();
        let create = format!(
            "CREATE DATABASE {name} TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'"
        );
        raw_sql(AssertSqlSafe(create)).execute(&mut conn).await.unwrap();
        let pool = PgPool::connect(&server.url("postgres", &name)).await.unwrap();
        Some(Self { pool, name, server })
    }

    pub(crate) fn url(&self, user: &str) -> String {
        self.server.url(user, &self.name)
    }

    pub(crate) async fn execute(&self, sql: &str) {
        raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.unwrap();
    }
}

impl<T: Value + Default> Store<T> for AnyStore {
    async fn load(&self, key: &str) -> Result<(T, Option<i64>), StoreError> {
        match self {
            Self::Postgres(store) => store.load(key).await,
            Self::Sqlite(store) => store.load(key).await,
        }
    }

    async fn save(&self, key: &str, change: Change<'_, T>) -> Result<SaveOutcome, StoreError> {
        match self {
            Self::Postgres(store) => store.save(key, change).await,
            Self::Sqlite(store) => store.save(key, change).await,
        }
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        match self {
            Self::Postgres(store) => Store::<T>::due(store, page).await,
            Self::Sqlite(store) => Store::<T>::due(store, page).await,
        }
    }
}

/// Starts a server, or reports the test as skipped.
pub(crate) fn own_server() -> Option<Server> {
    match Server::new() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            skip(error);
            None
        }
        server => Some(server.unwrap()),
    }
}

pub(crate) fn sqlite_options(folder: &TempDir) -> SqliteConnectOptions {
    SqliteConnectOptions::new().filename(folder.path().join("test.db")).create_if_missing(true)
}

/// Adds a row with the version 1 and a timer.
pub(crate) async fn insert(
    store: &impl Store<u64>,
    key: &str,
    mut value: u64,
) -> Result<SaveOutcome, StoreError> {
    store.save(key, Change::Insert { value: &mut value, version: 1, due_ms: Some(1) }).await
}

/// Replaces a row that has this version, and clears its timer.
pub(crate) async fn update(
    store: &impl Store<u64>,
    key: &str,
    mut value: u64,
    expected: i64,
) -> Result<SaveOutcome, StoreError> {
    let change =
        Change::Update { value: &mut value, expected, version: expected + 1, due_ms: None };
    store.save(key, change).await
}

pub(crate) async fn load(store: &impl Store<u64>, key: &str) -> (u64, Option<i64>) {
    store.load(key).await.unwrap()
}

pub(crate) fn sql_error(error: StoreError) -> SqlError {
    *error.downcast().unwrap()
}

/// A static is never dropped, so the last test that uses the server stops it.
fn shared_server() -> Option<Arc<Server>> {
    static SHARED: Mutex<Weak<Server>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    let server = shared.upgrade().or_else(|| own_server().map(Arc::new))?;
    *shared = Arc::downgrade(&server);
    Some(server)
}

/// The statement for due rows, as `docs/reference/stores.md` has it.
pub(crate) const DUE: &str = "SELECT key, due_ms, version FROM rooms \
    WHERE due_ms <= $1 AND (due_ms, key) > ($2, $3) ORDER BY due_ms, key LIMIT $4";
