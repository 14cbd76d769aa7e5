//! What keeps a node from having its cluster, and how that is put for the operator.

use std::{fmt, time::Duration};

use rumormill_transport_api::NodeId;

use super::wait::REMEMBERED_WAIT;

/// What a node is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Dialling,
    MembersMissing,
    Newcomers,
    NoMember,
    NoNetwork,
    OwnWait(Duration),
    Remembered { members: usize },
    Silent(NodeId),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dialling => f.write_str("it is still dialling the addresses that it knows"),
            Self::MembersMissing => f.write_str("it is still fetching the list of members"),
            Self::Newcomers => {
                f.write_str("it has only met nodes that are looking for the cluster, too")
            }
            Self::NoMember => f.write_str("no member has answered at the addresses to join"),
            Self::NoNetwork => f.write_str(
                "its machine has no network yet, so a running cluster could not find it",
            ),
            Self::OwnWait(wait) => write!(
                f,
                "it has just started, and waits {wait:?} for a running cluster to find it"
            ),
            Self::Remembered { members } => write!(
                f,
                "it waits up to {REMEMBERED_WAIT:?} for the members that it remembers, and has not reached {members} of them; if they are gone for good, delete the file `members` in its state directory, and restart it"
            ),
            Self::Silent(node) => write!(f, "the member {node} does not reply"),
        }
    }
}
