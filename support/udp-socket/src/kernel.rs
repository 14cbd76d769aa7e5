//! Calls for datagram sockets that differ between systems. The fallback is for systems without
//! them. On Linux, the variable `RUMORMILL_UDP_FALLBACK=1` selects it, for tests and for sandboxes that
//! imitate Linux in part.

mod fallback;
#[cfg(target_os = "linux")]
mod linux;

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use quinn_udp::UdpSocketState;
use socket2::Socket;
use tokio::net::UdpSocket;

use crate::fragmentation::Fragmentation;

/// An ICMP error about a datagram that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IcmpError {
    /// The address that the datagram was sent to.
    pub(crate) to: SocketAddr,
    /// Whether it reports that the port is closed.
    pub(crate) is_refusal: bool,
}

/// Defines functions that call those of the same name for this system, which have their docs.
macro_rules! by_system {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        pub(crate) fn $name($($argument: $type),*) -> $result {
            #[cfg(target_os = "linux")]
            if !uses_fallback() {
                return linux::$name($($argument),*);
            }
            fallback::$name($($argument),*)
        }
    )*};
}

by_system! {
    fn disable_gro(socket: &Socket) -> io::Result<()>;
    fn enable_icmp_errors(socket: &Socket, at: SocketAddr) -> io::Result<()>;
    fn interfaces() -> Vec<(IpAddr, IpAddr)>;
    fn is_too_long(error: &io::Error) -> bool;
    fn lets_routers_fragment(connected: &std::net::UdpSocket) -> bool;
    fn may_be_icmp_error(error: &io::Error) -> bool;
    fn mtu(connected: &std::net::UdpSocket) -> Option<usize>;
    fn read_icmp_errors(socket: &UdpSocket, max: usize, into: &mut Vec<IcmpError>) -> usize;
    fn set_fragmentation(socket: &UdpSocket, mode: Fragmentation) -> io::Result<()>;
    fn set_up(socket: &Socket, at: SocketAddr) -> io::Result<UdpSocketState>;
    fn wakes_per_datagram() -> bool;
}

/// Waits until `socket` may be writable.
pub(crate) async fn writable(socket: &UdpSocket) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !uses_fallback() {
        return linux::writable(socket).await;
    }
    socket.writable().await
}

#[cfg(target_os = "linux")]
fn uses_fallback() -> bool {
    static IS_SET: std::sync::OnceLock<bool> = std::sync::OnceLock::new();
    *IS_SET.get_or_init(|| std::env::var_os("RUMORMILL_UDP_FALLBACK").is_some_and(|it| it == "1"))
}
