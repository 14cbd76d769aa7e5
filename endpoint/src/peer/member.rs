//! What a membership protocol knows of a peer. It owns these facts, and the endpoint has a copy.

use bytes::Bytes;
use tokio::time::Instant;

use super::Peer;

/// Whether a member takes part in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Presence {
    /// It is alive, or only suspected.
    Live,
    /// It is gone without having left.
    Failed,
    /// It has left.
    Left,
}

/// The last report about a peer that is a member.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) presence: Presence,
    /// Since when it has that presence.
    pub(crate) since: Instant,
    /// The session in its record.
    pub(crate) session: u64,
    /// The ticket in its record.
    pub(crate) ticket: Bytes,
}

impl Membership {
    /// Returns since when the member has failed or left; `None` if it is live.
    pub(crate) fn gone_since(&self) -> Option<Instant> {
        (self.presence != Presence::Live).then_some(self.since)
    }
}

impl Peer {
    pub(crate) fn ticket_in_record(&self) -> Option<Bytes> {
        self.lock().membership.as_ref().map(|membership| membership.ticket.clone())
    }
}
