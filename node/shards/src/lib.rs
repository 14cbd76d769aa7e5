//! Shards keep the state of each key in the memory of one member, and move that state when the key
//! gets a new owner.
//!
//! Programs use this as `rumormill::shards`, whose docs have an introduction.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod shards;

mod client;
mod entry;
mod error;
mod event;
mod singleton;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod sql;
mod store;

mod absences;
mod calls;
mod checks;
mod copies;
mod driver;
mod hand_over;
mod handling;
mod holder;
mod janitor;
mod key;
mod leave;
mod leftovers;
mod loads;
mod receiver;
mod saves;
mod search;
mod source;
mod streams;
mod timers;
mod waits;

mod history;
mod key_state;
mod queue;
mod tokens;
mod wire;

pub use client::{ShardCall, ShardClient, ShardStreamCall};
pub use driver::Hosted;
pub use entry::{Entry, Visit};
pub use error::ShardsError;
pub use event::{Event, Stats};
pub use shards::{Handler, Load, Shards, Value};
pub use singleton::SingletonStats;
pub use singleton::Stop;
pub use source::Source;
#[cfg(feature = "postgres")]
pub use sql::Postgres;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub use sql::SqlError;
#[cfg(feature = "sqlite")]
pub use sql::Sqlite;
pub use store::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError};
pub use wire::recode;
