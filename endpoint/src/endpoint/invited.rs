//! Peers that have an invitation in place of a ticket.
//!
//! An invitation is a ticket for a throw-away key. It is signed for a cluster whose name is derived from
//! the real one and from the node that has invited. So only that node accepts it, and only in a
//! handshake: it makes no member. Of all that its holder sends, only requests of named protocols are
//! passed on, as those of an invited peer.

use std::sync::Weak;

use bytes::Bytes;
use rumormill_identity::SecretKey;
use rumormill_transport_api::NodeId;

use crate::{
    admission::{Admission, Denied, Ticket},
    endpoint::{Endpoint, inner::EndpointInner},
    frame::{NAMED_REQUEST, opened_frame::OpenedFrame},
    peer::Peer,
    seal::Cluster,
    stats::Rejected,
};

impl Endpoint {
    /// Returns the ticket with which the key `holder` may connect to this node until `not_after`, to ask
    /// for a real one.
    #[doc(hidden)]
    pub fn sign_invitation(&self, issuer: &SecretKey, holder: NodeId, not_after: u64) -> Bytes {
        let ticket = Ticket { node: holder, name: Box::default(), not_after, serial: SERIAL };
        ticket.sign(&self.inner.invitation_cluster(), issuer)
    }

    /// Whether a peer has presented an invitation of this node that is valid now.
    #[doc(hidden)]
    pub fn is_invited(&self, node: NodeId) -> bool {
        let ticket = self.inner.peer(node).and_then(|peer| peer.ticket());
        ticket.is_some_and(|ticket| self.inner.check_invitation(node, &ticket).is_some())
    }
}

impl EndpointInner {
    /// Checks what a peer presents in a handshake: a ticket, or an invitation of this node.
    pub(super) fn check_peer(&self, node: NodeId, ticket: &[u8]) -> Result<Option<Ticket>, Denied> {
        let checked = self.check_ticket(node, ticket);
        checked.or_else(|denied| self.check_invitation(node, ticket).map(Some).ok_or(denied))
    }

    /// Whether a peer is connected by an invitation, even one that has ended meanwhile.
    pub(crate) fn is_only_invited(&self, peer: &Peer) -> bool {
        let invitation = peer.ticket().filter(|ticket| is_marked(ticket));
        invitation.is_some_and(|ticket| self.check_ticket(peer.node, &ticket).is_err())
    }

    /// Passes on the requests in a frame of an invited peer. All else is dropped and counted.
    pub(crate) fn deliver_of_invited(&self, from: NodeId, frame: &OpenedFrame) {
        let receiver = self.named_receiver.read().as_ref().and_then(Weak::upgrade);
        let mut requests = frame.replies().filter(|(id, _)| *id == NAMED_REQUEST).peekable();
        if requests.peek().is_none() && frame.has_messages() {
            self.counters.rejected(Rejected::Denied);
        }
        if let Some(receiver) = receiver {
            requests.for_each(|(_, request)| receiver.on_invited_request(from, request));
        }
    }

    fn check_invitation(&self, node: NodeId, ticket: &[u8]) -> Option<Ticket> {
        let admission: Admission = is_marked(ticket).then(|| self.admission.read().clone())?;
        let now = self.config.clock.unix_seconds();
        admission.admit(&self.invitation_cluster(), node, ticket, now).ok()?
    }

    fn invitation_cluster(&self) -> Cluster {
        Cluster::named(&format!("{}\0invitation\0{}", self.config.cluster, self.us.node))
    }
}

/// Whether a ticket may be an invitation. No other costs a second signature check.
fn is_marked(ticket: &[u8]) -> bool {
    Ticket::unverified(ticket).is_ok_and(|(ticket, _)| ticket.serial == SERIAL)
}

const SERIAL: u64 = u64::MAX;
