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

#[cfg(feature = "postgres")]
pub use rumormill_shards::Postgres;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub use rumormill_shards::SqlError;
#[cfg(feature = "sqlite")]
pub use rumormill_shards::Sqlite;
pub use rumormill_shards::{
    Change, DueKey, DuePage, Entry, Event, Handler, Load, SaveOutcome, ShardCall, ShardClient,
    ShardStreamCall, Shards, ShardsError, Stats, Stop, Store, StoreError, Value, Visit,
};
