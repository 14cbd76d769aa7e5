//! States the role of this node, and shows what its peers accept.

use rumormill_transport_api::NodeId;

use crate::{endpoint::internals::EndpointInternals, features::Features};

/// For the layers above, whose messages depend on the version of a peer.
impl EndpointInternals<'_> {
    /// Returns the features of a peer; `None` if it has neither stated nor advertised any yet.
    pub fn peer_features(&self, node: NodeId) -> Option<Features> {
        self.inner.peer(node)?.features()
    }

    /// Returns how many of the live members and connected peers lack the post-quantum key exchange.
    pub fn classical_peers(&self) -> usize {
        let mut peers = self.inner.peers();
        peers.retain(|peer| peer.is_live_member() || peer.live_session().is_some());
        let features = peers.iter().filter_map(|peer| peer.features());
        features.filter(|features| !features.contains(Features::POST_QUANTUM)).count()
    }

    /// States [`Features::IS_CLIENT`] in all later handshakes.
    pub fn declare_client(&self) {
        self.inner.role.get_or_init(|| Features::IS_CLIENT);
    }

    /// Has the endpoint offer and use only the features in `mask`, so that tests can speak as a peer that has fewer.
    /// It changes what is negotiated, and brings back no other behaviour of an earlier version.
    ///
    /// # Panics
    /// If the endpoint has a mask already, or has used its features in a handshake.
    pub fn mask_features(&self, mask: Features) {
        let masked = self.inner.masked_features.set(Features::SUPPORTED.difference(mask));
        assert!(masked.is_ok(), "the features of an endpoint are masked once, before it is used");
    }

    /// Notes the features that a peer advertises for one of its sessions, as a member does in its
    /// record. Does nothing if the peer is not known.
    ///
    /// They count only until a handshake with that session overrules them.
    pub fn set_advertised_features(&self, node: NodeId, session: u64, features: Features) {
        if let Some(peer) = self.inner.peer(node) {
            peer.set_advertised_features(session, self.inner.unmasked(features));
        }
    }
}
