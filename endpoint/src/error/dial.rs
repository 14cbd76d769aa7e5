//! Why a dial has failed, as the endpoint's own code sees it.

use std::time::Duration;

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError, with_causes};

use crate::{
    admission::{Denied, refusal::RefusalReason},
    error::{Error, NoPeer},
};

/// Why a dial has failed. It becomes an [`Error`], which has only a text for a [`NoPeer`], when it is returned
/// to the program.
#[derive(Debug)]
pub(crate) enum DialError {
    NoPeer { addr: Addr, reason: NoPeer },
    Other(Error),
}

impl DialError {
    pub(crate) fn is(&self, expected: NoPeer) -> bool {
        matches!(self, Self::NoPeer { reason, .. } if *reason == expected)
    }

    pub(crate) fn of_transport(&self) -> Option<&TransportError> {
        match self {
            Self::Other(Error::Registry(RegistryError::Transport(error))) => Some(error),
            _ => None,
        }
    }

    pub(crate) fn is_no_listener(&self) -> bool {
        self.is(NoPeer::NoListener)
            || self.of_transport().is_some_and(TransportError::is_no_listener)
    }

    /// Whether the node at the address has another key than the expected one.
    pub(crate) fn is_other_node(&self) -> bool {
        self.is(NoPeer::OtherNode)
            || matches!(self.of_transport(), Some(TransportError::Unproven { .. }))
    }

    /// Whether the node at the address does not know the issuer of this node's ticket.
    pub(crate) fn is_other_issuer(&self) -> bool {
        let foreign = RefusalReason::Denied(Denied::Foreign);
        matches!(self, Self::Other(Error::Refused { refusal, .. }) if refusal.why == foreign)
    }

    /// Whether the same dial may succeed a moment later.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Other(Error::Busy { .. } | Error::Timeout { .. }) => true,
            Self::Other(Error::Registry(error)) => error.is_retryable(),
            // Over datagrams, a closed port shows only in the handshake.
            _ => self.is(NoPeer::NoListener),
        }
    }
}

impl From<Error> for DialError {
    fn from(error: Error) -> Self {
        debug_assert!(!matches!(error, Error::NoPeer { .. }), "the reason was lost: {error}");
        Self::Other(error)
    }
}

impl From<TransportError> for DialError {
    fn from(error: TransportError) -> Self {
        Self::Other(error.into())
    }
}

impl From<DialError> for Error {
    fn from(error: DialError) -> Self {
        match error {
            DialError::NoPeer { addr, reason } => Self::NoPeer { addr, problem: reason.text() },
            DialError::Other(error) => error,
        }
    }
}

/// Returns the reason why a dial has failed, without the address.
pub(crate) fn dial_problem(error: &DialError) -> Box<str> {
    let error = match error {
        DialError::NoPeer { reason, .. } => return reason.text().into(),
        DialError::Other(error) => error,
    };
    match error {
        Error::Denied { why, .. } => problem(&format!("this node does not admit it: {why}")),
        Error::Registry(RegistryError::Transport(TransportError::Unreachable {
            source, ..
        })) => problem(&with_causes(source)),
        Error::Timeout { after, .. } => {
            format!("no answer within {:?}", Duration::from_millis(after.as_millis() as u64)).into()
        }
        _ => problem(&with_causes(error)),
    }
}

/// Returns a text that may have come from a peer in part, shortened and escaped.
pub(crate) fn problem(text: &str) -> Box<str> {
    let mut shown = String::new();
    for character in text.chars().take(MAX_PROBLEM_CHARS) {
        match character {
            '\'' | '"' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    if text.chars().nth(MAX_PROBLEM_CHARS).is_some() {
        shown.push('…');
    }
    shown.into()
}

/// The maximum length of a reason.
const MAX_PROBLEM_CHARS: usize = 240;
