//! What is particular to the store for Postgres: rights, isolation, plans and lost connections.

use std::time::Duration;

use rumormill::shards::{
    DuePage, Postgres,
    SaveOutcome::{Conflict, Saved},
    SqlError, Store,
};
use rumormill_testkit::soon;
use sqlx::{AssertSqlSafe, PgPool, postgres::PgPoolOptions, query_scalar, raw_sql};

use crate::database::{DUE, PostgresDatabase, insert, load, own_server, sql_error, update};

#[tokio::test]
async fn a_role_that_may_not_create_tables_uses_an_existing_one() {
    let Some(database) = PostgresDatabase::new().await else { return };
    database.execute("CREATE ROLE service LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC").await;
    let pool = PgPool::connect(&database.url("service")).await.unwrap();
    let error = Postgres::new(pool.clone(), "rooms").await.unwrap_err();
    assert!(matches!(error, SqlError::Create { .. }), "{error}");
    assert!(format!("{error:?}").contains("permission denied"), "{error:?}");

    // The owner runs the statements of the reference.
    let page = include_str!("../../../docs/reference/stores.md");
    for block in page.split("```sql\n-- Postgres\n").skip(1) {
        database.execute(block.split_once("```").unwrap().0).await;
    }
    let store = Postgres::new(pool, "rooms").await.unwrap();
    rumormill::testing::check_store(&store, |number| number).await.unwrap();
}

#[tokio::test]
async fn the_table_is_in_the_schema_of_the_search_path() {
    let Some(database) = PostgresDatabase::new().await else { return };
    database.execute("CREATE SCHEMA shop; CREATE TABLE public.rooms (other bigint)").await;
    let url = format!("{}&options=-c%20search_path%3Dshop", database.url("postgres"));
    let store = Postgres::new(PgPool::connect(&url).await.unwrap(), "rooms").await.unwrap();
    insert(&store, "key", 1).await.unwrap();
    let count = query_scalar::<_, i64>("SELECT count(*) FROM shop.rooms");
    assert_eq!(count.fetch_one(&database.pool).await.unwrap(), 1);
}

#[tokio::test]
async fn a_write_that_waits_for_another_loses_at_each_level_of_isolation() {
    let Some(database) = PostgresDatabase::new().await else { return };
    for level in ["read committed", "repeatable read", "serializable"] {
        let name = &database.name;
        let set = format!("ALTER DATABASE {name} SET default_transaction_isolation = '{level}'");
        database.execute(&set).await;
        let pool = PgPool::connect(&database.url("postgres")).await.unwrap();
        let store = Postgres::new(pool, "rooms").await.unwrap();
        insert(&store, level, 1).await.unwrap();

        let mut first = database.pool.begin().await.unwrap();
        raw_sql("UPDATE rooms SET version = 2").execute(&mut *first).await.unwrap();
        let commit = async {
            let sql = "SELECT count(*) FROM pg_stat_activity \
                       WHERE datname = current_database() AND wait_event = 'transactionid'";
            while query_scalar::<_, i64>(sql).fetch_one(&database.pool).await.unwrap() == 0 {}
            first.commit().await.unwrap();
        };
        let (second, ()) = soon(async { tokio::join!(update(&store, level, 2, 1), commit) }).await;
        if level == "read committed" {
            assert_eq!(second.unwrap(), Conflict);
        } else {
            let error = sql_error(second.unwrap_err());
            assert!(format!("{error:?}").contains("could not serialize"), "{error:?}");
        }
        assert_eq!(load(&store, level).await, (1, Some(2)));
    }
}

#[tokio::test]
async fn a_page_of_due_rows_is_one_range_of_the_index() {
    let Some(database) = PostgresDatabase::new().await else { return };
    Postgres::new(database.pool.clone(), "rooms").await.unwrap();
    let fill = "INSERT INTO rooms SELECT n, 1, 1000, '' FROM generate_series(1, 20000) n; ANALYZE";
    database.execute(fill).await;
    let mut conn = database.pool.acquire().await.unwrap();
    let prepare = format!("PREPARE due (bigint, bigint, text, bigint) AS {DUE}");
    raw_sql(AssertSqlSafe(prepare)).execute(&mut *conn).await.unwrap();
    for mode in ["force_custom_plan", "force_generic_plan"] {
        let explain =
            format!("SET plan_cache_mode = {mode}; EXPLAIN EXECUTE due (1000, 1000, '5', 100)");
        let rows = raw_sql(AssertSqlSafe(explain)).fetch_all(&mut *conn).await.unwrap();
        let plan: String = rows.iter().map(|row| sqlx::Row::get::<&str, _>(row, 0)).collect();
        assert!(plan.contains("Index Scan using rooms_due_idx"), "{plan}");
        assert!(!plan.contains("Sort") && !plan.contains("Filter"), "{plan}");
    }
}

#[tokio::test]
async fn the_store_answers_again_after_a_crash_of_the_server() {
    let Some(mut server) = own_server() else { return };
    let options = PgPoolOptions::new().acquire_timeout(Duration::from_secs(10));
    let pool = options.connect(&server.url("postgres", "postgres")).await.unwrap();
    let store = Postgres::new(pool, "rooms").await.unwrap();
    insert(&store, "key", 1).await.unwrap();

    server.crash().unwrap();
    let error = sql_error(update(&store, "key", 2, 1).await.unwrap_err());
    assert!(matches!(error, SqlError::Database(_)), "{error}");
    // An outage is neither a missing row nor an empty page.
    Store::<u64>::load(&store, "key").await.unwrap_err();
    Store::<u64>::due(&store, &DuePage::first(1, 1)).await.unwrap_err();

    server.start().unwrap();
    assert_eq!(load(&store, "key").await, (1, Some(1)));
    assert_eq!(update(&store, "key", 2, 1).await.unwrap(), Saved);
}

#[tokio::test]
async fn a_lost_connection_is_replaced() {
    let Some(database) = PostgresDatabase::new().await else { return };
    let url = format!("{}&application_name=store", database.url("postgres"));
    let store = Postgres::new(PgPool::connect(&url).await.unwrap(), "rooms").await.unwrap();
    insert(&store, "key", 1).await.unwrap();
    let terminate = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity \
                     WHERE datname = current_database() AND application_name = 'store'";
    database.execute(terminate).await;
    assert_eq!(update(&store, "key", 2, 1).await.unwrap(), Saved);
}
