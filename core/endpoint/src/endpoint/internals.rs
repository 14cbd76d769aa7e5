//! What `Endpoint` offers to the layers above it, and not to programs.

use std::ops::Deref;

use super::Endpoint;

/// The methods of `Endpoint` that only the crates of rumormill call. They may change in each release.
pub struct EndpointInternals<'a> {
    pub(crate) handle: &'a Endpoint,
}

impl Endpoint {
    #[doc(hidden)]
    pub fn internals(&self) -> EndpointInternals<'_> {
        EndpointInternals { handle: self }
    }
}

impl Deref for EndpointInternals<'_> {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        self.handle
    }
}
