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

pub use rumormill_state::{
    ClusterState, Edit, HandOver, KeyChange, KeyChanges, LocalPartitions, MAX_STATE, Member,
    MemberChange, MemberChanges, MemberState, Owners, Ownership, OwnershipChange, Placement,
    Readiness, Removal, Selector, SelectorError, StateError, Stats, View,
};
#[cfg(feature = "typed")]
pub use rumormill_state::{MAX_SHARED, Merge, Shared, SharedError};
