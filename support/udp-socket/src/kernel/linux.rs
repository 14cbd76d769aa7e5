//! Linux calls for datagram sockets: the MTU of a path, interfaces, fragmentation, GRO and ICMP
//! errors.

use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr, SocketAddrV6, UdpSocket},
    os::fd::{AsFd, AsRawFd},
};

use nix::{
    cmsg_space,
    errno::Errno,
    ifaddrs::getifaddrs,
    libc,
    sys::socket::{
        ControlMessageOwned, MsgFlags, RecvMsg, SockaddrStorage, recvmsg, setsockopt, sockopt,
    },
};
use quinn_udp::UdpSocketState;
use rumormill_transport_api::request_option;
use rustix::net::sockopt::{
    Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery, ip_mtu, ip_mtu_discover, ipv6_mtu,
    ipv6_mtu_discover, set_ip_mtu_discover, set_ipv6_mtu_discover,
};

use tokio::{io::Interest, task::yield_now};

use crate::{fragmentation::Fragmentation, kernel::IcmpError};

/// Whether a socket that was read empty becomes ready with each datagram that arrives.
pub(crate) fn wakes_per_datagram() -> bool {
    true
}

/// Returns the MTU of the path that `connected` is connected over, headers included.
pub(crate) fn mtu(connected: &UdpSocket) -> Option<usize> {
    let mtu = match connected.local_addr().ok()? {
        SocketAddr::V4(_) => ip_mtu(connected),
        SocketAddr::V6(_) => ipv6_mtu(connected),
    };
    usize::try_from(mtu.ok()?).ok()
}

/// Whether packets within the [`mtu`] leave without don't-fragment, as with `net.ipv4.ip_no_pmtu_disc`. Routers
/// never fragment IPv6.
pub(crate) fn lets_routers_fragment(connected: &UdpSocket) -> bool {
    connected.local_addr().is_ok_and(|local| local.is_ipv4())
        && !matches!(ip_mtu_discover(connected), Ok(Ipv4PathMtuDiscovery::WANT))
}

/// Sets what an IPv4 socket does with long datagrams.
pub(crate) fn set_fragmentation(socket: &impl AsFd, mode: Fragmentation) -> io::Result<()> {
    let mode = match mode {
        Fragmentation::Allowed => Ipv4PathMtuDiscovery::WANT,
        Fragmentation::Forbidden => Ipv4PathMtuDiscovery::DO,
    };
    Ok(set_ip_mtu_discover(socket, mode)?)
}

/// Returns the addresses of all interfaces, each with its netmask.
pub(crate) fn interfaces() -> Vec<(IpAddr, IpAddr)> {
    let Ok(interfaces) = getifaddrs() else { return Vec::new() };
    let addrs = interfaces.map(|interface| (interface.address, interface.netmask));
    addrs.filter_map(|(address, mask)| Some((ip(&address?)?, ip(&mask?)?))).collect()
}

/// Returns the state for sending and receiving. Creating it disables the fragmentation of long datagrams,
/// which is restored. An emulator or a sandbox may lack each of these options, and the socket works without them.
pub(crate) fn set_up(socket: &socket2::Socket, at: SocketAddr) -> io::Result<UdpSocketState> {
    let v4 = ip_mtu_discover(socket).unwrap_or(Ipv4PathMtuDiscovery::WANT);
    let v6 = at.is_ipv6().then(|| ipv6_mtu_discover(socket).unwrap_or(Ipv6PathMtuDiscovery::WANT));
    let state = UdpSocketState::new(socket.into())?;
    // It also asks for the time at which each packet arrives, which nothing here reads.
    let timestamps = setsockopt(socket, sockopt::ReceiveTimestampns, &false);
    request_option("SO_TIMESTAMPNS", timestamps.map_err(Into::into));
    request_option("IP_MTU_DISCOVER", set_ip_mtu_discover(socket, v4).map_err(Into::into));
    if let Some(v6) = v6 {
        request_option("IPV6_MTU_DISCOVER", set_ipv6_mtu_discover(socket, v6).map_err(Into::into));
        let dont_fragment = setsockopt(socket, sockopt::Ipv6DontFrag, &false);
        request_option("IPV6_DONTFRAG", dont_fragment.map_err(Into::into));
    }
    Ok(state)
}

/// Disables GRO, so that each datagram is received by itself.
pub(crate) fn disable_gro(socket: &impl AsFd) -> io::Result<()> {
    Ok(setsockopt(socket, sockopt::UdpGroSegment, &false)?)
}

/// Makes the kernel keep ICMP errors for [`read_icmp_errors`].
pub(crate) fn enable_icmp_errors(socket: &impl AsFd, at: SocketAddr) -> io::Result<()> {
    match at {
        SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4RecvErr, &true)?,
        SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvErr, &true)?,
    }
    Ok(())
}

/// Reads at most `max` reports from the error queue, and adds their ICMP errors to `into`. Returns
/// how many reports there were.
pub(crate) fn read_icmp_errors(
    socket: &impl AsRawFd,
    max: usize,
    into: &mut Vec<IcmpError>,
) -> usize {
    let mut space = cmsg_space!([u8; CONTROL_LEN]);
    for count in 0..max {
        // The content of the failed datagram is not needed.
        let mut no_data = [IoSliceMut::new(&mut [])];
        let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
        let report =
            recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut no_data, Some(&mut space), flags);
        let Ok(report) = report else { return count };
        into.extend(parse_icmp_error(&report));
    }
    max
}

/// Whether this may be an ICMP error about an earlier datagram to any peer. Linux reports it once,
/// from the next call of any kind, which does nothing else.
pub(crate) fn may_be_icmp_error(error: &io::Error) -> bool {
    error.raw_os_error().map(Errno::from_raw).is_some_and(|errno| ICMP_ERRNOS.contains(&errno))
}

/// Whether datagrams are too long for this call.
pub(crate) fn is_too_long(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EMSGSIZE)
}

/// Waits until `socket` may be writable.
pub(crate) async fn writable(socket: &tokio::net::UdpSocket) -> io::Result<()> {
    if !socket.ready(Interest::WRITABLE).await?.is_write_closed() {
        return Ok(());
    }
    // After an ICMP error, tokio considers the socket closed and never waits again. A second
    // registration of the socket, which has seen no error, can wait.
    let Ok(duplicate) = socket.as_fd().try_clone_to_owned() else {
        yield_now().await;
        return Ok(());
    };
    tokio::net::UdpSocket::from_std(duplicate.into())?.writable().await
}

/// Returns the ICMP error in a report. `None` for an error of the local system, which the sender
/// already got.
fn parse_icmp_error(report: &RecvMsg<'_, '_, SockaddrStorage>) -> Option<IcmpError> {
    let cause = report.cmsgs().ok()?.find_map(|message| match message {
        ControlMessageOwned::Ipv4RecvErr(cause, _) => Some(cause),
        ControlMessageOwned::Ipv6RecvErr(cause, _) => Some(cause),
        _ => None,
    })?;
    matches!(cause.ee_origin, libc::SO_EE_ORIGIN_ICMP | libc::SO_EE_ORIGIN_ICMP6).then_some(())?;
    let is_refusal = cause.ee_errno == libc::ECONNREFUSED as u32;
    Some(IcmpError { to: socket_addr(report.address.as_ref()?)?, is_refusal })
}

fn socket_addr(addr: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = addr.as_sockaddr_in().map(|v4| SocketAddr::from((v4.ip(), v4.port())));
    let v6 = || addr.as_sockaddr_in6().map(|v6| SocketAddrV6::from(*v6).into());
    v4.or_else(v6)
}

fn ip(addr: &SockaddrStorage) -> Option<IpAddr> {
    socket_addr(addr).map(|addr| addr.ip())
}

/// The errors into which `icmp_err_convert` of Linux and its counterpart for IPv6 translate ICMP
/// messages.
const ICMP_ERRNOS: &[Errno] = &[
    Errno::EACCES,
    Errno::ECONNREFUSED,
    Errno::EHOSTDOWN,
    Errno::EHOSTUNREACH,
    Errno::EMSGSIZE,
    Errno::ENETUNREACH,
    Errno::ENONET,
    Errno::ENOPROTOOPT,
    Errno::EOPNOTSUPP,
    Errno::EPROTO,
];
/// The size of the buffer for control messages in bytes, more than one report takes.
const CONTROL_LEN: usize = 512;
