//! Counters of what a member has relayed for others.

/// What this member has relayed for others since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RelayCounters {
    /// Conns that are relayed now.
    pub active: u64,
    /// Conns that were relayed, the active ones included.
    pub conns: u64,
    /// Bytes that were passed on, those that were sent again included.
    pub bytes: u64,
    /// Messages that were dropped: a limit was reached, they were malformed or relayed before, or
    /// their conn had ended.
    pub dropped: u64,
    /// Conns that this member has refused to relay.
    pub refused: u64,
}
