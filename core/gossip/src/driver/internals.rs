//! What `Gossip` offers to a node, and not to programs.

use std::ops::Deref;

use super::Gossip;

/// The methods of `Gossip` that only the crates of rumormill call. They may change in each release.
pub struct GossipInternals<'a> {
    pub(crate) handle: &'a Gossip,
}

impl Gossip {
    #[doc(hidden)]
    pub fn internals(&self) -> GossipInternals<'_> {
        GossipInternals { handle: self }
    }
}

impl Deref for GossipInternals<'_> {
    type Target = Gossip;

    fn deref(&self) -> &Gossip {
        self.handle
    }
}
