//! Decides which peers are admitted: at their handshakes, and again when rules or time change.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until};

use crate::{
    admission::{Admission, Denied, Ticket},
    endpoint::{Endpoint, clock::saturating_add, inner::EndpointInner},
    peer::Peer,
};

/// Identifies the admission rules that are in force. It changes whenever they are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RulesVersion(u64);

impl Endpoint {
    /// Like [`admits`](Self::admits), for a ticket whose signature was verified before. It checks what
    /// changes: the issuers, the revocations and the date.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn still_admits(&self, node: NodeId, ticket: &[u8]) -> Result<(), Denied> {
        let admission = self.inner.admission.read().clone();
        match admission {
            Admission::Tickets(it) => it.still_admits(node, ticket, self.clock().unix_seconds()),
            Admission::Open | Admission::Nodes(_) => self.admits(node, ticket).map(drop),
        }
    }

    /// Returns the newest known ticket of a peer, from a handshake or from its record.
    pub fn peer_ticket(&self, node: NodeId) -> Option<Bytes> {
        let peer = self.inner.peer(node)?;
        peer.ticket().or_else(|| peer.ticket_in_record())
    }
}

impl EndpointInner {
    /// Checks whether a node may be a member, and returns when its ticket expires.
    pub(crate) fn admit(&self, node: NodeId, ticket: &[u8]) -> Result<Option<Instant>, Denied> {
        let ticket = self.check_peer(node, ticket)?;
        let now = self.config.clock.unix_seconds();
        let remaining = ticket.map(|ticket| ticket.not_after.saturating_sub(now).saturating_add(1));
        Ok(remaining
            .map(|remaining| saturating_add(Instant::now(), Duration::from_secs(remaining))))
    }

    /// Checks whether a node may be a member now, and returns the contents of its ticket.
    pub(crate) fn check_ticket(
        &self,
        node: NodeId,
        ticket: &[u8],
    ) -> Result<Option<Ticket>, Denied> {
        let admission = self.admission.read().clone();
        admission.admit(&self.cluster, node, ticket, self.config.clock.unix_seconds())
    }

    pub(crate) fn rules_version(&self) -> RulesVersion {
        RulesVersion(self.rules_version.load(SeqCst))
    }

    /// Replaces the admission rules. Removes the peers that are not admitted any more, and returns their
    /// ids.
    pub(crate) fn set_admission(&self, admission: Admission) -> Vec<NodeId> {
        *self.admission.write() = admission;
        self.rules_version.fetch_add(1, SeqCst);
        self.remove_denied(self.peers())
    }

    /// Removes those of `peers` that are not admitted now, and returns their ids.
    pub(super) fn remove_denied(&self, mut peers: Vec<Arc<Peer>>) -> Vec<NodeId> {
        peers.retain(|peer| peer.ticket().is_some_and(|it| self.admit(peer.node, &it).is_err()));
        peers.iter().map(|peer| peer.node).filter(|node| self.remove_peer(*node)).collect()
    }

    /// Waits until the peer of a conn is not admitted any more because of the time, or because the
    /// rules have changed since the version that its handshake has checked. Later changes of the rules
    /// abort the conn. `expires` is when the ticket of that handshake does; the peer may have a newer
    /// one by then.
    pub(crate) async fn admission_ended(
        &self,
        peer: &Peer,
        checked: RulesVersion,
        expires: Option<Instant>,
    ) {
        let admit = || self.admit(peer.node, &peer.ticket()?).ok();
        let mut admitted = if checked == self.rules_version() { Some(expires) } else { admit() };
        while let Some(expires) = admitted {
            match expires {
                Some(expires) => sleep_until(expires).await,
                None => std::future::pending().await,
            }
            admitted = admit();
        }
        tracing::debug!("the peer is not admitted any more");
    }
}
