//! Which clients are [trusted](crate::Access::Trusted).
//!
//! A conn that loses this trust is cut, which returns its unacked messages. So publishing reads only a flag.
//! The conn of a member that has merely failed keeps it: if that conn still works, the member is coming back.
//! So does a conn without subscriptions of a member that has left. Its node may only restart, and a cut would
//! lose what the client is publishing. Removing a member cuts all its conns.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use rumormill_transport_api::PeerIdentity;
use tokio::sync::watch;

use super::{
    conn::ClientConn,
    identity::{ClusterMembers, Identity, TrustedKeys},
    inner::BrokerInner,
    limit_log::Limit,
};

/// What speaks for a client, apart from its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It has an account, or a certificate of the listener's authority.
    Authenticated,
    Local,
    Remote,
}

/// Keeps the trust in one client current.
#[derive(Clone)]
pub(crate) struct Trust {
    inner: Arc<BrokerInner>,
    conn: Arc<ClientConn>,
    standing: Standing,
    keys: watch::Receiver<TrustedKeys>,
}

impl Trust {
    /// Gives a conn the identity that its handshake has proven.
    pub(crate) fn new(
        inner: &Arc<BrokerInner>,
        conn: &Arc<ClientConn>,
        mut proofs: Vec<PeerIdentity>,
        standing: Standing,
    ) -> Self {
        // The hub does not come this way, and no user or certificate may pass for it.
        let is_hub_name = |proof: &PeerIdentity| matches!(proof, PeerIdentity::Name(name) if name.eq_ignore_ascii_case(HUB_NAME));
        if proofs.iter().any(is_hub_name) {
            proofs.retain(|proof| !is_hub_name(proof));
            inner.limit_log.log(Limit::HubName, 0, || conn.label());
        }
        // The program that runs the broker needs no account of it.
        let own = inner.key.as_ref().map(|key| PeerIdentity::Node(key.node()));
        let is_own = own.is_some_and(|own| proofs.contains(&own));
        let standing = if is_own { Standing::Authenticated } else { standing };
        conn.set_identity(Identity { proofs: proofs.into(), is_trusted: false.into() });
        let mut trust = Self {
            inner: inner.clone(),
            conn: conn.clone(),
            standing,
            keys: inner.trusted.subscribe(),
        };
        let is_kept = trust.update();
        debug_assert!(is_kept, "a new conn has nothing to lose");
        trust
    }

    /// Returns when the conn has to be cut. Cancel-safe.
    pub(crate) async fn lost(&mut self) {
        while self.keys.changed().await.is_ok() && self.update() {}
    }

    /// Returns whether the client may be a member of which the host has not heard yet.
    pub(crate) fn may_join(&self) -> bool {
        let identity = self.conn.identity();
        let has_key = identity.proofs.iter().any(|it| matches!(it, PeerIdentity::Node(_)));
        has_key && !identity.is_trusted() && self.keys.borrow().members.is_some()
    }

    /// Returns whether the client is probably such a member, so that a refusal should not be final.
    pub(crate) fn is_expected(&self) -> bool {
        let is_expected = |members: &ClusterMembers| {
            members.is_joining || self.conn.identity().has_key_in(&members.failed)
        };
        self.may_join() && self.keys.borrow().members.as_ref().is_some_and(is_expected)
    }

    /// Waits until the client is trusted. Cancel-safe.
    pub(crate) async fn gained(&mut self) {
        while !self.conn.identity().is_trusted() {
            if self.keys.changed().await.is_err() || !self.update() {
                // The session has seen the same change, and cuts the conn.
                return std::future::pending().await;
            }
        }
    }

    /// Returns false if the conn has to be cut before it subscribes.
    pub(crate) fn may_subscribe(&mut self) -> bool {
        self.review(true)
    }

    /// Returns false if the conn has to be cut.
    fn update(&mut self) -> bool {
        self.review(self.conn.subscriptions() > 0)
    }

    fn review(&mut self, subscribes: bool) -> bool {
        let identity = self.conn.identity();
        let keys = self.keys.borrow_and_update();
        let is_member = |members: &ClusterMembers| {
            let stays = identity.has_key_in(&members.failed)
                || identity.has_key_in(&members.left) && !subscribes;
            identity.has_key_in(&members.live) || identity.is_trusted() && stays
        };
        let is_trusted = self.standing == Standing::Authenticated
            || self.standing == Standing::Local && keys.accounts.is_none()
            || keys.accounts.as_ref().is_some_and(|accounts| identity.has_key_in(accounts))
            || keys.members.as_ref().is_some_and(is_member);
        drop(keys);
        if is_trusted == identity.is_trusted() {
            return true;
        }
        tracing::debug!(conn = %self.conn.label(), is_trusted, "the trust in a client changes");
        // A subscription to a pattern has a copy of the identity, so the client has to make it again.
        let is_kept = (is_trusted || !self.is_needed()) && !self.conn.has_patterns();
        identity.is_trusted.store(is_trusted && is_kept, Relaxed);
        is_kept
    }

    /// Returns whether any topic depends on trust.
    fn is_needed(&self) -> bool {
        let config = self.inner.current_config();
        let mut topics = config.get().topics.values().chain(config.removed.values());
        topics.any(|topic| topic.publish.depends_on_trust() || topic.subscribe.depends_on_trust())
    }
}

/// The name by which access lists admit the hub of the uplink.
pub(crate) const HUB_NAME: &str = "uplink";
