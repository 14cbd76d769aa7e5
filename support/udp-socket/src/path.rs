//! The path to a peer, as the system knows it.
//!
//! A dial asks for it by connecting a temporary socket, which sends nothing. The packet size is
//! taken from the kernel only on links of this machine, since beyond a router it knows only the
//! last report. Even there a bridge or a tunnel may carry less, which only a probe shows.

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    ops::RangeInclusive,
};

use rumormill_transport_api::Caps;

use rumormill_transport_api::canonical;

use crate::kernel;

/// The path to a peer.
#[derive(Clone, Copy)]
pub(crate) struct Path {
    /// The address that the peer sees, unless it is translated on the path.
    pub(crate) local: SocketAddr,
    /// The maximum length of a message that fits into one packet.
    pub(crate) packet: usize,
    /// The maximum length of a message that this system does not fragment. The path may carry less.
    pub(crate) max_unfragmented: usize,
    /// Whether the packet size comes from the MTU, and is neither configured nor unknown.
    is_from_mtu: bool,
}

impl Path {
    /// Finds the path from a socket that is bound to `local`.
    ///
    /// Connecting a datagram socket makes the system look up the route, and sends nothing. It fails
    /// if there is no route. A `configured` packet size holds as far as the first link allows.
    pub(crate) fn find(
        local: SocketAddr,
        remote: SocketAddr,
        configured: Option<usize>,
    ) -> io::Result<Self> {
        let probe = connect(local, remote)?;
        let mut source = canonical(probe.local_addr()?);
        source.set_port(local.port());
        let mtu = kernel::mtu(&probe);
        let packet = match (mtu, configured) {
            (Some(mtu), Some(len)) => len.min(mtu.saturating_sub(headers(remote.ip()))),
            (Some(mtu), None) => packet(mtu, source.ip(), remote.ip()),
            (None, configured) => configured.unwrap_or(SAFE_PACKET_LEN),
        };
        let max_unfragmented = mtu.map_or(packet, |mtu| mtu.saturating_sub(headers(remote.ip())));
        let is_from_mtu = mtu.is_some() && configured.is_none();
        Ok(Self { local: source, packet, max_unfragmented, is_from_mtu })
    }

    /// Returns a path of which nothing is known.
    pub(crate) fn unknown(local: SocketAddr) -> Self {
        let packet = SAFE_PACKET_LEN;
        Self { local, packet, max_unfragmented: packet, is_from_mtu: false }
    }

    /// Returns the [range](rumormill_transport_api::Writer::packet_range) in which a probe finds the packet size.
    ///
    /// It asks the system again: after an ICMP error, that fragments what it has sent whole before.
    pub(crate) fn packet_range(&self, remote: SocketAddr) -> Option<RangeInclusive<usize>> {
        if !self.is_from_mtu {
            return None;
        }
        let socket = connect(self.local, remote).ok();
        let socket = socket.filter(|socket| !kernel::lets_routers_fragment(socket));
        let mtu = socket.as_ref().and_then(kernel::mtu);
        let safe = self.packet.min(SAFE_PACKET_LEN);
        let max = mtu.map_or(safe, |mtu| mtu.saturating_sub(headers(remote.ip())));
        Some(safe.min(max)..=max)
    }
}

/// Returns a temporary socket at the IP address of `local`, for which the system has looked up the route.
fn connect(mut local: SocketAddr, remote: SocketAddr) -> io::Result<UdpSocket> {
    local.set_port(0);
    let socket = UdpSocket::bind(local)?;
    let Err(error) = socket.connect(remote) else { return Ok(socket) };
    // A broadcast address gives the same error as a prohibited route, but no later dial can succeed.
    if error.kind() == io::ErrorKind::PermissionDenied
        && socket.set_broadcast(true).is_ok()
        && socket.connect(remote).is_ok()
    {
        return Err(io::Error::new(error.kind(), "it is the broadcast address of a network"));
    }
    Err(error)
}

/// Whether `ip` is a unicast address of this machine, from which it can send. Datagrams to a
/// multicast or broadcast address report that address.
pub(crate) fn is_local_unicast(ip: IpAddr) -> bool {
    let is_link_local = matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local());
    !is_link_local
        && (ip.is_loopback() || kernel::interfaces().iter().any(|(address, _)| *address == ip))
}

/// Returns the maximum length of a message that fits into one packet. The system knows the MTU of
/// its own links. Beyond a router it only knows what ICMP errors reported, perhaps nothing.
fn packet(mtu: usize, source: IpAddr, remote: IpAddr) -> usize {
    let fits = mtu.saturating_sub(headers(remote));
    if fits <= SAFE_PACKET_LEN || is_on_link(source, remote) { fits } else { SAFE_PACKET_LEN }
}

/// Whether the two addresses are on the same link, without a router in between.
fn is_on_link(source: IpAddr, remote: IpAddr) -> bool {
    let is_linked = |(address, mask): &(IpAddr, IpAddr)| {
        *address == source && masked(remote, *mask) == masked(source, *mask)
    };
    remote.is_loopback() || remote == source || kernel::interfaces().iter().any(is_linked)
}

/// Returns the network part of an address, or `None` if the mask is of the other family.
fn masked(ip: IpAddr, mask: IpAddr) -> Option<u128> {
    match (ip, mask) {
        (IpAddr::V4(ip), IpAddr::V4(mask)) => Some(u128::from(ip.to_bits() & mask.to_bits())),
        (IpAddr::V6(ip), IpAddr::V6(mask)) => Some(ip.to_bits() & mask.to_bits()),
        _ => None,
    }
}

/// Returns the length of the headers of IP, without options, and UDP.
fn headers(remote: IpAddr) -> usize {
    match remote {
        IpAddr::V4(_) => 20 + 8,
        IpAddr::V6(_) => 40 + 8,
    }
}

/// The length that every path of the Internet supports.
const SAFE_PACKET_LEN: usize = Caps::DATAGRAM.packet;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_beyond_a_router_have_a_safe_length() {
        let check = |mtu: usize, source: &str, remote: &str, expected: usize| {
            let (source, remote) = (source.parse().unwrap(), remote.parse().unwrap());
            assert_eq!(packet(mtu, source, remote), expected, "{remote}");
        };
        check(65_536, "127.0.0.1", "127.0.0.2", 65_508);
        check(65_536, "::1", "::1", 65_488);
        check(65_536, "192.0.2.7", "192.0.2.7", 65_508);
        // No interface has these networks, which are reserved for documentation.
        check(1500, "192.0.2.7", "192.0.2.8", 1200);
        check(9000, "2001:db8::1", "2001:db8::2", 1200);
        check(576, "192.0.2.7", "198.51.100.1", 548);
    }

    #[test]
    fn the_mask_selects_the_network() {
        let masked = |ip: &str, mask: &str| masked(ip.parse().unwrap(), mask.parse().unwrap());
        assert_eq!(masked("10.1.2.3", "255.255.0.0"), masked("10.1.9.9", "255.255.0.0"));
        assert_ne!(masked("10.1.2.3", "255.255.0.0"), masked("10.2.2.3", "255.255.0.0"));
        assert_eq!(masked("fe80::1", "ffff::"), masked("fe80::2", "ffff::"));
        assert_eq!(masked("10.1.2.3", "ffff::"), None);
    }
}
