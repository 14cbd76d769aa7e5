//! A store over a table with a column for each field, so that other programs can query it.

use rumormill::shards::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError};
use serde::{Deserialize, Serialize};
use sqlx::{SqlitePool, query, query_as, raw_sql};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Product {
    pub(crate) in_stock: i64,
    pub(crate) sold: i64,
}

pub(crate) struct Products(pub(crate) SqlitePool);

impl Products {
    /// A real service has a migration for this.
    pub(crate) async fn create_table(&self) -> sqlx::Result<()> {
        let sql = "
            CREATE TABLE products (
                name TEXT NOT NULL PRIMARY KEY,
                in_stock INTEGER NOT NULL,
                sold INTEGER NOT NULL,
                version INTEGER NOT NULL,
                due_ms INTEGER
            );
            CREATE INDEX products_due ON products (due_ms, name) WHERE due_ms IS NOT NULL";
        raw_sql(sql).execute(&self.0).await?;
        Ok(())
    }
}

impl Store<Product> for Products {
    async fn load(&self, name: &str) -> Result<(Product, Option<i64>), StoreError> {
        let select = query_as("SELECT in_stock, sold, version FROM products WHERE name = $1");
        let Some((in_stock, sold, version)) = select.bind(name).fetch_optional(&self.0).await?
        else {
            return Ok((Product::default(), None));
        };
        Ok((Product { in_stock, sold }, Some(version)))
    }

    /// Each statement affects no row if another holder has written first.
    async fn save(
        &self,
        name: &str,
        change: Change<'_, Product>,
    ) -> Result<SaveOutcome, StoreError> {
        let statement = match change {
            Change::Insert { value, version, due_ms } => {
                let sql = "INSERT INTO products (name, in_stock, sold, version, due_ms)
                           VALUES ($1, $2, $3, $4, $5) ON CONFLICT (name) DO NOTHING";
                query(sql)
                    .bind(name)
                    .bind(value.in_stock)
                    .bind(value.sold)
                    .bind(version)
                    .bind(due_ms)
            }
            Change::Update { value, expected, version, due_ms } => {
                let sql = "UPDATE products SET in_stock = $2, sold = $3, version = $4, due_ms = $5
                           WHERE name = $1 AND version = $6";
                let update = query(sql).bind(name).bind(value.in_stock).bind(value.sold);
                update.bind(version).bind(due_ms).bind(expected)
            }
            Change::Delete { expected } => {
                let sql = "DELETE FROM products WHERE name = $1 AND version = $2";
                query(sql).bind(name).bind(expected)
            }
        };
        Ok(SaveOutcome::from_rows_affected(statement.execute(&self.0).await?.rows_affected()))
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        let sql = "SELECT name, due_ms, version FROM products
                   WHERE due_ms <= $1 AND (due_ms, name) > ($2, $3) ORDER BY due_ms, name LIMIT $4";
        let select = query_as(sql).bind(page.until_ms).bind(page.after_ms).bind(&page.after_key);
        let rows = select.bind(page.limit).fetch_all(&self.0).await?;
        Ok(rows.into_iter().map(|(key, due_ms, version)| DueKey { key, due_ms, version }).collect())
    }
}
