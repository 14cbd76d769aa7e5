//! Applies what a membership protocol reports about peers, and dials those that may be back.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout};

use crate::{
    conn::in_use::InUse,
    endpoint::{PeerInfo, internals::EndpointInternals},
    error::RequestError,
    handshake::goal::Goal,
    link::Scope,
    peer::{Membership, Peer, Presence, conns::ConnRole, dialer::DialReason},
    restraint::Restraint,
    shared::inner::EndpointInner,
};

/// For gossip and clients.
impl EndpointInternals<'_> {
    /// Whether the addresses of a peer were set or dialled, and it was not removed since.
    pub fn has_addrs(&self, node: NodeId) -> bool {
        self.inner.peer(node).is_some_and(|peer| !peer.is_inbound_only())
    }

    /// Returns the peers that have no address, one that does not lead to them, or a relayed conn, ordered
    /// by id. Among many peers this costs far less than the status of each.
    pub fn troubled_peers(&self) -> Vec<PeerInfo> {
        let mut peers = self.inner.peers();
        let now = Instant::now();
        peers.retain(|peer| {
            peer.with_conns(|conns| conns.links().any(|link| link.scope() == Scope::Relayed))
                || peer.with_routes(|routes| {
                    !routes.may_all_work()
                        || routes.any(|health| health.lasting_fault(now).is_some())
                })
        });
        peers.iter().map(|peer| PeerInfo::of(peer)).collect()
    }

    /// Reports that a peer is a member of the cluster, with the session and the ticket of its latest
    /// record. Gossip calls this. Does nothing if the peer is not known.
    ///
    /// - A new ticket replaces that of the last handshake.
    /// - Requests end if the member has failed, has restarted, or has left and closed its conns.
    /// - A member that has failed or left is removed when the table of peers needs room.
    pub fn set_member(&self, node: NodeId, presence: Presence, session: u64, ticket: Bytes) {
        let Some(peer) = self.inner.peer(node) else { return };
        let before =
            peer.set_membership(Membership { presence, since: Instant::now(), session, ticket });
        let is_changed = before.as_ref().is_none_or(|before| before.presence != presence);
        if is_changed && presence == Presence::Live && before.is_some() {
            // Otherwise every node would dial every member of a healed partition, only to find that it can.
            peer.with_routes(|routes| routes.forget_problems());
        }
        let has_restarted = before.is_some_and(|before| before.session != session);
        let has_other_session = |peer: &Peer| peer.live_session().is_some_and(|it| it != session);
        let needs_handshake = has_restarted && has_other_session(&peer);
        if has_restarted && presence == Presence::Live {
            // Datagrams have no close. A message that went to the ended session would be lost, and a request
            // would fail as if it had run.
            for old in self.inner.peers_of(node).iter().filter(|it| has_other_session(it)) {
                tracing::debug!(id = ?old.id, "a member has restarted, so its conns are closed");
                old.retire_conns();
            }
        }
        match presence {
            Presence::Live if needs_handshake => {
                self.inner.shared.dials.request_dial(&peer, ConnRole::Bulk, DialReason::Doubt);
            }
            _ if peer.requests.is_empty() => (),
            Presence::Failed if is_changed => peer.requests.end_all(RequestError::PeerFailed),
            Presence::Left if is_changed => {
                self.inner.tasks.spawn(end_requests_after_leave(self.inner.clone(), peer));
            }
            // A record may be late. A handshake shows which session runs now.
            Presence::Live if has_restarted && peer.live_session() != Some(session) => {
                self.inner.shared.dials.request_dial(&peer, ConnRole::Bulk, DialReason::Doubt);
            }
            Presence::Live | Presence::Failed | Presence::Left => (),
        }
    }

    /// Sets whether a member is suspected or gone. Only a few such members are dialled at a time, unless
    /// requests or bulk messages wait for them.
    pub fn set_in_doubt(&self, node: NodeId, is_in_doubt: bool) {
        let Some(peer) = self.inner.peer(node) else { return };
        let has_returned = peer.is_in_doubt() && !is_in_doubt;
        peer.set_in_doubt(is_in_doubt);
        // After a failed dial, only the other kind of transport is retried, and its handshake has backed off by now.
        // Messages would wait seconds for that.
        if has_returned && !peer.is_connected() {
            tracing::debug!(%node, "a member is alive again, so all its routes may be dialled");
            peer.with_conns(|conns| conns.clear_substituted());
            peer.with_routes(|routes| routes.reset_backoff());
            self.inner.shared.dials.dial_for_all(&peer);
        }
    }

    /// Sets whether this node is short of processor time.
    pub fn set_starved(&self, is_starved: bool) {
        if self.inner.shared.is_starved.swap(is_starved, Relaxed) != is_starved {
            tracing::info!(is_starved, "late timers have changed the timeouts of connections");
        }
    }

    /// Returns the rules that follow from [`set_starved`](Self::set_starved).
    pub fn restraint(&self) -> Restraint {
        self.inner.shared.restraint()
    }

    /// Returns the session and the ticket that [`set_member`](Self::set_member) has reported last.
    pub fn member_session(&self, node: NodeId) -> Option<(u64, Bytes)> {
        self.inner.peer(node)?.session_in_record()
    }

    /// Whether a request to a peer waits for its reply, or a stream to it is open.
    pub fn awaits_reply(&self, node: NodeId) -> bool {
        self.inner.peer(node).is_some_and(|peer| !peer.requests.is_empty())
    }

    /// Dials a known peer at all its addresses, whatever their back-off, unless it is connected. Returns
    /// whether it is connected now. An address at which another cluster has answered is left out for some
    /// minutes.
    ///
    /// Use it for a peer that is probably gone: unlike a message, a dial that fails is not counted as
    /// [dropped](crate::Dropped).
    ///
    /// # Cancel safety
    /// Dropping the future ends the dial.
    pub async fn dial_peer(&self, node: NodeId) -> bool {
        self.search_boxed(node).await
    }

    fn search_boxed(&self, node: NodeId) -> BoxFuture<'_, bool> {
        Box::pin(self.search(node))
    }

    async fn search(&self, node: NodeId) -> bool {
        let Some(peer) = self.inner.peer(node) else { return false };
        self.reset_backoff(node);
        self.inner.search(&peer).await
    }
}

impl EndpointInner {
    /// Dials a peer at all its addresses, unless it is connected. Returns whether it is connected now.
    ///
    /// This is no job of the dialer. Its caller has a back-off of its own, needs the result, and ends the dial by
    /// dropping it. And it must not queue behind the dials of other members that are gone.
    pub(super) async fn search(self: &Arc<Self>, peer: &Arc<Peer>) -> bool {
        for role in [ConnRole::UrgentStream, ConnRole::Packets] {
            if peer.is_connected() || self.tasks.is_closed() {
                break;
            }
            let addrs =
                peer.with_routes(|routes| routes.to_search(role.delivery(), Instant::now()));
            let dialling = pin!(self.dial_fastest(&addrs, peer, role, Goal::AnyRoute));
            if let Some((established, addr)) = self.tasks.in_runtime(dialling).await {
                let inner = self.clone();
                let (notice, in_use) = InUse::new();
                let spawned = self.tasks.try_spawn(async move {
                    tokio::select! {
                        biased;
                        () = inner.run_dialled(established, addr, role) => (),
                        never = notice => match never {},
                    }
                });
                in_use.wait().await;
                return spawned.is_ok();
            }
        }
        peer.is_connected()
    }
}

/// Ends the requests to a member that has left, once it cannot reply: it does so until it closes
/// its conns. Datagrams have no close, so a silence counts as one.
pub(crate) async fn end_requests_after_leave(endpoint: Arc<EndpointInner>, peer: Arc<Peer>) {
    let left = Instant::now();
    while !peer.requests.is_empty() && peer.has_left() {
        let heard = peer.reply_conns().iter().map(|link| link.health().0.max(left)).max();
        if heard.is_none_or(|heard| endpoint.config.timeouts.read <= heard.elapsed()) {
            return peer.requests.end_all(RequestError::PeerLeft);
        }
        if timeout(LEAVE_CHECK_INTERVAL, endpoint.tasks.closed()).await.is_ok() {
            return;
        }
    }
}

/// How often the conns of a member that has left are checked, while requests wait for it.
const LEAVE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
