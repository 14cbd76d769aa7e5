//! The counters of the state of a cluster.

/// What a node holds of the state of members, and what it has refused or dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The bytes of all states that the node holds.
    pub bytes: usize,
    /// Live members whose state the node does not hold, because all states together would exceed 64 MiB.
    pub skipped: usize,
    /// Versions of its own state that the node has signed.
    pub signed: u64,
    /// Versions of other members that it has accepted.
    pub accepted: u64,
    /// Versions with a wrong signature, or with contents that their member has not signed.
    pub forged: u64,
    /// Messages that could not be decoded.
    pub malformed: u64,
    /// Pushed versions that were dropped because their member signs too many. Repair brings the latest.
    pub over_quota: u64,
    /// Messages and versions of unknown members that found no room. Repair brings them later.
    pub overflowed: u64,
}
