//! Why a node holds no shards of a placement.

use rumormill_protocol::ServeError;
use rumormill_state::StateError;

/// Why a node holds no shards of a placement.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShardsError {
    /// The node cannot set the tag by which it announces the placement.
    #[error("the node cannot announce its shards")]
    Announce(#[from] StateError),
    /// The node holds shards with this name already.
    #[error(
        "the node has shards or a singleton named '{name}' already; clone those shards, or choose another name"
    )]
    Duplicate {
        /// The name of the placement.
        name: Box<str>,
    },
    /// The name of the placement cannot be a part of a tag.
    #[error("'{name}' cannot name shards; use 1 to 32 letters, digits, '_', '-', '.' and '/'")]
    InvalidName {
        /// The name, shortened and escaped.
        name: Box<str>,
    },
    /// The node is leaving or has left.
    #[error("the node is leaving or has left")]
    Leaving,
    /// The placement has several owners for each key.
    #[error("a key of shards has one holder; remove replicas from the placement")]
    Replicas,
    /// The keys have a timer already.
    #[error("the keys of '{name}' have a timer already; let it return the earliest of their times")]
    SecondTimer {
        /// The name of the placement.
        name: Box<str>,
    },
}

rumormill_primitives::readable_debug!(ShardsError);

impl ShardsError {
    pub(crate) fn of_serve(error: &ServeError, name: &str) -> Self {
        match error {
            ServeError::Closed => Self::Leaving,
            _ => Self::Duplicate { name: name.into() },
        }
    }
}
