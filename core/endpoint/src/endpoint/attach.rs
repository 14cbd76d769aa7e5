//! Conns that another member relays. The endpoint runs them like its own.

use std::sync::Arc;

use rumormill_pool::internal::{LimitReached, saturating_add};
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{Addr, AnyConn, NodeId};
use tokio::time::Instant;

use crate::{
    conn::run_connection,
    endpoint::internals::EndpointInternals,
    error::Error,
    features::Features,
    frame::Lane,
    handshake::{self, Established, conn::HandshakeConn},
    link::Scope,
    peer::conns::ConnRole,
    shared::inner::EndpointInner,
};

/// For the relays of gossip.
impl EndpointInternals<'_> {
    /// Whether this endpoint uses conns that another member relays. A relay can read frames that are
    /// only signed, so a [confidential](crate::Config::confidential) endpoint that signs all frames
    /// does not.
    pub fn uses_relays(&self) -> bool {
        !self.inner.config.confidential || self.inner.has_session_keys()
    }

    /// Whether this endpoint takes conns from `relay`. A relayed peer shows no certificate, so an endpoint that
    /// requires one relies on the relay to have required it.
    pub fn accepts_relay(&self, relay: NodeId) -> bool {
        !self.inner.config.require_mutual_tls
            || self
                .peer_features(relay)
                .is_some_and(|it| it.contains(Features::REQUIRES_MUTUAL_TLS))
    }

    /// Authenticates `node` over a conn that another member relays, and keeps the conn for its
    /// messages. Any other conn to the node is preferred.
    ///
    /// # Errors
    /// [`Error::Confidential`], [`Error::NoPeer`], [`Error::Denied`], [`Error::Timeout`],
    /// [`Error::Busy`], [`Error::TooManyPeers`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn.
    pub async fn connect_relayed(&self, conn: AnyConn, node: NodeId) -> Result<(), Error> {
        self.initiate_relayed_boxed(conn, node).await
    }

    fn initiate_relayed_boxed(
        &self,
        conn: AnyConn,
        node: NodeId,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.initiate_relayed(conn, node))
    }

    async fn initiate_relayed(&self, conn: AnyConn, node: NodeId) -> Result<(), Error> {
        let inner = &self.inner;
        let addr = conn.info.remote.clone();
        if !self.uses_relays() {
            return Err(Error::Confidential { addr });
        }
        let peer = inner.peer_or_new(node, Vec::new)?;
        let deadline = saturating_add(Instant::now(), inner.config.timeouts.dial);
        let busy = |LimitReached { limit }| Error::Busy { limit };
        let permit = inner.conn_limiter.acquire(deadline).await.map_err(busy)?;
        let lane = Lane::Urgent;
        let established = handshake::initiate(
            HandshakeConn::new(inner, conn),
            permit,
            &addr,
            Some(&peer),
            lane,
            deadline,
        )
        .await?;
        inner.counters.links.dialled.add(1);
        let cloned = inner.clone();
        inner.tasks.spawn(async move { run_relayed(&cloned, Some(addr), lane, established).await });
        Ok(())
    }

    /// Accepts a peer over a conn that another member relays. Does nothing if this endpoint does
    /// not [use relays](Self::uses_relays).
    pub fn accept_relayed(&self, conn: AnyConn) {
        if !self.uses_relays() {
            return;
        }
        let inner = self.inner.clone();
        inner.counters.links.accepted.add(1);
        self.inner.tasks.spawn(async move {
            if let Some((lane, established)) = handshake::respond(&inner, conn).await {
                run_relayed(&inner, None, lane, established).await;
            }
        });
    }
}

async fn run_relayed(
    inner: &Arc<EndpointInner>,
    route: Option<Addr>,
    lane: Lane,
    established: Established,
) {
    let link = established.link_in(route, Scope::Relayed);
    // Messages of all kinds have waited for this conn, not for a better one.
    established.peer.with_conns(|conns| {
        ConnRole::ALL.iter().for_each(|role| conns.set_substituted(*role));
    });
    run_connection(inner, &link, lane, established).await;
}
