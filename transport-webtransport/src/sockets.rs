//! UDP sockets, and those that dials share.

use std::{
    future::Future,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use quinn::{Endpoint, EndpointConfig, ServerConfig, TokioRuntime};
use rumormill_transport_api::{request_buffer_size, sync::Mutex};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::time::Instant;

/// The sockets that only dial, one for each family of addresses. The first dial that needs one opens it.
#[derive(Debug, Default)]
pub(crate) struct DialSockets {
    v4: Mutex<Option<Endpoint>>,
    v6: Mutex<Option<Endpoint>>,
}

/// The sockets of the latest redials. One fault often stalls the connections to many peers, which then share them.
#[derive(Debug, Default)]
pub(crate) struct FreshSockets(Mutex<Option<(Instant, DialSockets)>>);

impl FreshSockets {
    /// Returns a socket for dials to `remote`, whose port was not in use a moment ago.
    pub(crate) fn towards(&self, remote: SocketAddr) -> io::Result<Endpoint> {
        let mut fresh = self.0.lock();
        fresh.take_if(|(since, _)| since.elapsed() >= MAX_FRESH_AGE);
        let (_, sockets) = fresh.get_or_insert_with(|| (Instant::now(), DialSockets::default()));
        sockets.towards(remote)
    }
}

impl DialSockets {
    /// Returns the socket for dials to `remote`.
    pub(crate) fn towards(&self, remote: SocketAddr) -> io::Result<Endpoint> {
        let mut socket = self.slot(remote).lock();
        // A socket whose runtime was shut down does not work in the next one.
        if let Some(endpoint) = socket.as_ref().filter(|endpoint| is_driven(endpoint)) {
            return Ok(endpoint.clone());
        }
        Ok(socket.insert(open_towards(remote)?).clone())
    }

    /// Lets later dials use a socket that has reached `remote`. The former one is closed with its last connection.
    pub(crate) fn replace(&self, remote: SocketAddr, socket: Endpoint) {
        *self.slot(remote).lock() = Some(socket);
    }

    fn slot(&self, remote: SocketAddr) -> &Mutex<Option<Endpoint>> {
        if remote.is_ipv4() { &self.v4 } else { &self.v6 }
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

/// How long redials share a new socket. By default, an endpoint takes longer to notice that this one stalls, too.
const MAX_FRESH_AGE: Duration = Duration::from_millis(1500);
