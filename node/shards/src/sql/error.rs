//! Why a ready store has failed.

use rumormill_protocol::CodecError;

/// Why a store for Postgres or SQLite has failed. Its methods of [`Store`](crate::Store) return this in a box.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum SqlError {
    /// The table exists, and lacks a column that the store needs. It is unchanged.
    #[error(
        "the table {table:?} has no column \"{column}\"; choose another name, or implement Store for its columns"
    )]
    Column {
        /// The name of the table.
        table: Box<str>,
        /// The name and the type of the column.
        column: Box<str>,
    },
    /// The table is missing, and the store could not create it.
    #[error("the table {table:?} is missing, and cannot be created")]
    Create {
        /// The name of the table.
        table: Box<str>,
        /// The error of the database.
        source: sqlx::Error,
    },
    /// The database is unreachable, or has refused a statement. A write may have taken effect nevertheless.
    #[error("a query has failed")]
    Database(#[from] sqlx::Error),
    /// The row of a key has no value of the expected type. The row is unchanged.
    #[error("the stored value cannot be decoded; fix the type, or delete the row")]
    Decode(#[source] CodecError),
    /// The value has no encoding. Nothing was written.
    #[error("the value cannot be encoded")]
    Encode(#[source] CodecError),
    /// The table cannot hold this key. No statement has run.
    #[error("a stored key must have at most {MAX_KEY_LEN} bytes, and no NUL character")]
    InvalidKey,
    /// The name cannot be that of a table. No statement has run.
    #[error("the name of a table must have 1 to {MAX_NAME_LEN} bytes, and no NUL character")]
    InvalidName,
    /// Each connection of the pool has its own temporary SQLite database, and would miss the writes of the others.
    #[error("each connection has its own database; use a file, or the URL \"sqlite::memory:\"")]
    PrivateDatabase,
}

rumormill_primitives::readable_debug!(SqlError);

/// An entry of an index of Postgres has at most 2,704 bytes. A longer key is refused, by SQLite's store too, so that a
/// program behaves the same on both.
pub(super) const MAX_KEY_LEN: usize = 2048;
/// Postgres truncates names to 63 bytes, and that of the index is 8 bytes longer. A longer name is refused.
pub(super) const MAX_NAME_LEN: usize = 55;
