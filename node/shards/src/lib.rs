//! Shards keep the state of each key in the memory of one member, and move that state when the key
//! gets a new owner.
//!
//! `node.stored_shards` returns the [`Shards`] of a placement whose values are also in a [`Store`], and `node.shards`
//! those whose values are only in memory. The guide, `docs/guide/shards.md`,
//! describes the guarantees during restarts, crashes and network partitions.
//!
//! ```
//! # use serde::{Deserialize, Serialize};
//! # #[derive(Serialize, Deserialize)] struct Add(String);
//! # impl rumormill::Call for Add { const NAME: &str = "add/1"; type Reply = usize; type Error = rumormill::Never; }
//! # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::Placement;
//!
//! let carts = node.shards::<Vec<String>>(Placement::new("carts"), async |_key| Ok(Vec::new()))?;
//! carts.serve(async |cart: &mut Vec<String>, Add(item)| {
//!     cart.push(item);
//!     Ok(cart.len())
//! })?;
//!
//! let items = carts.call("cart/42", Add("apples".into())).await?;
//! # Ok(()) }
//! ```
//!
//! Keys are grouped into partitions. The placement computes the *owner* of each partition, which is
//! the member that should serve it. Members may disagree about the owner, because their views can
//! differ. So each partition also has a token, and only the *holder* of that token runs the
//! partition's handlers. A holder that is not the owner hands the partition over to the owner. A
//! member creates a new token only after all members have confirmed that none exists. A holder that
//! may have been reported failed checks with all members in the same way before it serves again.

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
#[doc(hidden)]
pub use driver::Hosted;
pub use entry::{Entry, Visit};
pub use error::ShardsError;
pub use event::{Event, Stats};
pub use shards::{Handler, Load, Shards, Value};
#[doc(hidden)]
pub use singleton::SingletonStats;
pub use singleton::Stop;
#[doc(hidden)]
pub use source::Source;
#[cfg(feature = "postgres")]
pub use sql::Postgres;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub use sql::SqlError;
#[cfg(feature = "sqlite")]
pub use sql::Sqlite;
pub use store::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError};
#[doc(hidden)]
pub use wire::recode;
