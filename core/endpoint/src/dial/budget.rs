//! Limits the dials of members that have probably failed.
//!
//! One unacked probe leads to about a dozen dials: of each route, for each role, and again. When a zone is lost,
//! that happens for all its members on every node. So these dials take turns, unless a program waits for them.

use tokio::{
    sync::SemaphorePermit,
    time::{Instant, error::Elapsed, timeout_at},
};

use crate::{
    peer::{Peer, conns::ConnRole},
    shared::inner::EndpointInner,
};

impl EndpointInner {
    /// Waits for a turn to dial while the peer is in doubt. Returns `None` if it needs none, or none any more.
    pub(super) async fn take_turn(
        &self,
        peer: &Peer,
        role: ConnRole,
        until: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, Elapsed> {
        let exempted = async {
            // A change between the check and the wait is not missed.
            let mut changed = peer.changed();
            while peer.is_in_doubt() && !peer.has_bulk_work() && !peer.is_dial_cancelled(role) {
                changed.await;
                changed = peer.changed();
            }
        };
        let turn = tokio::select! {
            biased;
            () = exempted => return Ok(None),
            turn = timeout_at(until, self.doubtful_dials.acquire()) => turn,
        };
        // A call may have come meanwhile, and must not fail without a dial.
        if turn.is_err() && peer.has_bulk_work() {
            return Ok(None);
        }
        turn.map(Result::ok).inspect_err(|_| {
            tracing::debug!(?role, "a member in doubt is not dialled, since others are");
        })
    }
}
