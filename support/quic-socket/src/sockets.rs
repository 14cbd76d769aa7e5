//! UDP sockets, and those that dials share.

use std::{
    borrow::Borrow,
    future::Future,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use quinn::Endpoint;
use rumormill_transport_api::{PathFault, request_buffer_size};
use socket2::{Domain, Protocol, Socket, Type};

use crate::dial_ports::{DialPorts, Lease};

/// The sizes of a socket's buffers in bytes. `None` keeps the kernel's default.
// Complete: a socket has two buffers.
#[derive(Clone, Copy, Debug)]
pub struct KernelBuffers {
    /// The size of the receive buffer.
    pub recv: Option<u32>,
    /// The size of the send buffer.
    pub send: Option<u32>,
}

/// Binds a socket. A system with a lower limit gives it smaller buffers.
///
/// # Errors
/// If the system has no socket left, or cannot bind the address.
pub fn bind(at: SocketAddr, buffers: KernelBuffers) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    if let Some(bytes) = buffers.recv {
        request_buffer_size("recv_buffer", bytes as usize, |size| {
            socket.set_recv_buffer_size(size)
        });
    }
    if let Some(bytes) = buffers.send {
        request_buffer_size("send_buffer", bytes as usize, |size| {
            socket.set_send_buffer_size(size)
        });
    }
    // No option to reuse the address is set: for UDP it would let another process take it.
    socket.bind(&at.into())?;
    Ok(socket.into())
}

/// The sockets of a transport that only dial.
pub struct DialSockets<S>(DialPorts<Arc<S>>);

impl<S: Borrow<Endpoint>> DialSockets<S> {
    /// Returns the socket for a dial of `remote`. If it has to be a new one, `open` gets the address to bind.
    ///
    /// QUIC finds the MTU by itself, so a new flow is the only remedy for any `fault`.
    ///
    /// # Errors
    /// Those of `open`.
    pub fn lease(
        &self,
        remote: SocketAddr,
        fault: Option<PathFault>,
        open: impl FnOnce(SocketAddr) -> io::Result<S>,
    ) -> io::Result<Lease<Arc<S>>> {
        let open = || open(any_port_towards(remote)).map(Arc::new);
        // A socket whose runtime was shut down does not work in the next one.
        self.0.lease(remote, fault, |socket| is_driven(S::borrow(socket)), open)
    }
}

impl<S> Default for DialSockets<S> {
    fn default() -> Self {
        Self(DialPorts::default())
    }
}

pub(crate) fn any_port_towards(remote: SocketAddr) -> SocketAddr {
    match remote {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

/// Whether the task of a socket that only dials still runs.
fn is_driven(endpoint: &Endpoint) -> bool {
    // It accepts nothing, so `accept` is ready only if the task has ended.
    let mut context = Context::from_waker(Waker::noop());
    !matches!(pin!(endpoint.accept()).poll(&mut context), Poll::Ready(None))
}
