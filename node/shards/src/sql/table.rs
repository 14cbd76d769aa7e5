//! The table of a ready store, and its statements for both databases.
//!
//! Each method of the store is a single statement outside of a transaction. So it is atomic at any level of isolation,
//! and a holder that is paused or cut off keeps no lock.

use std::sync::Arc;

use rumormill_protocol::Codec;
use sqlx::{
    AssertSqlSafe, ColumnIndex, Connection, Database, Decode, Encode, Executor, IntoArguments,
    Pool, SqlSafeStr, SqlStr, Type, query, query_as, query_scalar, raw_sql,
};

use super::error::{MAX_KEY_LEN, MAX_NAME_LEN, SqlError};
use crate::{Change, DueKey, DuePage, SaveOutcome, Value};

/// What differs between the databases.
pub(super) trait Dialect: Database {
    /// The collation that compares keys by their bytes. It is fast, and no upgrade of the system changes its order.
    const COLLATION: &str;
    /// The type of a column of bytes, in lower case.
    const BYTES: &str;
    /// Lists the name and the type of each column of the table `$1`, such as `key text`.
    const COLUMNS: &str;

    fn rows_affected(result: &Self::QueryResult) -> u64;
}

#[derive(Debug)]
pub(super) struct Table<D: Database> {
    pool: Pool<D>,
    load: SqlStr,
    insert: SqlStr,
    update: SqlStr,
    delete: SqlStr,
    due: SqlStr,
}

impl<D: Dialect> Table<D>
where
    for<'a> &'a mut D::Connection: Executor<'a, Database = D>,
    for<'a> i64: Type<D> + Encode<'a, D> + Decode<'a, D>,
    for<'a> Option<i64>: Encode<'a, D>,
    for<'a> &'a str: Type<D> + Encode<'a, D>,
    for<'a> String: Type<D> + Decode<'a, D>,
    for<'a> Vec<u8>: Type<D> + Encode<'a, D> + Decode<'a, D>,
    D::Arguments: IntoArguments<D>,
    usize: ColumnIndex<D::Row>,
{
    pub(super) async fn open(pool: Pool<D>, name: &str) -> Result<Arc<Self>, SqlError> {
        if name.is_empty() || name.len() > MAX_NAME_LEN || name.contains('\0') {
            return Err(SqlError::InvalidName);
        }
        Self::ensure_exists(&mut *pool.acquire().await?, name).await?;
        let table = quote(name);
        let statement = |text: String| AssertSqlSafe(Arc::<str>::from(text)).into_sql_str();
        Ok(Arc::new(Self {
            pool,
            load: statement(format!("SELECT value, version FROM {table} WHERE key = $1")),
            insert: statement(format!(
                "INSERT INTO {table} (key, version, due_ms, value) VALUES ($1, $2, $3, $4) \
                 ON CONFLICT (key) DO NOTHING"
            )),
            update: statement(format!(
                "UPDATE {table} SET version = $2, due_ms = $3, value = $4 \
                 WHERE key = $1 AND version = $5"
            )),
            delete: statement(format!("DELETE FROM {table} WHERE key = $1 AND version = $2")),
            due: statement(format!(
                "SELECT key, due_ms, version FROM {table} \
                 WHERE due_ms <= $1 AND (due_ms, key) > ($2, $3) ORDER BY due_ms, key LIMIT $4"
            )),
        }))
    }

    pub(super) async fn load<T>(&self, key: &str) -> Result<(T, Option<i64>), SqlError>
    where
        T: Value + Default,
    {
        let select = query_as::<D, (Vec<u8>, i64)>(self.load.clone()).bind(checked(key)?);
        let Some((bytes, version)) = select.fetch_optional(&self.pool).await? else {
            return Ok((T::default(), None));
        };
        Ok((Codec::default().decode(&bytes).map_err(SqlError::Decode)?, Some(version)))
    }

    pub(super) async fn save<T: Value>(
        &self,
        key: &str,
        change: Change<'_, T>,
    ) -> Result<SaveOutcome, SqlError> {
        let key = checked(key)?;
        let keyed = |statement: &SqlStr| query::<D>(statement.clone()).bind(key);
        let write = match change {
            Change::Insert { value, version, due_ms } => {
                keyed(&self.insert).bind(version).bind(due_ms).bind(encode(value)?)
            }
            Change::Update { value, expected, version, due_ms } => {
                keyed(&self.update).bind(version).bind(due_ms).bind(encode(value)?).bind(expected)
            }
            Change::Delete { expected } => keyed(&self.delete).bind(expected),
        };
        let result = write.execute(&self.pool).await?;
        Ok(SaveOutcome::from_rows_affected(D::rows_affected(&result)))
    }

    pub(super) async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, SqlError> {
        let rows = query_as::<D, (String, i64, i64)>(self.due.clone())
            .bind(page.until_ms)
            .bind(page.after_ms)
            .bind(page.after_key.as_str())
            .bind(i64::from(page.limit))
            .fetch_all(&self.pool)
            .await?;
        Ok(rows.into_iter().map(|(key, due_ms, version)| DueKey { key, due_ms, version }).collect())
    }

    /// Returns no columns if the table is missing.
    pub(super) async fn columns(conn: &mut D::Connection, name: &str) -> sqlx::Result<Vec<String>> {
        query_scalar(D::COLUMNS).bind(name).fetch_all(conn).await
    }

    /// `CREATE TABLE IF NOT EXISTS` would not do: in Postgres it needs the right to create tables even if the table
    /// exists, and fails if another node runs it at the same time.
    async fn ensure_exists(conn: &mut D::Connection, name: &str) -> Result<(), SqlError> {
        let mut columns = Self::columns(conn, name).await?;
        if columns.is_empty() {
            let Err(source) = Self::create(conn, name).await else { return Ok(()) };
            // If another node was first, the statement has waited for that node's commit.
            columns = Self::columns(conn, name).await?;
            if columns.is_empty() {
                return Err(SqlError::Create { table: name.into(), source });
            }
        }
        let value = format!("value {}", D::BYTES);
        for column in ["key text", "version bigint", "due_ms bigint", &value] {
            if !columns.iter().any(|found| found == column) {
                return Err(SqlError::Column { table: name.into(), column: column.into() });
            }
        }
        Ok(())
    }

    /// Uses a transaction, so that no table is left without its index.
    async fn create(conn: &mut D::Connection, name: &str) -> sqlx::Result<()> {
        let table = quote(name);
        let index = quote(&format!("{name}_due_idx"));
        let statements = format!(
            "CREATE TABLE {table} (key text COLLATE {} NOT NULL PRIMARY KEY, \
             version bigint NOT NULL, due_ms bigint, value {} NOT NULL); \
             CREATE INDEX {index} ON {table} (due_ms, key) WHERE due_ms IS NOT NULL",
            D::COLLATION,
            D::BYTES,
        );
        let mut transaction = conn.begin().await?;
        raw_sql(AssertSqlSafe(statements)).execute(&mut *transaction).await?;
        transaction.commit().await
    }
}

/// A load checks the key too, so that no handler runs for a key that can never be saved.
fn checked(key: &str) -> Result<&str, SqlError> {
    if key.len() > MAX_KEY_LEN || key.contains('\0') {
        return Err(SqlError::InvalidKey);
    }
    Ok(key)
}

fn encode<T: Value>(value: &T) -> Result<Vec<u8>, SqlError> {
    Codec::default().encode(value, Vec::new()).map_err(SqlError::Encode)
}

/// Returns a name as a quoted identifier, in which only the quote has a special meaning.
fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
