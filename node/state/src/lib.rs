//! What the members of a cluster know of each other: views, state, tags, owners of keys and shared values.
//!
//! Each member has a [`MemberState`]: keys and values that only it writes. The member signs its
//! state as a whole, so a reader never sees half of an update. Tags and [`Readiness`] are a part of
//! it. A [`View`] has all live members with their state, a [`Selector`] chooses members by their
//! tags, and [`Owners`] assigns keys to them. `node.state()` returns the [`ClusterState`], which is
//! the entry point to all of these.
//!
//! ```
//! # async fn example(state: rumormill_state::ClusterState) -> Result<(), Box<dyn std::error::Error>> {
//! state.update(|edit| {
//!     edit.set_tag("role", "search").set("shard/7", "loaded");
//! })?;
//!
//! state.synced().await;
//! for member in &state.select(&"role=search,zone!=b".parse()?) {
//!     println!("{} has {:?}", member.id(), member.state().and_then(|state| state.text("shard/7")));
//! }
//! # Ok(())
//! # }
//! ```
//!
//! These features cause no network traffic unless you use them.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod cluster_state;

mod changes;
mod edit;
mod hand_over;
mod member_state;
mod mirror;
mod owners;
mod ownership;
mod placement;
mod selector;
mod services;
#[cfg(feature = "typed")]
mod shared;
mod view;

mod error;

mod driver;
mod exchange;
mod followed;
mod key_watches;
mod observer;
mod pages;
mod replica;
mod ring;
mod schedule;
mod settled;
mod signal;
mod wire;

pub use changes::{KeyChange, KeyChanges, MemberChange, MemberChanges, Removal};
pub use cluster_state::ClusterState;
#[doc(hidden)]
pub use cluster_state::internals::ClusterStateInternals;
pub use edit::{Edit, parse_tag};
pub use error::{SelectorError, StateError};
pub use hand_over::{HandOver, LocalPartitions};
pub use member_state::{MAX_KEY, MAX_STATE, MAX_TAG_NAME, MAX_TAG_VALUE, MemberState, Readiness};
#[doc(hidden)]
pub use mirror::Mirror;
pub use owners::Owners;
pub use ownership::{Ownership, OwnershipChange};
pub use placement::{DEFAULT_SETTLE, Placement};
pub use replica::{MAX_ALL_STATES, Stats};
pub use selector::Selector;
#[cfg(feature = "typed")]
#[doc(hidden)]
pub use shared::recode_shared;
#[cfg(feature = "typed")]
pub use shared::{MAX_SHARED, Merge, Shared, SharedError};
pub use view::{Member, View};
#[doc(hidden)]
pub use wire::recode;
