//! Accepts connected streams.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    num::NonZeroUsize,
    sync::Arc,
    task::{Context, Poll, ready},
};

use rumormill_transport_api::{
    AcceptErrors, Addr, AddrUse, Counters, Error, EventLoop, EventLoops, HostPort, Result,
    bind_error,
};
use tokio::net::{self, TcpStream};

use crate::{
    Settings,
    connected::{Connected, prepare},
};

/// A listening socket.
#[derive(Debug)]
pub struct ListeningSocket {
    socket: net::TcpListener,
    addr: Addr,
    settings: Settings,
    counters: Arc<Counters>,
    event_loops: Option<EventLoops>,
}

impl ListeningSocket {
    /// Binds the first address of the host that can be bound. Its [`addr`](Self::addr) gets the
    /// scheme `scheme`.
    ///
    /// # Errors
    /// [`Error::Address`] if `at` has no host and port, [`Error::InUse`] if the address is taken,
    /// [`Error::Io`] for the rest.
    pub async fn bind(
        scheme: &str,
        at: &Addr,
        settings: Settings,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let addrs = HostPort::parse_for_stream(at, AddrUse::Listen)?.resolve().await;
        let addrs = addrs.map_err(|e| failure(at, e))?;
        let mut result = Err(io::ErrorKind::NotFound.into());
        for addr in addrs {
            result = bind(addr, settings).map_err(|source| bind_error(addr, source));
            if result.is_ok() {
                break;
            }
        }
        let (socket, bound) = result.map_err(|e| failure(at, e))?;
        let addr = Addr::new(scheme, &bound.to_string())?;
        Ok(Self { socket, addr, settings, counters, event_loops: None })
    }

    /// Starts so many event loops, and registers each stream in one of them.
    ///
    /// # Errors
    /// [`Error::Io`] if the system refuses a thread or a descriptor.
    pub fn with_event_loops(self, count: Option<NonZeroUsize>) -> Result<Self> {
        let doing = || format!("starting the event loops of {}", self.addr);
        let event_loops = count.map(EventLoops::start).transpose();
        Ok(Self { event_loops: event_loops.map_err(|e| Error::io(doing(), e))?, ..self })
    }

    /// Returns the address as bound.
    pub fn addr(&self) -> &Addr {
        &self.addr
    }

    /// Returns the next connected stream. Streams whose peer has already left are counted and
    /// skipped. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::Io`] for an error of this side, such as a lack of descriptors.
    pub async fn accept(&mut self) -> Result<Connected> {
        let mut errors = AcceptErrors::default();
        loop {
            // Cancel-safe: it accepts a stream or none, and nothing is awaited after it.
            let accepted = poll_fn(|cx| self.poll_accept(cx)).await;
            let set_up = |connected| self.set_up(connected).map_err(map_peer_gone);
            match accepted.and_then(set_up) {
                Ok(connected) => return Ok(connected),
                Err(error) if errors.concerns_conn(&error) => self.counters.conns_vanished.add(1),
                Err(error) => return Err(Error::io(format!("accepting at {}", self.addr), error)),
            }
        }
    }

    /// Accepts a stream, which tokio registers in the runtime that is entered.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<Accepted>> {
        let event_loop = self.event_loops.as_ref().map(EventLoops::idlest);
        let _entered = event_loop.map(|event_loop| event_loop.runtime().enter());
        let (stream, peer) = ready!(self.socket.poll_accept(cx))?;
        Poll::Ready(Ok((stream, peer, event_loop.cloned())))
    }

    fn set_up(&self, (stream, peer, event_loop): Accepted) -> io::Result<Connected> {
        let connected = Connected { local: stream.local_addr()?, stream, peer, event_loop };
        prepare(&connected, &self.settings)?;
        Ok(connected)
    }
}

type Accepted = (TcpStream, SocketAddr, Option<EventLoop>);

fn bind(at: SocketAddr, settings: Settings) -> io::Result<(net::TcpListener, SocketAddr)> {
    let socket = settings.socket(at)?;
    // Without this option the address stays in use for a minute after conns of an earlier listener
    // have ended. On Windows it would let two listeners share the address.
    #[cfg(unix)]
    socket.set_reuseaddr(true)?;
    socket.bind(at)?;
    let listener = socket.listen(settings.backlog)?;
    let bound = listener.local_addr()?;
    Ok((listener, bound))
}

/// Maps the error with which some systems (macOS) fail to set up a conn whose peer has left. The
/// same error from `accept` means that the listening socket is unusable, and must be reported.
fn map_peer_gone(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidInput => io::ErrorKind::NotConnected.into(),
        _ => error,
    }
}

fn failure(at: &Addr, source: io::Error) -> Error {
    match source.kind() {
        io::ErrorKind::AddrInUse => Error::InUse { addr: at.clone() },
        _ => Error::io(format!("listening at {at}"), source),
    }
}
