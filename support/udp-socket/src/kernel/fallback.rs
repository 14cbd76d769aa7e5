//! The fallback for systems without these calls: paths are unknown, and ICMP errors are not read.

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
};

use crate::kernel::IcmpError;

/// Whether a socket that was read empty becomes ready with each datagram that arrives. Unknown
/// here.
pub(crate) const WAKES_PER_DATAGRAM: bool = false;

/// Returns `None`: the MTU is unknown.
pub(crate) fn mtu(_connected: &UdpSocket) -> Option<usize> {
    None
}

/// Returns no interfaces, since they are unknown.
pub(crate) fn interfaces() -> Vec<(IpAddr, IpAddr)> {
    Vec::new()
}

/// Runs `setup`, which may disable the fragmentation of long datagrams.
pub(crate) fn keep_fragmentation<T>(
    _socket: &socket2::Socket,
    _at: SocketAddr,
    setup: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    setup()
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

/// Waits until `socket` may be writable.
pub(crate) async fn writable(socket: &tokio::net::UdpSocket) -> io::Result<()> {
    socket.writable().await
}
