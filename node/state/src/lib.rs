//! What the members of a cluster know of each other: views, state, tags, owners of keys and shared values.
//!
//! Programs use this as `rumormill::state`, whose docs have an introduction.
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
pub use cluster_state::internals::ClusterStateInternals;
pub use edit::{Edit, parse_tag};
pub use error::{SelectorError, StateError};
pub use hand_over::{HandOver, LocalPartitions};
pub use member_state::{MAX_KEY, MAX_STATE, MAX_TAG_NAME, MAX_TAG_VALUE, MemberState, Readiness};
pub use mirror::Mirror;
pub use owners::Owners;
pub use ownership::{Ownership, OwnershipChange};
pub use placement::{DEFAULT_SETTLE, Placement};
pub use replica::{MAX_ALL_STATES, Stats};
pub use selector::Selector;
#[cfg(feature = "typed")]
pub use shared::recode_shared;
#[cfg(feature = "typed")]
pub use shared::{MAX_SHARED, Merge, Shared, SharedError};
pub use view::{Member, View};
pub use wire::recode;
