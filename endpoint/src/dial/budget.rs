//! Limits the dials of members that have probably failed.
//!
//! One unacked probe leads to about a dozen dials: of each route, for each role, and again. When a zone is lost,
//! that happens for all its members on every node. So these dials take turns, unless a program waits for them.

use std::sync::Arc;

use rumormill_transport_api::Addr;
use tokio::time::{Instant, timeout_at};

use crate::{
    handshake::{Established, goal::Goal},
    peer::{Peer, conns::ConnRole},
    shared::inner::EndpointInner,
};

impl EndpointInner {
    /// Like [`dial_fastest`](Self::dial_fastest), but waits for a turn while the peer is in doubt.
    pub(super) async fn dial_in_turn(
        &self,
        addrs: &[Addr],
        peer: &Arc<Peer>,
        role: ConnRole,
        goal: Goal<'_>,
    ) -> Option<(Established, Addr)> {
        let mut _turn = None;
        let is_exempt = || !peer.is_in_doubt() || peer.has_bulk_work();
        if !is_exempt() && !addrs.is_empty() {
            let deadline =
                goal.deadline().unwrap_or_else(|| Instant::now() + self.config.timeouts.dial);
            let exempted = async {
                // A change between the check and the wait is not missed.
                let mut changed = peer.changed();
                while !is_exempt() && !peer.is_dial_cancelled(role) {
                    changed.await;
                    changed = peer.changed();
                }
            };
            tokio::select! {
                biased;
                () = exempted => (),
                turn = timeout_at(deadline, self.doubtful_dials.acquire()) => {
                    // A call may have come meanwhile, and must not fail without a dial.
                    if turn.is_err() && !peer.has_bulk_work() {
                        tracing::debug!(?role, "a member in doubt is not dialled, since others are");
                        return None;
                    }
                    _turn = turn.ok();
                }
            }
        }
        self.dial_fastest(addrs, peer, role, goal).await
    }
}
