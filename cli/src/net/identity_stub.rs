//! The stub of `identity`, for builds in which no transport proves an identity.

use rumormill_registry::Registry;
use rumormill_transport_api::Addr;

use crate::Result;

/// Nothing to choose from; `identity` stands here where the feature is on.
#[derive(Debug, PartialEq, clap::Args)]
pub(crate) struct Identity {}

/// The same as in `identity`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrintNodeId {
    Always,
    IfGenerated,
}

impl Identity {
    pub(crate) fn registry(&self, addrs: &[Addr], print: PrintNodeId) -> Result<Registry> {
        self.add_credentials(Registry::linked()?, addrs, print)
    }

    pub(crate) fn add_credentials(
        &self,
        registry: Registry,
        _: &[Addr],
        _: PrintNodeId,
    ) -> Result<Registry> {
        Ok(registry)
    }
}
