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
        // Only a reply in another protocol points to the transport.
        let has_replied = matches!(
            error,
            Error::Registry(RegistryError::Transport(TransportError::Protocol { .. }))
        );
        let guess = if has_replied { ";" } else { GUESS };
        format!("{reason}{guess} it may not listen with the transport {}", addr.scheme())
    } else {
        reason
    }
}

/// Returns what was observed. The log has only that, and a report on request also has what to check.
pub(super) fn without_guess(reason: &str) -> &str {
    reason.split_once(GUESS).map_or(reason, |(observed, _)| observed)
}

const GUESS: &str = "; if a node runs there,";
