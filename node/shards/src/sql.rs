//! The ready stores, which keep the values of shards in a table of Postgres or SQLite.
//!
//! The table is a stored format, which `docs/reference/stores.md` describes.

#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;

mod error;
mod table;

pub use error::SqlError;
#[cfg(feature = "postgres")]
pub use postgres::Postgres;
#[cfg(feature = "sqlite")]
pub use sqlite::Sqlite;
