//! Calls for datagram sockets that differ between systems. The fallback is for systems without
//! them.

#[cfg(not(target_os = "linux"))]
mod fallback;
#[cfg(target_os = "linux")]
mod linux;

use std::net::SocketAddr;

#[cfg(not(target_os = "linux"))]
pub(crate) use fallback::{
    WAKES_PER_DATAGRAM, disable_gro, enable_icmp_errors, interfaces, is_too_long,
    keep_fragmentation, may_be_icmp_error, mtu, read_icmp_errors, writable,
};
#[cfg(target_os = "linux")]
pub(crate) use linux::{
    WAKES_PER_DATAGRAM, disable_gro, enable_icmp_errors, interfaces, is_too_long,
    keep_fragmentation, may_be_icmp_error, mtu, read_icmp_errors, writable,
};

/// An ICMP error about a datagram that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IcmpError {
    /// The address that the datagram was sent to.
    pub(crate) to: SocketAddr,
    /// Whether it reports that the port is closed.
    pub(crate) is_refusal: bool,
}
