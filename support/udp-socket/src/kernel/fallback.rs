//! The fallback for systems without these calls: paths are unknown, and ICMP errors are not read.

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
};

use quinn_udp::UdpSocketState;

use crate::{fragmentation::Fragmentation, kernel::IcmpError};

/// Whether a socket that was read empty becomes ready with each datagram that arrives. Unknown
/// here.
pub(crate) fn wakes_per_datagram() -> bool {
    false
}

/// Returns `None`: the MTU is unknown.
pub(crate) fn mtu(_connected: &UdpSocket) -> Option<usize> {
    None
}

/// Returns `true`, since don't-fragment is not set.
pub(crate) fn lets_routers_fragment(_connected: &UdpSocket) -> bool {
    true
}

/// Does nothing: datagrams are always fragmented.
pub(crate) fn set_fragmentation<S>(_socket: &S, _mode: Fragmentation) -> io::Result<()> {
    Ok(())
}

/// Returns no interfaces, since they are unknown.
pub(crate) fn interfaces() -> Vec<(IpAddr, IpAddr)> {
    Vec::new()
}

/// Returns the state for sending and receiving on a socket that is bound to `at`.
///
/// Creating it sets don't-fragment, by which every message beyond the MTU would be lost, and no safe call
/// clears that on all systems. So the state is created with another socket of the same kind. Datagrams
/// then arrive without their destination, and the system chooses the source address of replies.
pub(crate) fn set_up(_socket: &socket2::Socket, mut at: SocketAddr) -> io::Result<UdpSocketState> {
    at.set_port(0);
    UdpSocketState::new((&UdpSocket::bind(at)?).into())
}

/// Does nothing: datagrams are never coalesced.
pub(crate) fn disable_gro<S>(_socket: &S) -> io::Result<()> {
    Ok(())
}

/// Does nothing: ICMP errors are not available.
pub(crate) fn enable_icmp_errors<S>(_socket: &S, _at: SocketAddr) -> io::Result<()> {
    Ok(())
}

/// Reads nothing.
pub(crate) fn read_icmp_errors<S>(_socket: &S, _max: usize, _into: &mut Vec<IcmpError>) -> usize {
    0
}

/// Whether this error may be about an earlier datagram. Windows reports there that no socket had the
/// port, and other systems report nothing.
pub(crate) fn may_be_icmp_error(error: &io::Error) -> bool {
    cfg!(windows) && error.kind() == io::ErrorKind::ConnectionReset
}

/// Returns `false`, since the error is unknown.
pub(crate) fn is_too_long(_error: &io::Error) -> bool {
    false
}
