//! What tells a peer that is slow from one that is gone, and so decides how much a dial of it is worth.

use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use super::{Peer, Presence, conns::ConnRole};
use crate::{frame::Lane, link::Scope};

impl Peer {
    /// Whether the peer is a member that is suspected or gone.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.lock().is_in_doubt
    }

    pub(crate) fn set_in_doubt(&self, is_in_doubt: bool) {
        let was_in_doubt = std::mem::replace(&mut self.lock().is_in_doubt, is_in_doubt);
        if was_in_doubt && !is_in_doubt {
            // The dials have failed while it was away, so the next one needs neither a pause nor a relay.
            self.reset_failures();
            self.wake_jobs();
        }
    }

    /// Whether a request or a bulk message waits for the peer.
    pub(crate) fn has_bulk_work(&self) -> bool {
        !self.requests.is_empty() || self.has_work(Lane::Bulk)
    }

    /// Whether the queued messages may be the program's. Gossip repairs its own losses, and learns from the failed
    /// dials of its members which of them to probe first.
    pub(crate) fn has_program_work(&self) -> bool {
        let presence = self.lock().membership.as_ref().map(|membership| membership.presence);
        presence.is_none_or(|presence| presence == Presence::Live && self.has_bulk_work())
    }

    /// Whether a member should be reachable once this host has a network, although no dial has led to it yet. In a
    /// large cluster, most members have never been dialled. Failed dials do not count against that, since an earlier
    /// outage may have caused them.
    pub(crate) fn expects_route(&self) -> bool {
        if !self.is_live_member() {
            return false;
        }
        let routes = &self.lock().routes;
        !routes.has_worked(Delivery::Stream) && !routes.has_worked(Delivery::Datagram)
    }

    pub(crate) fn has_accepted_since(&self, since: Instant) -> bool {
        self.lock().dialer.has_accepted_since(since)
    }

    pub(crate) fn has_new_stream(&self, role: ConnRole, since: Instant) -> bool {
        self.working_stream_since(role) > Some(since)
    }

    /// Returns when the direct stream of `role` has opened. If the peer has dialled it, only an ack shows that it
    /// carries the frames that have stalled here.
    pub(crate) fn working_stream_since(&self, role: ConnRole) -> Option<Instant> {
        let link = self.with_conns(|conns| conns.link(role).cloned())?;
        let works = role != ConnRole::Packets
            && link.scope() != Scope::Relayed
            && (link.route().is_some() || link.lock().sent_frames.last_ack().is_some());
        works.then(|| link.since())
    }

    /// Notes that the peer takes part in the handshake of a stream, which should be in use by this time.
    pub(crate) fn expect_stream_until(&self, until: Instant) {
        let conns = &mut self.lock().conns;
        conns.stream_expected_until = conns.stream_expected_until.max(Some(until));
    }

    pub(crate) fn expects_stream(&self) -> bool {
        self.lock().conns.stream_expected_until > Some(Instant::now())
    }
}
