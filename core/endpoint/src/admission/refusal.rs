//! The reasons for which nodes refuse each other.

use std::fmt;

use rumormill_identity::{ClockDifference, Timestamp};

use crate::admission::Denied;

/// Why a peer refuses this node, as the peer reports it. The peer may not be the node that it claims
/// to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// The reason.
    pub why: RefusalReason,
    /// The time of day at the peer, in seconds since 1970.
    pub unix_seconds: u64,
    /// The time of day at this node when it learned of the refusal.
    pub local_unix_seconds: u64,
}

/// Why a node refuses another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RefusalReason {
    /// The node has no post-quantum key exchange, which the other one requires.
    Classical,
    /// The node is not admitted.
    Denied(Denied),
    /// There is no room for another peer.
    NoRoom,
    /// The node is of another cluster.
    OtherCluster,
    /// The node lacks a feature that each version since 0.14 has.
    Outdated,
    /// Another process uses the key of the node that refuses.
    SameKey,
    /// The node has dialled itself.
    SameNode,
    /// The node cannot encrypt its frames, and the transport does not encrypt.
    Unencrypted,
    /// A reason that this version does not know.
    Unknown(u8),
}

impl Refusal {
    /// The clocks of the peer and of this node.
    pub fn clocks(&self) -> ClockDifference {
        ClockDifference {
            peer: Timestamp(self.unix_seconds),
            here: Timestamp(self.local_unix_seconds),
        }
    }
}

impl RefusalReason {
    /// Whether the reason depends on the time of day.
    #[must_use]
    pub fn is_date(self) -> bool {
        self == Self::Denied(Denied::Expired)
    }

    /// Returns the number that stands for the reason in a handshake message.
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Unknown(number) => number,
            known => REASONS.iter().find(|(_, why)| *why == known).map_or(0, |(number, _)| *number),
        }
    }

    pub(crate) fn of(number: u8) -> Self {
        let known = REASONS.iter().find(|(of, _)| *of == number);
        known.map_or(Self::Unknown(number), |(_, why)| *why)
    }

    /// What the operator of the refused node can do.
    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Classical => "remove its endpoint.signing",
            Self::Denied(Denied::Expired) => "have a new one issued",
            Self::Denied(Denied::Foreign | Denied::Malformed | Denied::NoTicket) => {
                "give it the cluster's secret, or a ticket of the cluster's issuer"
            }
            Self::Denied(Denied::NotListed) => "add its id to the list there",
            Self::Denied(Denied::Revoked) => "have a new one issued if it is to come back",
            Self::NoRoom => "raise max_peers there",
            Self::OtherCluster => "check the names of both clusters",
            Self::Outdated => "upgrade it to 0.14 first",
            Self::SameKey => "give each node a key of its own",
            Self::SameNode => "use the address of another node",
            Self::Unencrypted => "remove its endpoint.signing, or use tls or quic",
            Self::Unknown(_) => "see the log there",
        }
    }
}

/// The text continues a sentence about the refused node.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = self.why;
        let clocks = self.clocks();
        match why.is_date() {
            true if clocks.is_small() => write!(f, "{why}; {clocks}; {}", why.remedy()),
            true => write!(f, "{why}; {clocks}; set the clock that is wrong, or {}", why.remedy()),
            false => write!(f, "{why}; {}", why.remedy()),
        }
    }
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Classical => f.write_str(
                "it has no post-quantum key exchange, which endpoint.require_post_quantum demands",
            ),
            Self::Denied(why) => why.fmt(f),
            Self::NoRoom => f.write_str("there is no room for another peer"),
            Self::OtherCluster => f.write_str("it is of another cluster"),
            Self::Outdated => f.write_str("it runs rumormill 0.13 or older"),
            Self::SameKey => f.write_str("another process has its key"),
            Self::SameNode => f.write_str("it is this very node"),
            Self::Unencrypted => f.write_str("it does not encrypt its messages"),
            Self::Unknown(number) => write!(f, "reason {number}, which this version does not know"),
        }
    }
}

/// The reasons with their numbers, which never change.
const REASONS: [(u8, RefusalReason); 13] = [
    (1, RefusalReason::Denied(Denied::Expired)),
    (2, RefusalReason::Denied(Denied::Foreign)),
    (3, RefusalReason::Denied(Denied::Malformed)),
    (4, RefusalReason::Denied(Denied::NotListed)),
    (5, RefusalReason::Denied(Denied::NoTicket)),
    (6, RefusalReason::Denied(Denied::Revoked)),
    (7, RefusalReason::OtherCluster),
    (8, RefusalReason::NoRoom),
    (9, RefusalReason::SameNode),
    (10, RefusalReason::SameKey),
    (11, RefusalReason::Unencrypted),
    (12, RefusalReason::Outdated),
    (13, RefusalReason::Classical),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(why: RefusalReason, unix_seconds: u64) -> String {
        Refusal { why, unix_seconds, local_unix_seconds: 1_000_000 }.to_string()
    }

    #[test]
    fn each_reason_has_a_number_and_unknown_ones_are_kept() {
        for number in 0..=u8::MAX {
            assert_eq!(RefusalReason::of(number).number(), number);
        }
        assert_eq!(RefusalReason::of(99), RefusalReason::Unknown(99));
    }

    #[test]
    fn a_refusal_for_a_date_names_both_clocks() {
        let expired = RefusalReason::Denied(Denied::Expired);
        assert_eq!(
            refusal(expired, 1_000_000 + 25 * 3600),
            "its ticket has expired; the peer's clock is 25 h ahead of this machine's \
             (1970-01-13T14:46:40Z there, 1970-01-12T13:46:40Z here); set the clock that is wrong, \
             or have a new one issued"
        );
        assert_eq!(
            refusal(expired, 1_000_001),
            "its ticket has expired; the peer's clock agrees with this machine's \
             (1970-01-12T13:46:40Z); have a new one issued"
        );
        let unlisted = refusal(RefusalReason::Denied(Denied::NotListed), 0);
        assert_eq!(unlisted, "it is not on the list of nodes; add its id to the list there");
    }
}
