//! The reasons for the gaps of topics, as the log and the metrics have them.

use std::fmt;

/// Why subscribers get a gap. A [`GapCause`](crate::GapCause) says only what that means for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GapReason {
    ClockSetBack,
    EpochMoved,
    LateJoin,
    LateStart,
    OriginEnded,
    OriginSilent,
    OriginUnknown,
    Overflow,
    Slow,
    UnconfirmedJoin,
    Undecodable,
    Unrepaired,
}

impl GapReason {
    /// All reasons, in the order of their numbers.
    pub(crate) const ALL: [Self; 12] = [
        Self::ClockSetBack,
        Self::EpochMoved,
        Self::LateJoin,
        Self::LateStart,
        Self::OriginEnded,
        Self::OriginSilent,
        Self::OriginUnknown,
        Self::Overflow,
        Self::Slow,
        Self::UnconfirmedJoin,
        Self::Undecodable,
        Self::Unrepaired,
    ];

    /// The value of the label `reason`, and of that field of the log.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::ClockSetBack => "clock_set_back",
            Self::EpochMoved => "epoch_moved",
            Self::LateJoin => "late_join",
            Self::LateStart => "late_start",
            Self::OriginEnded => "origin_ended",
            Self::OriginSilent => "origin_silent",
            Self::OriginUnknown => "origin_unknown",
            Self::Overflow => "overflow",
            Self::Slow => "slow",
            Self::UnconfirmedJoin => "unconfirmed_join",
            Self::Undecodable => "undecodable",
            Self::Unrepaired => "unrepaired",
        }
    }
}

impl fmt::Display for GapReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ClockSetBack => "the origin has restarted with a clock that was set back",
            Self::EpochMoved => {
                "the origin published while members still had the record of its former start"
            }
            Self::LateJoin => "this node was ready before it joined members that had published",
            Self::LateStart => "a former start of the origin became known after a later one",
            Self::OriginEnded => "the origin has ended without announcing its last message",
            Self::OriginSilent => "the origin has failed or was removed; a node with its name and a new key is another origin",
            Self::OriginUnknown => "an origin has come and gone while this node was cut off",
            Self::Overflow => {
                "too much waited behind missing messages; the limit follows gossip.rumors.kept_bytes"
            }
            Self::Slow => "a subscriber does not take its messages in time",
            Self::UnconfirmedJoin => {
                "when this node joined, no member confirmed how far the origin had come"
            }
            Self::Undecodable => "a message is not of its subscriber's type",
            Self::Unrepaired => "messages are missing, and no member has sent them in time",
        })
    }
}
