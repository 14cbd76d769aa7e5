//! Why no node was joined at an address, and how that is put for the operator.

use rumormill_endpoint::{Error, NoPeer};
use rumormill_gossip::JoinError;
use rumormill_primitives::BareIpv6;
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError, HostPort, with_causes};

/// Why no node was joined at an address.
#[derive(Debug)]
pub(super) enum Reason {
    /// The dial has failed, or the exchange of members.
    Join(JoinError),
    /// The process at the address has left the cluster, and is about to end.
    Leaving,
    /// The host name was not resolved.
    Lookup(Box<str>),
    /// A dial over UDP was not answered, just after the same port had accepted a TCP connection.
    OnlyTcp(Error),
    /// The dial has timed out. `advice` is a clause that says what to check.
    Timeout { error: Error, advice: &'static str },
}

impl Reason {
    /// Returns what was observed, for the log. The address is shown beside it.
    pub(super) fn observed(&self, addr: &Addr) -> String {
        match self {
            Self::Join(JoinError::Endpoint(error))
                if is_other_protocol(error) || refused_ipv6_port(addr, error).is_some() =>
            {
                without_address(addr, error) + &hint(addr, error)
            }
            Self::Join(JoinError::Endpoint(error)) | Self::Timeout { error, .. } => {
                without_address(addr, error)
            }
            Self::Join(error) => with_causes(error),
            Self::Leaving => "the node there has left the cluster".into(),
            Self::Lookup(problem) => problem.to_string(),
            Self::OnlyTcp(error) => format!(
                "{}, but its port accepts tcp; UDP may be blocked, or it may not listen with the transport {}",
                without_address(addr, error),
                addr.scheme()
            ),
        }
    }

    /// Returns what was observed and what to check, for a report on request.
    pub(super) fn explained(&self, addr: &Addr) -> String {
        match self {
            Self::Join(JoinError::Endpoint(error)) | Self::Timeout { error, .. } => {
                without_address(addr, error) + self.advice() + &hint(addr, error)
            }
            _ => self.observed(addr),
        }
    }

    /// Returns a clause that says what to check after a timeout, or nothing.
    pub(super) fn advice(&self) -> &'static str {
        match self {
            Self::Timeout { advice, .. } => advice,
            _ => "",
        }
    }

    /// Returns what repetitions of a failure have in common. Clocks and the bytes of a peer differ each time.
    pub(super) fn kind(&self, addr: &Addr) -> String {
        match self {
            Self::Join(JoinError::Endpoint(error)) => match (error, transport_error(error)) {
                (Error::Refused { refusal, .. }, _) => refusal.why.to_string(),
                (Error::Timeout { .. }, _) | (_, Some(TransportError::Timeout { .. })) => {
                    "timeout".into()
                }
                (_, Some(TransportError::Protocol { .. })) => "protocol".into(),
                (
                    _,
                    Some(
                        TransportError::Refused { problem }
                        | TransportError::Unproven { problem, .. },
                    ),
                ) => problem.replace(|character: char| character.is_ascii_digit(), ""),
                _ => self.observed(addr),
            },
            Self::OnlyTcp(_) => "only tcp".into(),
            Self::Timeout { .. } => "timeout".into(),
            _ => self.observed(addr),
        }
    }

    /// Whether a node has replied that does not admit this one.
    pub(super) fn is_denial(&self) -> bool {
        let Self::Join(JoinError::Endpoint(error)) = self else { return false };
        // With different secrets, either side may be the first to deny the other's ticket.
        error.is_not_admitted() || matches!(error, Error::Denied { .. })
    }

    pub(super) fn is_other_cluster(&self) -> bool {
        matches!(self, Self::Join(JoinError::Endpoint(error)) if error.is(NoPeer::OtherCluster))
    }

    /// Whether the dial got no reply from a node.
    pub(super) fn is_unanswered(&self) -> bool {
        matches!(self, Self::Join(JoinError::Endpoint(error)) | Self::OnlyTcp(error) | Self::Timeout { error, .. } if is_unanswered(error))
    }
}

/// Returns the error with its address and causes, and names the transport if the wrong one may have been dialled.
pub(crate) fn dial_reason(addr: &Addr, error: &Error) -> String {
    let text = with_causes(error) + &hint(addr, error);
    if named_addr(error) == Some(addr) { text } else { format!("{}: {text}", addr.redacted()) }
}

fn named_addr(error: &Error) -> Option<&Addr> {
    match error {
        Error::Confidential { addr }
        | Error::NoMutualTls { addr }
        | Error::NoPeer { addr, .. }
        | Error::Refused { addr, .. }
        | Error::Timeout { addr, .. } => Some(addr),
        _ => match transport_error(error)? {
            TransportError::NoListener { addr, .. }
            | TransportError::Unproven { addr, .. }
            | TransportError::Unreachable { addr, .. } => Some(addr),
            _ => None,
        },
    }
}

/// Whether the error is that of a node that is down. One that listens with another transport may look the same.
pub(super) fn is_unanswered(error: &Error) -> bool {
    error.is_no_listener()
        || matches!(error, Error::Timeout { .. })
        || matches!(
            transport_error(error),
            Some(TransportError::Timeout { .. } | TransportError::Unreachable { .. })
        )
}

fn is_other_protocol(error: &Error) -> bool {
    matches!(transport_error(error), Some(TransportError::Protocol { .. }))
}

/// Returns a clause that names the brackets, or the transport and the IP version, or nothing if they cannot be the cause.
fn hint(addr: &Addr, error: &Error) -> String {
    if let Ok(HostPort::Socket(socket)) = HostPort::parse(addr)
        && let Some(BareIpv6::Ambiguous(ip)) = BareIpv6::parse(&socket.ip().to_string(), 0)
        && is_unanswered(error)
    {
        return format!("; if {ip} ends with a port, write the address before that in brackets");
    }
    // Transports are confused only where they share the form of their addresses.
    if HostPort::parse(addr).is_err() || !(is_other_protocol(error) || is_unanswered(error)) {
        return String::new();
    }
    let condition = if is_other_protocol(error) { "" } else { " if a node runs there," };
    let scheme = addr.scheme();
    let hint = format!(";{condition} it may not listen with the transport {scheme}");
    match refused_ipv6_port(addr, error) {
        Some(port) => format!(
            "{hint}, or only on IPv4; to listen on IPv6 as well, repeat each of its listeners with [::], as in --listen {scheme}://[::]:{port}"
        ),
        None => hint,
    }
}

/// Returns the port of an IPv6 address at which nothing listens.
fn refused_ipv6_port(addr: &Addr, error: &Error) -> Option<u16> {
    match HostPort::parse(addr) {
        Ok(HostPort::Socket(socket)) if socket.is_ipv6() && error.is_no_listener() => {
            Some(socket.port())
        }
        _ => None,
    }
}

/// Describes an error, and names its address only if that is not the `dialled` one.
fn without_address(dialled: &Addr, error: &Error) -> String {
    match (error, transport_error(error)) {
        (Error::NoPeer { addr, reason }, _) if addr == dialled => reason.to_string(),
        (Error::Refused { addr, refusal }, _) if addr == dialled => {
            format!("it refuses this node: {refusal}")
        }
        (Error::Timeout { addr, after }, _) if addr == dialled => {
            format!("it did not answer within {after:?}")
        }
        (
            _,
            Some(
                TransportError::NoListener { addr, source }
                | TransportError::Unreachable { addr, source },
            ),
        ) if addr == dialled => {
            format!("no peer answers: {}", with_causes(source))
        }
        _ => with_causes(error),
    }
}

fn transport_error(error: &Error) -> Option<&TransportError> {
    match error {
        Error::Registry(RegistryError::Transport(error)) => Some(error),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::{io, time::Duration};

    use super::*;

    fn addr(port: u16) -> Addr {
        format!("tcp://a:{port}").parse().unwrap()
    }

    fn reason(error: impl Into<Error>) -> Reason {
        Reason::Join(JoinError::Endpoint(error.into()))
    }

    fn timeout(seconds: u64) -> Reason {
        reason(Error::Timeout { addr: addr(1), after: Duration::from_secs(seconds) })
    }

    fn no_peer(why: NoPeer) -> Reason {
        reason(Error::NoPeer { addr: addr(1), reason: why })
    }

    #[test]
    fn a_reason_does_not_repeat_the_address() {
        let refused = |addr| {
            reason(TransportError::Unreachable { addr, source: io::Error::other("refused") })
        };
        for (reason, expected) in [
            (refused(addr(1)), "no peer answers: refused"),
            (no_peer(NoPeer::OwnNode), "it is this very node"),
            (timeout(5), "it did not answer within 5s"),
            (refused(addr(12)), "no peer answers at tcp://a:12: refused"),
        ] {
            assert_eq!(reason.observed(&addr(1)), expected);
        }
    }

    #[test]
    fn reasons_that_differ_in_numbers_are_of_one_kind() {
        let kind = |reason: Reason| reason.kind(&addr(1));
        let unproven = |problem: &str| {
            reason(TransportError::Unproven { addr: addr(1), problem: problem.into() })
        };
        assert_eq!(kind(timeout(4)), kind(timeout(5)));
        assert_eq!(kind(unproven("expired 25 h ago")), kind(unproven("expired 26 h ago")));
        assert_ne!(kind(unproven("expired")), kind(unproven("unknown issuer")));
        assert_ne!(kind(no_peer(NoPeer::OtherCluster)), kind(no_peer(NoPeer::OtherNode)));
    }
}
