//! Tickets and invitations, as the layers above see them.

use bytes::Bytes;
use rumormill_identity::SecretKey;
use rumormill_transport_api::NodeId;

use crate::{
    admission::{Admission, Denied, Ticket},
    endpoint::{Endpoint, internals::EndpointInternals},
    shared::admit::SERIAL,
};

impl Endpoint {
    /// Returns the newest known ticket of a peer, from a handshake or from its record.
    pub fn peer_ticket(&self, node: NodeId) -> Option<Bytes> {
        let peer = self.inner.peer(node)?;
        peer.ticket().or_else(|| peer.ticket_in_record())
    }
}

/// For gossip and for the admission of a node.
impl EndpointInternals<'_> {
    /// Like [`admits`](Endpoint::admits), for a ticket whose signature was verified before. It checks what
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

    /// Returns the ticket with which the key `holder` may connect to this node until `not_after`, to ask
    /// for a real one.
    pub fn sign_invitation(&self, issuer: &SecretKey, holder: NodeId, not_after: u64) -> Bytes {
        let ticket = Ticket { node: holder, name: Box::default(), not_after, serial: SERIAL };
        ticket.sign(&self.inner.invitation_cluster(), issuer)
    }

    /// Whether a peer has presented an invitation of this node that is valid now.
    pub fn is_invited(&self, node: NodeId) -> bool {
        let ticket = self.inner.peer(node).and_then(|peer| peer.ticket());
        ticket.is_some_and(|ticket| self.inner.check_invitation(node, &ticket).is_some())
    }
}
