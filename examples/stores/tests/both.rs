//! What holds for both ready stores. Each test runs on Postgres, on a file of SQLite, and on SQLite in memory.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use rumormill::{
    Admission, Call, Never, Node, Placement,
    protocol::ErrorKind,
    shards::{
        Change, DueKey, DuePage,
        SaveOutcome::{Conflict, Saved},
        SqlError, Store,
    },
    testing::check_store,
};
use rumormill_testkit::soon;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::database::{AnyStore, Database, insert, load, sql_error, update};

macro_rules! on_each_database {
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            on_each_database!(@ $test: postgres, sqlite_file, sqlite_memory);
        }
    )+};
    (@ $test:ident: $($kind:ident),+) => {$(
        #[tokio::test]
        async fn $kind() {
            if let Some(database) = super::Database::$kind().await {
                super::$test(database).await;
            }
        }
    )+};
}

on_each_database!(
    the_store_keeps_the_contract,
    ten_nodes_create_the_table_at_once,
    one_of_concurrent_writers_wins,
    keys_stay_text,
    due_rows_are_paged_in_the_order_of_bytes,
    names_of_tables_stay_text,
    invalid_names_are_refused,
    invalid_keys_are_refused_at_the_load,
    a_table_with_other_columns_is_refused,
    a_table_may_have_further_columns,
    an_undecodable_row_fails_only_its_key,
    the_table_of_0_15_opens,
);

#[derive(Serialize, Deserialize)]
struct Increment;

impl Call for Increment {
    const NAME: &str = "increment/1";
    type Reply = u64;
    type Error = Never;
}

/// The value of the fixtures. Never change it.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Cart {
    owner: String,
    items: BTreeMap<String, u32>,
    coupon: Option<Option<i64>>,
    picture: Vec<u8>,
}

async fn the_store_keeps_the_contract(database: Database) {
    let store = database.open("rooms").await.unwrap();
    check_store(&store, |number| format!("value {number}")).await.unwrap();
}

async fn ten_nodes_create_the_table_at_once(database: Database) {
    let database = Arc::new(database);
    for round in 0..10 {
        let start = |node: u64| {
            let database = database.clone();
            async move {
                let store = database.open(&format!("rooms_{round}")).await.unwrap();
                insert(&store, &node.to_string(), node).await.unwrap();
                store
            }
        };
        for store in (0..10).map(start).collect::<JoinSet<_>>().join_all().await {
            assert_eq!(due(&store, &DuePage::first(1, 100)).await.len(), 10);
        }
    }
}

async fn one_of_concurrent_writers_wins(database: Database) {
    let store = database.open("rooms").await.unwrap();
    for version in 0..10 {
        let write = |value: u64| {
            let store = store.clone();
            async move {
                let outcome = if version == 0 {
                    insert(&store, "key", value).await
                } else {
                    update(&store, "key", value, version).await
                };
                (outcome.unwrap() == Saved).then_some(value)
            }
        };
        let outcomes = (0..10).map(write).collect::<JoinSet<_>>().join_all().await;
        let winners: Vec<_> = outcomes.into_iter().flatten().collect();
        assert_eq!(winners, [load(&store, "key").await.0]);
    }
}

async fn keys_stay_text(database: Database) {
    let store = database.open("rooms").await.unwrap();
    let longest = incompressible(2048);
    let keys = [
        "",
        " ",
        "a",
        "a ",
        "A",
        "7",
        "07",
        "7.0",
        "%",
        "_",
        "\\",
        "$1",
        "é",
        "e\u{301}",
        "🦀",
        "'; DROP TABLE rooms; --",
        "\"",
        "NULL",
        &longest,
    ];
    for (value, key) in (0..).zip(keys) {
        assert_eq!(insert(&store, key, value).await.unwrap(), Saved, "{key}");
    }
    for (value, key) in (0..).zip(keys) {
        assert_eq!(load(&store, key).await, (value, Some(1)), "{key}");
    }
}

async fn due_rows_are_paged_in_the_order_of_bytes(database: Database) {
    let store = database.open("rooms").await.unwrap();
    let keys = ["", "10", "9", "B", "a", "a b", "ab", "z", "é"];
    for key in keys.iter().rev() {
        insert(&store, key, 0).await.unwrap();
    }
    let mut listed = Vec::new();
    let mut next = Some(DuePage::first(1, 2));
    while let Some(page) = next {
        let rows = due(&store, &page).await;
        next = page.next(&rows);
        listed.extend(rows.into_iter().map(|row| row.key));
    }
    assert_eq!(listed, keys);
}

async fn names_of_tables_stay_text(database: Database) {
    let long = "a".repeat(54);
    let names = [
        "rooms",
        "rooms_due",
        "order",
        "My Rooms",
        "a.b",
        "a\"b",
        "'",
        "$1",
        "räume",
        "x\"; DROP TABLE rooms; --",
        &format!("{long}1"),
        &format!("{long}2"),
    ];
    for (value, name) in (0..).zip(names) {
        let store = database.open(name).await.unwrap();
        assert_eq!(insert(&store, "key", value).await.unwrap(), Saved, "{name}");
    }
    for (value, name) in (0..).zip(names) {
        let store = database.open(name).await.unwrap();
        assert_eq!(load(&store, "key").await, (value, Some(1)), "{name}");
    }
    // The longest name of an index is not truncated.
    let index = format!("{long}1_due_idx");
    assert_eq!(index.len(), 63);
    database.execute(&format!("DROP INDEX {index}")).await;
}

async fn invalid_names_are_refused(database: Database) {
    for name in ["", "a\0b", &"a".repeat(56), &"é".repeat(28)] {
        let error = database.open(name).await.unwrap_err();
        assert!(matches!(error, SqlError::InvalidName), "{name}: {error}");
    }
}

async fn invalid_keys_are_refused_at_the_load(database: Database) {
    let store = database.open("rooms").await.unwrap();
    for key in ["a\0b", &"a".repeat(2049)] {
        let error = sql_error(Store::<u64>::load(&store, key).await.unwrap_err());
        assert!(matches!(error, SqlError::InvalidKey), "{error}");
        let error = sql_error(insert(&store, key, 1).await.unwrap_err());
        assert!(matches!(error, SqlError::InvalidKey), "{error}");
    }
}

async fn a_table_with_other_columns_is_refused(database: Database) {
    for (name, columns, missing) in [
        ("a", "id bigint PRIMARY KEY, price bigint", "key text"),
        ("b", "key text PRIMARY KEY, version bigint, value text", "due_ms bigint"),
        ("c", "key text PRIMARY KEY, version bigint, due_ms bigint, value text", "value b"),
    ] {
        database.execute(&format!("CREATE TABLE {name} ({columns})")).await;
        let error = database.open(name).await.unwrap_err();
        assert!(matches!(error, SqlError::Column { .. }), "{error}");
        let expected = format!("the table \"{name}\" has no column \"{missing}");
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
}

async fn a_table_may_have_further_columns(database: Database) {
    database.open("rooms").await.unwrap();
    database.execute("ALTER TABLE rooms ADD COLUMN note text").await;
    let store = database.open("rooms").await.unwrap();
    assert_eq!(insert(&store, "key", 1).await.unwrap(), Saved);
}

async fn an_undecodable_row_fails_only_its_key(database: Database) {
    let store = database.open("counters").await.unwrap();
    let mut text = String::from("no number");
    let change = Change::Insert { value: &mut text, version: 7, due_ms: Some(1) };
    store.save("bad", change).await.unwrap();
    let error = sql_error(Store::<u64>::load(&store, "bad").await.unwrap_err());
    assert!(matches!(error, SqlError::Decode(_)), "{error}");
    // Its timer is listed after that of the bad row.
    insert(&store, "good", 1).await.unwrap();

    let builder = Node::builder("test", Admission::Open).listen("tcp://127.0.0.1:0");
    let node = builder.start().await.unwrap();
    let counters = node.stored_shards::<u64>(Placement::new("counters"), store.clone()).unwrap();
    let time = |count: &u64| (*count == 1).then_some(UNIX_EPOCH);
    counters.timer(time, async |mut count| *count = 10).unwrap();
    let increment = async |count: &mut u64, Increment| {
        *count += 1;
        Ok(*count)
    };
    counters.serve(increment).unwrap();
    soon(async { while load(&store, "good").await.0 != 10 {} }).await;

    let call = |key| counters.call(key, Increment).timeout(Duration::from_secs(60));
    let error = call("bad").await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::Unavailable), "{error}");
    assert!(format!("{error:?}").contains("cannot be decoded"), "{error:?}");
    assert_eq!(call("good").await.unwrap(), 11);
    node.leave().await;
    assert_eq!(store.load("bad").await.unwrap(), (text, Some(7)));
}

async fn the_table_of_0_15_opens(database: Database) {
    let dump = match database {
        Database::Postgres(_) => include_str!("fixtures/0.15/postgres.sql"),
        Database::Sqlite { .. } => include_str!("fixtures/0.15/sqlite.sql"),
    };
    database.execute(dump).await;
    let store = database.open("carts").await.unwrap();
    let mut cart = Cart {
        owner: "Zoë".into(),
        items: [("apples".into(), 3), ("pears".into(), 70_000)].into(),
        coupon: Some(None),
        picture: vec![0, 255],
    };
    assert_eq!(store.load("cart/empty").await.unwrap(), (Cart::default(), Some(1)));
    let (loaded, version): (Cart, _) = store.load("cart/zoë's").await.unwrap();
    assert_eq!((&loaded, version), (&cart, Some(5_000_000_000)));
    let row =
        DueKey { key: "cart/zoë's".into(), due_ms: 1_800_000_000_000, version: 5_000_000_000 };
    assert_eq!(due(&store, &DuePage::first(i64::MAX, 10)).await, [row]);

    let change = Change::Update { value: &mut cart, expected: 1, version: 2, due_ms: None };
    assert_eq!(store.save("cart/empty", change).await.unwrap(), Saved);
    assert_eq!(insert(&store, "cart/empty", 0).await.unwrap(), Conflict);
}

async fn due(store: &AnyStore, page: &DuePage) -> Vec<DueKey> {
    Store::<u64>::due(store, page).await.unwrap()
}

/// Postgres compresses a long key before it checks the size of its entry in an index.
fn incompressible(len: usize) -> String {
    let mut state = 1_u64;
    let next = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'!' + (state >> 33) as u8 % 94)
    };
    (0..len).map(next).collect()
}
