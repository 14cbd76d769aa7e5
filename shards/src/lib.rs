//! Shards: state in memory for each key, at one member, that moves with its owner.
//!
//! `node.shards` returns the [`Shards`] of a placement. The guide, `docs/guide/shards.md`, says what is promised
//! during restarts, crashes and splits.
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
//! The placement says where a partition should be, and its token says where it is. The views of members may differ, so
//! only the token decides who runs handlers. A holder pushes each partition to its owner, and a member makes a token
//! only when all members have shown that there is none. A holder that may have been reported failed asks the same
//! question before it serves again.

mod shards;

mod client;
mod entry;
mod error;
mod event;
mod singleton;

mod absences;
mod calls;
mod copies;
mod driver;
mod hand_over;
mod holder;
mod key;
mod leave;
mod receiver;
mod search;
mod store;
mod streams;
mod timers;
mod waits;

mod history;
mod queue;
mod tokens;
mod wire;

pub use client::{ShardCall, ShardClient, ShardStreamCall};
#[doc(hidden)]
pub use driver::Hosted;
pub use entry::{Entry, Visit};
pub use error::ShardsError;
pub use event::{Event, Stats};
pub use shards::{Handler, Load, Save, Shards, Value};
#[doc(hidden)]
pub use singleton::SingletonStats;
pub use singleton::Stop;
#[doc(hidden)]
pub use wire::recode;
