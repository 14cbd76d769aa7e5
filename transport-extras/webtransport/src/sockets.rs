//! The UDP sockets of listeners and dials.

use std::{io, net::SocketAddr, sync::Arc};

use quinn::{Endpoint, EndpointConfig, ServerConfig, TokioRuntime};
use rumormill_quic_socket::{KernelBuffers, Lease, UdpSocket, bind};

/// The sockets that only dial.
pub(crate) type DialSockets = rumormill_quic_socket::DialSockets<Endpoint>;

/// Keeps a socket that only dials available for further dials.
pub(crate) type SocketLease = Lease<Arc<Endpoint>>;

/// Binds a socket. It accepts connections only if there is a `server` configuration.
pub(crate) fn open(at: SocketAddr, server: Option<ServerConfig>) -> io::Result<Endpoint> {
    let socket = Arc::new(UdpSocket::new(bind(at, KERNEL_BUFFERS)?, MAX_PACKET_LEN, drop)?);
    Endpoint::new_with_abstract_socket(
        EndpointConfig::default(),
        server,
        socket,
        Arc::new(TokioRuntime),
    )
}

/// The largest packet that quinn's discovery of the path MTU tries by default.
const MAX_PACKET_LEN: u16 = 1452;
const KERNEL_BUFFERS: KernelBuffers = KernelBuffers { recv: Some(2 << 20), send: Some(2 << 20) };
