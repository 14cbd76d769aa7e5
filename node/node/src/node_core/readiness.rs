//! The reasons for which a node is not ready.

use std::fmt;

/// Why a node is not ready: see [`Operator::why_not_ready`](super::Operator::why_not_ready).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NotReady {
    /// It has found out that it half works.
    Degraded,
    /// Its program has set the readiness `Degraded`.
    DegradedByProgram,
    /// Its program or an operator has made it drain.
    Draining,
    /// It is still looking for its cluster: it has reached no member, or only nodes that are looking, too. A first node
    /// is in this state for 4 s, since a running cluster may find it.
    Joining,
    /// It leaves or has left, or another process has its key.
    Leaving,
    /// The cluster does not admit it, or no longer: it has another secret, ticket or cluster name. It goes on trying.
    /// [`Operator::join_attempts`](super::Operator::join_attempts) has the details.
    Refused,
    /// An operator has removed it from the cluster.
    Removed,
    /// Its program has not made it ready yet.
    Starting,
    /// Its own ticket does not admit it.
    TicketInvalid,
    /// Its service reports its health through the admin API, and no report says that it is healthy now.
    Unhealthy,
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Degraded => {
                "it is degraded: it loses most of its traffic, or stalls again and again"
            }
            Self::DegradedByProgram => "its program has set its readiness to degraded",
            Self::Draining => "it is draining",
            Self::Joining => "it has not joined yet",
            Self::Leaving => "it leaves or has left",
            Self::Refused => {
                "the cluster refuses it; check its secret or ticket, and the cluster's name"
            }
            Self::Removed => "it was removed from the cluster",
            Self::Starting => "it is starting",
            Self::TicketInvalid => "its ticket has expired, was revoked, or is of another issuer",
            Self::Unhealthy => "its service is unhealthy, or has not reported its health in time",
        })
    }
}
