//! Accepts conns.

use std::{fmt, future::poll_fn, io, sync::Arc};

use rumormill_transport_api::{
    Addr, AddrUse, Conn, Counters, Error, HostPort, Listener, Result, bind_error,
};
use tokio::task::coop;

use crate::{
    Gate, Settings,
    conn::{self, UdpReader, UdpWriter},
    conn_inner::ConnInner,
    demux::AcceptState,
    socket::Socket,
};

/// The [`Listener`] of conns over UDP.
pub struct UdpListener {
    scheme: &'static str,
    socket: Arc<Socket>,
    addr: Addr,
    settings: Settings,
}

impl UdpListener {
    /// Binds the first address of the host that can be bound.
    pub(crate) async fn bind(
        scheme: &'static str,
        at: &Addr,
        settings: Settings,
        counters: &Arc<Counters>,
        gate: Option<Arc<dyn Gate>>,
    ) -> Result<Self> {
        let mut result = Err(io::ErrorKind::NotFound.into());
        let locals = HostPort::parse_for(at, AddrUse::Listen)?.resolve().await;
        for local in locals.map_err(|source| Error::io(format!("resolving {at}"), source))? {
            let accept = AcceptState::Open { listener: None, gate: gate.clone() };
            result = Socket::open(local, settings, counters.clone(), accept)
                .map_err(|source| bind_error(local, source));
            if result.is_ok() {
                break;
            }
        }
        let socket = result.map_err(|source| failure(at, source))?;
        Ok(Self { scheme, addr: conn::addr(scheme, socket.local())?, socket, settings })
    }

    pub(crate) fn socket(&self) -> &Arc<Socket> {
        &self.socket
    }
}

impl Listener for UdpListener {
    type Reader = UdpReader;
    type Writer = UdpWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<UdpReader, UdpWriter>> {
        // Cancel-safe: a conn leaves the backlog in the poll that returns it.
        let accept = poll_fn(|cx| ConnInner::poll_accept(&self.socket, cx, self.settings));
        conn::accepted(self.scheme, coop::cooperative(accept).await?)
    }
}

impl Drop for UdpListener {
    fn drop(&mut self) {
        self.socket.demux().stop_accepting();
    }
}

impl fmt::Debug for UdpListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UdpListener").field("addr", &self.addr).finish_non_exhaustive()
    }
}

fn failure(at: &Addr, source: io::Error) -> Error {
    match source.kind() {
        io::ErrorKind::AddrInUse => Error::InUse { addr: at.clone() },
        _ => Error::io(format!("listening at {at}"), source),
    }
}
