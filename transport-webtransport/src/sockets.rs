//! UDP sockets, and those that dials share.

use std::{
    future::Future,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use quinn::{Endpoint, EndpointConfig, ServerConfig, TokioRuntime};
use rumormill_transport_api::{
    PathFault,
    dial_ports::{DialPorts, Lease},
    request_buffer_size,
};
use socket2::{Domain, Protocol, Socket, Type};

/// The sockets that only dial.
#[derive(Debug, Default)]
pub(crate) struct DialSockets(DialPorts<Endpoint>);

/// Keeps a socket that only dials available for further dials.
pub(crate) type SocketLease = Lease<Endpoint>;

impl DialSockets {
    /// Returns the socket for a dial of `remote`, which has a new flow after a `fault`.
    pub(crate) fn towards(
        &self,
        remote: SocketAddr,
        fault: Option<PathFault>,
    ) -> io::Result<SocketLease> {
        // A socket whose runtime was shut down does not work in the next one.
        self.0.lease(remote, fault, is_driven, || open_towards(remote))
    }
}

/// Binds a socket with a new port, for dials to `remote`.
fn open_towards(remote: SocketAddr) -> io::Result<Endpoint> {
    match remote {
        SocketAddr::V4(_) => open((Ipv4Addr::UNSPECIFIED, 0).into(), None),
        SocketAddr::V6(_) => open((Ipv6Addr::UNSPECIFIED, 0).into(), None),
    }
}

/// Whether the task of a socket that only dials still runs.
fn is_driven(endpoint: &Endpoint) -> bool {
    // It accepts nothing, so `accept` is ready only if the task has ended.
    let mut context = Context::from_waker(Waker::noop());
    !matches!(pin!(endpoint.accept()).poll(&mut context), Poll::Ready(None))
}

/// Binds a socket. It accepts connections only if there is a `server` configuration.
pub(crate) fn open(at: SocketAddr, server: Option<ServerConfig>) -> io::Result<Endpoint> {
    let socket = Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    request_buffer_size("recv_buffer", KERNEL_BUFFER, |size| socket.set_recv_buffer_size(size));
    request_buffer_size("send_buffer", KERNEL_BUFFER, |size| socket.set_send_buffer_size(size));
    // No option to reuse the address is set: for UDP it would let another process take it.
    socket.bind(&at.into())?;
    Endpoint::new(EndpointConfig::default(), server, socket.into(), Arc::new(TokioRuntime))
}

/// The size of both buffers of the kernel, in bytes. A system with a lower limit gets less.
const KERNEL_BUFFER: usize = 2 << 20;
