//! Recognizes the addresses of peers that lead back to this host.
//!
//! Container bridges and overlay networks give many hosts the same IP address. If a member advertises one, a dial
//! of it reaches this node or another one beside it, and says nothing about that member.

use rumormill_transport_api::{Addr, HostPort};

use crate::{peer::route::Locality, shared::inner::EndpointInner};

impl EndpointInner {
    /// Returns where a dial of `addr` arrives.
    pub(crate) fn locality(&self, addr: &Addr) -> Locality {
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
