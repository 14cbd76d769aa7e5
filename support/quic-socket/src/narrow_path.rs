//! Finds out that a path is too narrow for QUIC, so that a dial can name the cause instead of timing out.
//!
//! The system knows the MTU of its own links, and that of a router which has reported it by ICMP. A path that drops
//! packets silently cannot be told from a host that is down, since a listener replies to no shorter packet.

use std::{future::pending, io, net::SocketAddr, time::Duration};

use tokio::time::{Instant, sleep_until};

/// The UDP payload to which QUIC pads the packets of its handshake (RFC 9000, section 14).
pub(crate) const MIN_PACKET_LEN: usize = 1200;

/// Waits until the system knows that the path to `remote` does not carry a handshake, which may be never.
/// Cancel-safe.
#[doc(hidden)]
pub async fn too_narrow(remote: SocketAddr) -> io::Error {
    let needed = min_mtu(remote);
    for _ in 0..MAX_CHECKS {
        // The handshake gets its chance first, since the system remembers the report of a router for minutes.
        sleep_until(Instant::now() + CHECK_INTERVAL).await;
        if let Some(mtu) = path_mtu(remote).filter(|mtu| *mtu < needed) {
            return io::Error::other(format!(
                "the MTU of the path is {mtu}, and QUIC needs {needed}; raise the MTU, or use another transport"
            ));
        }
    }
    pending().await
}

/// Returns the smallest MTU with which QUIC reaches `remote`.
pub(crate) fn min_mtu(remote: SocketAddr) -> usize {
    let ip_header = if remote.is_ipv4() { 20 } else { 40 };
    ip_header + UDP_HEADER_LEN + MIN_PACKET_LEN
}

/// Asks the system by connecting a temporary socket, which sends nothing.
#[cfg(target_os = "linux")]
fn path_mtu(remote: SocketAddr) -> Option<usize> {
    use rustix::net::sockopt::{ip_mtu, ipv6_mtu};

    let socket = std::net::UdpSocket::bind(crate::sockets::any_port_towards(remote)).ok()?;
    socket.connect(remote).ok()?;
    let mtu = if remote.is_ipv4() { ip_mtu(&socket) } else { ipv6_mtu(&socket) };
    usize::try_from(mtu.ok()?).ok()
}

#[cfg(not(target_os = "linux"))]
fn path_mtu(_: SocketAddr) -> Option<usize> {
    None
}

const UDP_HEADER_LEN: usize = 8;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A router reports the first packet or one of its first retransmits.
const MAX_CHECKS: usize = 3;
