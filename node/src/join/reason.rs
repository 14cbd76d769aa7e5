//! Why a dial of an address to join has failed, in words for the operator.

use rumormill_endpoint::Error;
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError, HostPort, with_causes};

/// Returns the error with its causes, and names the transport if the wrong one may have been dialled.
///
/// A node that listens with another transport refuses the dial, stays silent, or replies in its own
/// protocol. Only dials over other transports could tell it from a node that is down, and the operator has
/// not asked for those.
pub(crate) fn dial_reason(addr: &Addr, error: &Error) -> String {
    let reason = with_causes(error);
    let is_unanswered = matches!(
        error,
        Error::Timeout { .. }
            | Error::Registry(RegistryError::Transport(
                TransportError::Protocol { .. }
                    | TransportError::Timeout { .. }
                    | TransportError::Unreachable { .. }
            ))
    );
    // Transports are confused only where they share the form of their addresses.
    if (is_unanswered || error.is_no_listener()) && HostPort::parse(addr).is_ok() {
        format!(
            "{reason}; if a node runs there, it may not listen with the transport {}",
            addr.scheme()
        )
    } else {
        reason
    }
}
