//! Tests of the examples `auctions` and `columns`.

#[path = "../src/bin/columns/store.rs"]
mod store;

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use rumormill::testing::check_store;
use rumormill_testkit::Wait;
use sqlx::SqlitePool;

use self::store::{Product, Products};
use crate::{CLUSTER, database::PostgresDatabase};

#[tokio::test]
async fn auctions_lose_nothing_on_sqlite() {
    let _turn = CLUSTER.lock().await;
    let output = run(env!("CARGO_BIN_EXE_auctions"), &["100", "10", "20"]).await;
    assert!(output.contains("its rooms have closed without a call"), "{output}");
}

#[tokio::test]
async fn auctions_lose_nothing_on_postgres() {
    let _turn = CLUSTER.lock().await;
    let Some(database) = PostgresDatabase::new().await else { return };
    let arguments = [&database.url("postgres"), "100", "10", "20"];
    let output = run(env!("CARGO_BIN_EXE_auctions"), &arguments).await;
    assert!(output.contains("its rooms have closed without a call"), "{output}");
}

#[tokio::test]
async fn a_second_holder_continues_from_the_columns() {
    let output = run(env!("CARGO_BIN_EXE_columns"), &[]).await;
    assert!(output.ends_with("sold out\nthe table has 0 in stock, and 3 sold\n"), "{output}");
}

#[tokio::test]
async fn the_store_with_columns_keeps_the_contract() {
    let products = Products(SqlitePool::connect("sqlite::memory:").await.unwrap());
    products.create_table().await.unwrap();
    let product = |number: u64| Product { in_stock: number.cast_signed(), sold: 1 };
    check_store(&products, product).await.unwrap();
}

/// Returns the output of a program that has succeeded. It has to fit into a pipe.
async fn run(program: &str, arguments: &[&str]) -> String {
    let mut child = Command::new(program).args(arguments).stdout(Stdio::piped()).spawn().unwrap();
    let wait = Wait::within(Duration::from_mins(10)).every(Duration::from_millis(100));
    if !wait.holds(|| child.try_wait().unwrap().is_some()).await {
        child.kill().unwrap();
    }
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{}: {text}", output.status);
    text
}
