//! What is particular to the store for SQLite: busy locks, plans and databases in memory.

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use rumormill::shards::{SaveOutcome::Saved, SqlError, Sqlite};
use sqlx::{
    AssertSqlSafe, ConnectOptions, Connection, Row, SqlitePool, query, raw_sql,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions},
};

use crate::database::{DUE, insert, load, sql_error, sqlite_options, update};

#[tokio::test]
async fn ten_processes_create_the_table_at_once() {
    let folder = tempfile::tempdir().unwrap();
    let options = sqlite_options(&folder).journal_mode(SqliteJournalMode::Wal);
    let _conn = options.connect().await.unwrap();
    let url = format!("sqlite://{}", options.get_filename().display());
    // The example opens its store, and then refuses to run with no rooms.
    let mut command = Command::new(env!("CARGO_BIN_EXE_auctions"));
    command.args([&url, "0"]).stderr(Stdio::piped());
    let children: Vec<_> = (0..10).map(|_| command.spawn().unwrap()).collect();
    for child in children {
        let error = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        assert!(error.contains("give 1 to ROOMS watchers"), "{error}");
    }
}

#[tokio::test]
async fn a_busy_lock_is_an_error_and_no_conflict() {
    for mode in [SqliteJournalMode::Delete, SqliteJournalMode::Wal] {
        let folder = tempfile::tempdir().unwrap();
        let options = sqlite_options(&folder).journal_mode(mode).busy_timeout(Duration::ZERO);
        let pool = SqlitePoolOptions::new().max_connections(1).connect_lazy_with(options.clone());
        let store = Sqlite::new(pool, "rooms").await.unwrap();
        insert(&store, "key", 1).await.unwrap();

        let mut other = options.busy_timeout(Duration::from_secs(60)).connect().await.unwrap();
        raw_sql("BEGIN IMMEDIATE").execute(&mut other).await.unwrap();
        let error = sql_error(update(&store, "key", 2, 1).await.unwrap_err());
        assert!(format!("{error:?}").contains("database is locked"), "{error:?}");
        raw_sql("ROLLBACK").execute(&mut other).await.unwrap();
        assert_eq!(update(&store, "key", 2, 1).await.unwrap(), Saved);
    }
}

/// With a rollback journal, the statement has changed its row when its commit fails.
#[tokio::test]
async fn a_write_whose_commit_is_blocked_by_a_reader_is_not_saved() {
    let folder = tempfile::tempdir().unwrap();
    let options = sqlite_options(&folder).busy_timeout(Duration::ZERO);
    let pool = SqlitePoolOptions::new().max_connections(1).connect_lazy_with(options.clone());
    let store = Sqlite::new(pool, "rooms").await.unwrap();
    insert(&store, "key", 1).await.unwrap();

    let mut reader = options.connect().await.unwrap();
    raw_sql("BEGIN; SELECT * FROM rooms").execute(&mut reader).await.unwrap();
    update(&store, "key", 2, 1).await.unwrap_err();
    raw_sql("ROLLBACK").execute(&mut reader).await.unwrap();
    assert_eq!(load(&store, "key").await, (1, Some(1)));
}

#[tokio::test]
async fn a_database_in_memory_outlives_the_connections_of_its_pool() {
    let pool =
        SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await.unwrap();
    let store = Sqlite::new(pool.clone(), "rooms").await.unwrap();
    insert(&store, "key", 1).await.unwrap();
    // The pool does this to a connection that is idle or old.
    pool.acquire().await.unwrap().detach().close().await.unwrap();
    assert_eq!(load(&store, "key").await, (1, Some(1)));
}

#[tokio::test]
async fn a_pool_with_a_database_for_each_connection_is_refused() {
    let private = "sqlite://?mode=memory&cache=private".parse().unwrap();
    for options in [SqliteConnectOptions::new(), private] {
        let pool = SqlitePool::connect_with(options).await.unwrap();
        let error = Sqlite::new(pool, "rooms").await.unwrap_err();
        assert!(matches!(error, SqlError::PrivateDatabase), "{error}");
    }
}

#[tokio::test]
async fn a_page_of_due_rows_is_one_range_of_the_index() {
    let pool = SqlitePool::connect("sqlite::memory:").await.unwrap();
    let _store = Sqlite::new(pool.clone(), "rooms").await.unwrap();
    let explain = query(AssertSqlSafe(format!("EXPLAIN QUERY PLAN {DUE}")));
    let rows = explain.bind(1).bind(1).bind("").bind(1).fetch_all(&pool).await.unwrap();
    let plan: Vec<String> = rows.iter().map(|row| row.get("detail")).collect();
    assert_eq!(plan, ["SEARCH rooms USING INDEX rooms_due_idx ((due_ms,key)>(?,?) AND due_ms<?)"]);
}
