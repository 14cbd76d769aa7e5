//! Errors of `rumormill broker`.

use rumormill_broker::ListenError;
use rumormill_node::broker_server::StartError;
use rumormill_registry::Error as RegistryError;

use crate::error::{CommandError, is_registry_usage};

/// Why a broker could not start, or did not stop in order. It is closed in either case.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A second signal came while the broker was stopping.
    #[error("ended by a second signal before all that waited was delivered")]
    CutShort,
    /// The broker could not start.
    #[error(transparent)]
    Start(Box<StartError>),
}

impl Error {
    /// Returns the registry's error about an address or an option, if that is the cause.
    fn registry_error(&self) -> Option<&RegistryError> {
        let Self::Start(error) = self else { return None };
        match &**error {
            StartError::Registry(error) => Some(error),
            StartError::Listen(error) => match &*error.source {
                ListenError::Registry(error) => Some(error),
                _ => None,
            },
            _ => None,
        }
    }
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        if self.registry_error().is_some_and(is_registry_usage) {
            return true;
        }
        let Self::Start(error) = self else { return false };
        match &**error {
            StartError::Address(_) | StartError::Broker(_) => true,
            StartError::Listen(error) => matches!(*error.source, ListenError::Datagram { .. }),
            _ => false,
        }
    }
}
