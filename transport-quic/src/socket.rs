//! A bound socket and its connections.

use std::{
    future::Future,
    io,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use quinn::{Connection, Endpoint, ServerConfig};
use rumormill_transport_api::request_buffer_size;
use rumormill_transport_api::{Addr, Result};
use socket2::{Domain, Protocol, Type};

use crate::{
    FACTORY, Settings, config, conn_cache::ConnCache, runtime::Runtime,
    stateless_reset::ResetSecret, udp_socket::UdpSocket,
};

/// A socket that stays open as long as this value or a connection over it lives.
pub(crate) struct Socket {
    endpoint: Endpoint,
    local: SocketAddr,
    conn_cache: ConnCache,
}

impl Socket {
    /// Binds `at`. It accepts connections only if there is a `server` configuration. Connections that
    /// are dialled from it have packets of up to `dial_mtu`.
    pub(crate) fn open(
        at: SocketAddr,
        settings: &Settings,
        dial_mtu: u16,
        resets: &ResetSecret,
        server: Option<ServerConfig>,
    ) -> io::Result<Self> {
        let socket = bind(at, settings)?;
        let local = socket.local_addr()?;
        let config = config::endpoint(settings, resets, local, server.is_some())?;
        let socket = Arc::new(UdpSocket::new(socket, settings.mtu.max(dial_mtu))?);
        let runtime = Arc::new(Runtime);
        let endpoint = Endpoint::new_with_abstract_socket(config, server, socket, runtime)?;
        Ok(Self { endpoint, local, conn_cache: ConnCache::default() })
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(crate) fn local(&self) -> SocketAddr {
        self.local
    }

    pub(crate) fn conn_cache(&self) -> &ConnCache {
        &self.conn_cache
    }

    /// Whether the task of a socket that only dials still runs. It ends with its runtime, and the
    /// socket does not work without it.
    pub(crate) fn is_driven(&self) -> bool {
        // This socket accepts nothing, so `accept` is ready only if the task has ended.
        let mut context = Context::from_waker(Waker::noop());
        !matches!(pin!(self.endpoint.accept()).poll(&mut context), Poll::Ready(None))
    }
}

/// Returns an address of this transport.
pub(crate) fn addr(socket_addr: SocketAddr) -> Result<Addr> {
    Addr::new(FACTORY.scheme, &socket_addr.to_string())
}

/// Returns both addresses of a connection that was accepted by the socket at `local`.
pub(crate) fn addrs(mut local: SocketAddr, connection: &Connection) -> Result<(Addr, Addr)> {
    // For a listener on all interfaces, this is the address that the dialer has used.
    if let Some(ip) = connection.local_ip().filter(|_| local.ip().is_unspecified()) {
        local.set_ip(ip);
    }
    Ok((addr(local)?, addr(connection.remote_address())?))
}

/// Returns the source address of packets to `remote` from a socket that is bound to `local`. It
/// fails if there is no route.
///
/// Connecting a datagram socket makes the system look up the route, and sends nothing.
pub(crate) fn source_towards(local: SocketAddr, remote: SocketAddr) -> io::Result<SocketAddr> {
    if !local.ip().is_unspecified() {
        return Ok(local);
    }
    // Without a descriptor for the lookup, the bound address has to do.
    let Ok(probe) = std::net::UdpSocket::bind((local.ip(), 0)) else { return Ok(local) };
    probe.connect(remote)?;
    let mut source = probe.local_addr()?;
    source.set_port(local.port());
    Ok(source)
}

fn bind(at: SocketAddr, settings: &Settings) -> io::Result<std::net::UdpSocket> {
    let socket = socket2::Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    if let Some(bytes) = settings.recv_buffer {
        request_buffer_size("recv_buffer", bytes as usize, |size| {
            socket.set_recv_buffer_size(size)
        });
    }
    if let Some(bytes) = settings.send_buffer {
        request_buffer_size("send_buffer", bytes as usize, |size| {
            socket.set_send_buffer_size(size)
        });
    }
    // No option to reuse the address is set: for UDP it would let another process take it.
    socket.bind(&at.into())?;
    Ok(socket.into())
}
