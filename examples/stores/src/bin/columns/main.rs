//! Shards over a table with its own columns. A holder crashes, and the next one continues from the table.
//!
//! `cargo run --manifest-path examples/stores/Cargo.toml --bin columns`
//!
//! The implementation of `Store` is in `store.rs`.

mod store;

use std::error::Error;

use rumormill::{Admission, Call, Never, Node, Placement};
use serde::{Deserialize, Serialize};
use sqlx::{SqlitePool, query_as};

use self::store::{Product, Products};

/// Sells one item, and returns whether there was one in stock.
#[derive(Serialize, Deserialize)]
struct Sell;

impl Call for Sell {
    const NAME: &str = "sell/1";
    type Reply = bool;
    type Error = Never;
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let pool = SqlitePool::connect("sqlite::memory:").await?;
    Products(pool.clone()).create_table().await?;
    sqlx::query("INSERT INTO products VALUES ('apples', 3, 0, 1, NULL)").execute(&pool).await?;

    for holder in ["first", "second"] {
        let node =
            Node::builder("shop", Admission::Open).listen("tcp://127.0.0.1:0").start().await?;
        let products = node.stored_shards(Placement::new("products"), Products(pool.clone()))?;
        products.serve(async |product: &mut Product, Sell| {
            let is_in_stock = product.in_stock > 0;
            if is_in_stock {
                product.in_stock -= 1;
                product.sold += 1;
            }
            Ok(is_in_stock)
        })?;
        for _ in 0..2 {
            let outcome = if products.call("apples", Sell).await? { "sold" } else { "sold out" };
            println!("{holder} holder: {outcome}");
        }
        // A node that is dropped without a leave has crashed.
        drop(node);
    }

    let select = query_as("SELECT in_stock, sold FROM products WHERE name = 'apples'");
    let (in_stock, sold): (i64, i64) = select.fetch_one(&pool).await?;
    println!("the table has {in_stock} in stock, and {sold} sold");
    Ok(())
}
