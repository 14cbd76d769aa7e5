//! What `ClusterState` offers to a node and its shards, and not to programs.

use std::ops::Deref;

use super::ClusterState;

/// The methods of `ClusterState` that only the crates of rumormill call. They may change in each release.
pub struct ClusterStateInternals<'a> {
    pub(crate) handle: &'a ClusterState,
}

impl ClusterState {
    #[doc(hidden)]
    pub fn internals(&self) -> ClusterStateInternals<'_> {
        ClusterStateInternals { handle: self }
    }
}

impl Deref for ClusterStateInternals<'_> {
    type Target = ClusterState;

    fn deref(&self) -> &ClusterState {
        self.handle
    }
}
