//! Decides which peers are admitted: at their handshakes, and again when rules or time change.
//!
//! Some peers have an invitation in place of a ticket.
//! An invitation is a ticket for a throw-away key. It is signed for a cluster whose name is derived from
//! the real one and from the node that has invited. So only that node accepts it, and only in a
//! handshake: it makes no member. Of all that its holder sends, only requests of named protocols are
//! passed on, as those of an invited peer.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use rumormill_pool::internal::saturating_add;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until};

use crate::{
    admission::{Admission, Denied, RulesVersion, Ticket, turns::Turn},
    peer::Peer,
    seal::{Cluster, NodeSession},
    shared::inner::EndpointInner,
};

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
        let now = self.config.clock.unix_seconds();
        self.verified_tickets.admit(&admission, &self.cluster, node, ticket, now)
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
        peers.retain(|peer| peer.ticket().is_some_and(|it| self.admit(peer.node(), &it).is_err()));
        peers.iter().map(|peer| peer.node()).filter(|node| self.remove_peer(*node)).collect()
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
        // The ticket in a record reaches only the main peer.
        let ticket =
            || self.main_peer(peer.node()).and_then(|main| main.ticket()).or_else(|| peer.ticket());
        let admit = || self.admit(peer.node(), &ticket()?).ok();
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

    /// Checks what a peer presents in a handshake: a ticket, or an invitation of this node.
    pub(super) fn check_peer(&self, node: NodeId, ticket: &[u8]) -> Result<Option<Ticket>, Denied> {
        let checked = self.check_ticket(node, ticket);
        checked.or_else(|denied| self.check_invitation(node, ticket).map(Some).ok_or(denied))
    }

    /// Whether a peer is connected by an invitation, even one that has ended meanwhile.
    pub(crate) fn is_only_invited(&self, peer: &Peer) -> bool {
        let invitation = peer.ticket().filter(|ticket| is_marked(ticket));
        invitation.is_some_and(|ticket| self.check_ticket(peer.node(), &ticket).is_err())
    }

    /// Waits for the turn of a dialer that has presented an invitation. Other dialers need none.
    pub(crate) async fn turn_of(&self, dialer: NodeSession, ticket: &[u8]) -> Option<Arc<Turn>> {
        self.check_invitation(dialer.node, ticket)?;
        Some(self.turns.take(dialer).await)
    }

    pub(crate) fn check_invitation(&self, node: NodeId, ticket: &[u8]) -> Option<Ticket> {
        let admission: Admission = is_marked(ticket).then(|| self.admission.read().clone())?;
        let now = self.config.clock.unix_seconds();
        admission.admit(&self.invitation_cluster(), node, ticket, now).ok()?
    }

    pub(crate) fn invitation_cluster(&self) -> Cluster {
        Cluster::named(&format!("{}\0invitation\0{}", self.config.cluster, self.us.node))
    }
}

/// Whether a ticket may be an invitation. No other costs a second signature check.
fn is_marked(ticket: &[u8]) -> bool {
    Ticket::unverified(ticket).is_ok_and(|(ticket, _)| ticket.serial == SERIAL)
}

pub(crate) const SERIAL: u64 = u64::MAX;
