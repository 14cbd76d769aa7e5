//! What the error of a dial means for the endpoint's own code.

use std::time::Duration;

use rumormill_pool::{DialFailure, internal::problem};
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Error as TransportError, with_causes};

use crate::{
    admission::{Denied, refusal::RefusalReason},
    error::{Error, NoPeer},
};

impl Error {
    pub(crate) fn of_transport(&self) -> Option<&TransportError> {
        match self {
            Self::Registry(RegistryError::Transport(error)) => Some(error),
            _ => None,
        }
    }

    /// Whether the node at the address has another key than the expected one.
    pub(crate) fn is_other_node(&self) -> bool {
        self.is(NoPeer::OtherNode)
            || matches!(self.of_transport(), Some(TransportError::Unproven { .. }))
    }

    /// Whether the node at the address does not know the issuer of this node's ticket.
    pub(crate) fn is_other_issuer(&self) -> bool {
        let foreign = RefusalReason::Denied(Denied::Foreign);
        matches!(self, Self::Refused { refusal, .. } if refusal.why == foreign)
    }

    /// Whether the same dial may succeed a moment later.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Busy { .. } | Self::Timeout { .. } => true,
            Self::Registry(error) => error.is_retryable(),
            // Over datagrams, a closed port shows only in the handshake.
            _ => self.is(NoPeer::NoListener),
        }
    }
}

/// Returns the reason why a dial has failed, without the address.
pub(crate) fn dial_problem(error: &Error) -> Box<str> {
    match error {
        Error::Denied { why, .. } => problem(&format!("this node does not admit it: {why}")),
        Error::NoPeer { reason, .. } => reason.to_string().into(),
        Error::Registry(RegistryError::Transport(
            TransportError::NoListener { source, .. } | TransportError::Unreachable { source, .. },
        )) => problem(&with_causes(source)),
        Error::Timeout { after, .. } => {
            format!("no answer within {:?}", Duration::from_millis(after.as_millis() as u64)).into()
        }
        _ => problem(&with_causes(error)),
    }
}

/// Returns the reason under which a failed dial is counted.
pub(crate) fn dial_failure(error: &Error) -> DialFailure {
    match error {
        Error::Busy { .. } => DialFailure::Busy,
        Error::Denied { .. } | Error::Refused { .. } => DialFailure::Denied,
        Error::NoPeer { .. } => DialFailure::NoPeer,
        Error::Registry(RegistryError::Transport(error)) => error.into(),
        Error::Timeout { .. } => DialFailure::Timeout,
        _ => DialFailure::Unusable,
    }
}
