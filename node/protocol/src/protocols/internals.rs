//! What `Protocols` offers to a node and its shards, and not to programs.

use std::ops::Deref;

use super::Protocols;

/// The methods of `Protocols` that only the crates of rumormill call. They may change in each release.
pub struct ProtocolsInternals<'a> {
    pub(crate) handle: &'a Protocols,
}

impl Protocols {
    #[doc(hidden)]
    pub fn internals(&self) -> ProtocolsInternals<'_> {
        ProtocolsInternals { handle: self }
    }
}

impl Deref for ProtocolsInternals<'_> {
    type Target = Protocols;

    fn deref(&self) -> &Protocols {
        self.handle
    }
}
