//! What the conns with live members show about how this node is reached.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use rumormill_transport_api::HostPort;

use crate::{
    endpoint::internals::EndpointInternals,
    link::{Link, Scope},
    peer::Peer,
};

/// For the addresses that a node advertises.
impl EndpointInternals<'_> {
    /// Returns those of this machine's IP addresses that have a conn with a live member on another machine.
    pub fn ips_with_members(&self, own_ips: &[IpAddr]) -> BTreeSet<IpAddr> {
        // A member on this machine reaches each of its addresses, which proves nothing.
        let is_remote = |link: &&Arc<Link>| match HostPort::parse(link.remote()) {
            Ok(HostPort::Socket(remote)) => !own_ips.contains(&remote.ip()),
            _ => true,
        };
        let own_ip = |link: &Arc<Link>| own_ips.iter().copied().find(|ip| link.is_at(&[*ip]));
        let mut ips = BTreeSet::new();
        for peer in self.live_members() {
            peer.with_conns(|conns| ips.extend(conns.links().filter(is_remote).filter_map(own_ip)));
        }
        ips
    }

    /// Returns how many live members have only relayed conns, and how many are reached directly. A member that
    /// this node has not needed yet is in neither number.
    pub fn count_relayed_and_direct(&self) -> (usize, usize) {
        let mut relayed = 0;
        let mut direct = 0;
        for peer in self.live_members() {
            match peer.with_conns(|conns| conns.links().map(|link| link.scope()).min()) {
                Some(Scope::Relayed) => relayed += 1,
                Some(Scope::Machine | Scope::Network) => direct += 1,
                // Its conns were closed because they were idle.
                None if peer.with_routes(|routes| routes.has_working()) => direct += 1,
                None => (),
            }
        }
        (relayed, direct)
    }

    fn live_members(&self) -> impl Iterator<Item = Arc<Peer>> {
        self.inner.peers().into_iter().filter(|peer| peer.is_live_member())
    }
}
