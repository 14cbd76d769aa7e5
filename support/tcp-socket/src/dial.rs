//! Connects to an address.
//!
//! The kernel may choose the dialled port as the dialer's own, and TCP then connects the socket to
//! itself. Such a dial is refused.

use std::{io, net::SocketAddr, pin::Pin};

use rumormill_transport_api::{
    Addr, Error, HostPort, PathFault, Result, interface_error, race::race, request_option,
};
use tokio::net::{TcpSocket, TcpStream};

use crate::{
    Settings,
    connected::{Connected, prepare},
};

/// Connects to the host in `to`. The first of its addresses that accepts wins.
///
/// # Errors
/// [`Error::Address`] if `to` has no host and port, [`Error::NoListener`] if the port is closed,
/// [`Error::Unreachable`] if no peer answers or no route leads to it, [`Error::Io`] for another error of this side.
pub async fn dial(to: &Addr, settings: Settings) -> Result<Connected> {
    dial_around(to, settings, None).await
}

/// Like [`dial`], and avoids a fault of the path if it can.
// Not `async`, so that the dial is compiled once for all transports. The public future has to stay `Sync`.
pub fn dial_around(
    to: &Addr,
    settings: Settings,
    fault: Option<PathFault>,
) -> Pin<Box<dyn Future<Output = Result<Connected>> + Send + Sync + '_>> {
    Box::pin(async move {
        let addrs = HostPort::resolve_to_dial(to).await?;
        race(addrs, move |addr| connect(addr, settings, fault))
            .await
            .map_err(|source| Error::of_dial(to, source))
    })
}

async fn connect(
    to: SocketAddr,
    settings: Settings,
    fault: Option<PathFault>,
) -> io::Result<Connected> {
    let socket = settings.socket(to)?;
    // The kernel chooses a local port. Without this option no listener could use that port until a
    // minute after the conn has ended. On Windows the option would let two sockets share the port.
    #[cfg(unix)]
    request_option("SO_REUSEADDR", socket.set_reuseaddr(true));
    // A stalled flow needs nothing more, since each socket gets a new port.
    if fault == Some(PathFault::DropsLargePackets) {
        request_option("mss", limit_segments(&socket));
    }
    let stream = socket.connect(to).await.map_err(|source| interface_error(to, source))?;
    set_up(stream, &settings)
}

/// Makes the segments fit the smallest MTU of IPv6. The SYN announces the limit, so it holds in both directions.
#[cfg(unix)]
fn limit_segments(socket: &TcpSocket) -> io::Result<()> {
    const MAX_SEGMENT: u32 = 1200;
    socket2::SockRef::from(socket).set_tcp_mss(MAX_SEGMENT)
}

#[cfg(not(unix))]
fn limit_segments(_: &TcpSocket) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

fn set_up(stream: TcpStream, settings: &Settings) -> io::Result<Connected> {
    let local = stream.local_addr()?;
    let peer = stream.peer_addr()?;
    // The kernel may choose the dialled port as the local one. TCP then connects the socket to
    // itself. A reset frees the port at once.
    if local == peer {
        stream.set_zero_linger()?;
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    let connected = Connected { stream, local, peer, is_proxied: false, event_loop: None };
    prepare(&connected, settings);
    Ok(connected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_a_path_that_drops_large_packets_gets_small_segments() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = Addr::new("tcp", &listener.local_addr().unwrap().to_string()).unwrap();
        for fault in [Some(PathFault::DropsLargePackets), Some(PathFault::Stalled), None] {
            let dialled = dial_around(&addr, Settings::default(), fault).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            for stream in [&dialled.stream, &accepted] {
                let segment = socket2::SockRef::from(stream).tcp_mss().unwrap();
                assert_eq!(segment <= 1200, fault == Some(PathFault::DropsLargePackets));
            }
        }
    }

    #[tokio::test]
    async fn a_conn_to_itself_leaves_its_port_free() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let addr = socket.local_addr().unwrap();
        let stream = socket.connect(addr).await.unwrap();
        let error = set_up(stream, &Settings::default()).expect_err("no conn");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        std::net::TcpListener::bind(addr).expect("a free port");
    }
}
