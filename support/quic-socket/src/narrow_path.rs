//! Finds out that a link is too narrow for QUIC, so that a dial can name the cause instead of timing out.
//!
//! Only the system's own links give a proof. The MTU that it remembers for a path may be wrong, and QUIC ignores it.

use std::{io, net::SocketAddr};

/// The UDP payload to which QUIC pads the packets of its handshake (RFC 9000, section 14).
pub(crate) const MIN_PACKET_LEN: usize = 1200;

/// Fails if the system refuses to send the packets of a handshake to `remote`.
pub fn check_mtu(remote: SocketAddr) -> io::Result<()> {
    let Some(mtu) = narrow_mtu(remote) else { return Ok(()) };
    let needed = min_mtu(remote);
    Err(io::Error::other(format!(
        "the MTU of the path is {mtu}, and QUIC needs {needed}; raise the MTU, or use another transport"
    )))
}

/// Returns the smallest MTU with which QUIC reaches `remote`.
pub(crate) fn min_mtu(remote: SocketAddr) -> usize {
    let ip_header = if remote.is_ipv4() { 20 } else { 40 };
    ip_header + UDP_HEADER_LEN + MIN_PACKET_LEN
}

/// Asks the system with a temporary socket. Links of IPv6 are always wide enough.
#[cfg(target_os = "linux")]
fn narrow_mtu(remote: SocketAddr) -> Option<usize> {
    use rustix::{
        io::Errno,
        net::sockopt::{Ipv4PathMtuDiscovery, ip_mtu, set_ip_mtu_discover},
    };

    let socket = std::net::UdpSocket::bind(crate::sockets::any_port_towards(remote)).ok()?;
    socket.connect(remote).ok()?;
    let mtu = usize::try_from(ip_mtu(&socket).ok()?).ok().filter(|mtu| *mtu < min_mtu(remote))?;
    // This is how quinn sends. A listener ignores the packet.
    set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE).ok()?;
    let error = socket.send(&[0; MIN_PACKET_LEN]).err()?;
    (Errno::from_io_error(&error) == Some(Errno::MSGSIZE)).then_some(mtu)
}

#[cfg(not(target_os = "linux"))]
fn narrow_mtu(_: SocketAddr) -> Option<usize> {
    None
}

const UDP_HEADER_LEN: usize = 8;
