//! Errors of `rumormill node`.

use rumormill_node::node::StartError;
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, NodeId};

use crate::error::{CommandError, is_registry_usage};

/// Why a node could not start, or had to stop. It is closed in either case.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A second signal came while the node was leaving.
    #[error("ended by a second signal before other members had confirmed that the node leaves")]
    CutShort,
    /// Another process uses the key of this node.
    #[error(
        "another process has started with the key of {node} (session {session:016x}){}, and one of the two \
         has to stop: this one does; give each process its own key by node.identity",
        at(.addresses)
    )]
    KeyInUse { node: NodeId, session: u64, addresses: Vec<Addr> },
    /// The node could not start.
    #[error(transparent)]
    Start(Box<StartError>),
}

impl Error {
    /// Returns the registry's error about an address or an option, if that is the cause.
    fn registry_error(&self) -> Option<&RegistryError> {
        let Self::Start(error) = self else { return None };
        match &**error {
            StartError::Registry(error) => Some(error),
            StartError::Endpoint(error) | StartError::Listen { source: error, .. } => {
                match &**error {
                    rumormill_endpoint::Error::Registry(error) => Some(error),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        // A unit that restarts the node for other errors must not do so for a key in use.
        matches!(self, Self::KeyInUse { .. })
            || self.registry_error().is_some_and(is_registry_usage)
    }
}

/// Adds where the other process can be reached.
fn at(addresses: &[Addr]) -> String {
    match addresses {
        [] => String::new(),
        _ => {
            let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
            format!(" at {}", addresses.join(", "))
        }
    }
}
