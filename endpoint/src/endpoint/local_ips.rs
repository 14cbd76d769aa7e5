//! Recognizes the addresses of peers that lead back to this host.
//!
//! Container bridges and overlay networks give many hosts the same IP address. If a member advertises one, a dial
//! of it reaches this node or another one beside it, and says nothing about that member.

use std::{collections::BTreeSet, net::IpAddr};

use rumormill_transport_api::{Addr, Delivery, HostPort, NodeId};

use crate::{
    endpoint::{Endpoint, inner::EndpointInner},
    peer::route::Locality,
};

/// For nodes and gossip.
#[doc(hidden)]
impl Endpoint {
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

impl EndpointInner {
    /// Returns where a dial of `addr` arrives.
    pub(super) fn locality(&self, addr: &Addr) -> Locality {
        let Ok(HostPort::Socket(to)) = HostPort::parse(addr) else { return Locality::Unknown };
        if to.ip().is_loopback() {
            return Locality::Unknown;
        }
        if !self.local_ips.read().contains(&to.ip()) {
            return Locality::OtherHost;
        }
        let accepts = |listener: &Addr| {
            let Ok(HostPort::Socket(at)) = HostPort::parse(listener) else { return false };
            let is_any_ip = at.ip().is_unspecified() && at.is_ipv4() == to.is_ipv4();
            listener.scheme() == addr.scheme()
                && at.port() == to.port()
                && (is_any_ip || at.ip() == to.ip())
        };
        if self.listeners().iter().any(accepts) { Locality::ThisNode } else { Locality::ThisHost }
    }
}
