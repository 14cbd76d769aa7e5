//! Sets the IP addresses of this host, by which routes that lead back to it are recognized.

use std::{collections::BTreeSet, net::IpAddr};

use rumormill_transport_api::{Addr, Delivery, NodeId};

use crate::endpoint::internals::EndpointInternals;

/// For nodes and gossip.
impl EndpointInternals<'_> {
    /// Sets all IP addresses of this host, including those of interfaces that are down. Call it once the
    /// endpoint listens, and whenever they may have changed.
    pub fn set_local_ips(&self, ips: impl IntoIterator<Item = IpAddr>) {
        let inner = &self.inner;
        let ips: BTreeSet<IpAddr> = ips.into_iter().collect();
        if *inner.local_ips.read() == ips {
            return;
        }
        tracing::debug!(count = ips.len(), "the IP addresses of this host have changed");
        *inner.local_ips.write() = ips;
        for peer in inner.all_peers() {
            for addr in peer.routes() {
                let locality = inner.locality(&addr);
                peer.with_routes(|routes| routes.set_locality(&addr, locality));
            }
        }
    }

    /// Whether a [check](Self::check_peer_with) of a peer may dial this address.
    pub fn is_checked_at(&self, node: NodeId, addr: &Addr) -> bool {
        let Some(peer) = self.inner.peer(node) else { return false };
        [Delivery::Stream, Delivery::Datagram]
            .into_iter()
            .flat_map(|delivery| peer.with_routes(|routes| routes.to_check(delivery)))
            .any(|(checked, _)| checked == *addr)
    }
}
