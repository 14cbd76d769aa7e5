//! What a node knows of being excluded from its cluster. The layer that keeps it admitted finds that out.

use std::mem::replace;

use tokio::sync::watch;

use crate::driver::internals::GossipInternals;

/// Why the cluster does not admit a node that keeps running. Such a node owns no keys, and refuses messages and
/// changes for the members, until it is admitted again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Exclusion {
    /// It reaches no member, and most of them refuse it.
    #[error("the members refuse this node; check its secret or ticket, and their list of nodes")]
    Refused,
    /// Members report that its ticket was revoked, as a removal does.
    #[error(
        "this node was removed from the cluster; stop it, or give it a new invitation or ticket"
    )]
    Removed,
    /// Its ticket has expired, and it reaches no member.
    #[error("the ticket of this node has expired; give it a new invitation or ticket")]
    TicketExpired,
    /// It has the revocation of its own ticket.
    #[error("the ticket of this node was revoked; stop it, or give it a new invitation or ticket")]
    TicketRevoked,
}

rumormill_primitives::readable_debug!(Exclusion);

impl GossipInternals<'_> {
    /// Why the cluster does not admit this node, if that is known.
    pub fn exclusion(&self) -> Option<Exclusion> {
        *self.exclusion.borrow()
    }

    /// Returns a receiver of the [exclusion](Self::exclusion).
    pub fn watch_exclusion(&self) -> watch::Receiver<Option<Exclusion>> {
        self.exclusion.subscribe()
    }

    /// Sets or ends the exclusion. Membership goes on, so that the node notices when it is admitted again.
    pub fn set_exclusion(&self, exclusion: Option<Exclusion>) {
        self.topics.queue.set_exclusion(exclusion);
        self.exclusion.send_if_modified(|known| replace(known, exclusion) != exclusion);
    }
}
