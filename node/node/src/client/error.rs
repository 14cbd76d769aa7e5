//! Why a client follows no member.

use std::fmt::Display;

use rumormill_endpoint::{Error as EndpointError, NoPeer, RefusalReason};
use rumormill_transport_api::Addr;

use crate::join::dial_reason;

/// Why a [`Client`](super::Client) follows no member. `attempts` has the first addresses or members that were
/// tried, each with what went wrong.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
    /// The builder names no member.
    #[error("a client needs the address of a member; call join or discover")]
    NoAddress,
    /// A member does not admit the client, or the client does not admit that member.
    #[error(
        "the client is not admitted; it needs the cluster's name, and a secret or ticket as a member \
         does: {attempts}"
    )]
    #[non_exhaustive]
    Refused {
        /// What was tried.
        attempts: Box<str>,
    },
    /// A live member has the key of the client. Members refuse it, and it is closed if their list shows that
    /// member, since the two would displace each other.
    #[error("a live member has the key of this client; give the client a key of its own")]
    SameKey,
    /// No member has sent its list.
    #[error("the client reaches no member: {attempts}")]
    #[non_exhaustive]
    Unreachable {
        /// What was tried.
        attempts: Box<str>,
    },
    /// The members that have replied serve no clients, since they are no `Node`.
    #[error("the client needs the address of a member that serves clients: {attempts}")]
    #[non_exhaustive]
    Unsupported {
        /// What was tried.
        attempts: Box<str>,
    },
}

rumormill_primitives::readable_debug!(FollowError);

/// Why one attempt to follow a member has failed.
#[derive(Debug)]
pub(super) struct Failure {
    cause: Cause,
    text: String,
}

/// The kind of a [`Failure`]. Of several, the first decides the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    SameKey,
    Refused,
    Unsupported,
    Unreachable,
}

impl Failure {
    pub(super) fn new(cause: Cause, target: impl Display, why: impl Display) -> Self {
        Self { cause, text: format!("{target}: {why}") }
    }

    pub(super) fn of_dial(addr: &Addr, error: &EndpointError) -> Self {
        let cause = match error {
            _ if error.is(NoPeer::SameKey) => Cause::SameKey,
            _ if error.is(NoPeer::OtherCluster) => Cause::Refused,
            EndpointError::Refused { refusal, .. } if refusal.why != RefusalReason::NoRoom => {
                Cause::Refused
            }
            EndpointError::Denied { .. } => Cause::Refused,
            _ => Cause::Unreachable,
        };
        Self { cause, text: dial_reason(addr, error) }
    }
}

impl FollowError {
    /// Sums up a round in which all attempts have failed.
    pub(super) fn of_round(mut failures: Vec<Failure>) -> Self {
        failures.sort_by_key(|failure| failure.cause);
        let texts: Vec<_> = failures.iter().take(MAX_NAMED).map(|it| it.text.as_str()).collect();
        let attempts = texts.join("; ").into();
        match failures.first().map(|failure| failure.cause) {
            Some(Cause::SameKey) => Self::SameKey,
            Some(Cause::Refused) => Self::Refused { attempts },
            Some(Cause::Unsupported) => Self::Unsupported { attempts },
            Some(Cause::Unreachable) => Self::Unreachable { attempts },
            None => Self::NoAddress,
        }
    }
}

/// The attempts that an error names.
const MAX_NAMED: usize = 4;
