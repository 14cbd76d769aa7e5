//! A bound socket and its connections.

use std::{borrow::Borrow, io, net::SocketAddr, sync::Arc};

use quinn::{Connection, Endpoint, ServerConfig};
use rumormill_quic_socket::{KernelBuffers, UdpSocket, bind};
use rumormill_transport_api::{Addr, Result};

use crate::{
    FACTORY, Settings, config,
    conn_cache::ConnCache,
    runtime::{Runtime, turn},
    stateless_reset::ResetSecret,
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
        let buffers = KernelBuffers { recv: settings.recv_buffer, send: settings.send_buffer };
        let socket = bind(at, buffers)?;
        let local = socket.local_addr()?;
        let config = config::endpoint(settings, resets, local, server.is_some())?;
        let socket =
            Arc::new(UdpSocket::new(socket, settings.mtu.max(dial_mtu), turn::count_bytes)?);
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
}

impl Borrow<Endpoint> for Socket {
    fn borrow(&self) -> &Endpoint {
        &self.endpoint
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
