//! Accepts connected streams.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    num::NonZeroUsize,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use rumormill_primitives::LogLimiter;
use rumormill_transport_api::{
    AcceptErrors, Addr, AddrUse, Counters, Error, EventLoop, EventLoops, HostPort, Result,
    bind_error, request_option,
};
use tokio::{
    net::{self, TcpStream},
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    ProxyProtocol, Settings,
    connected::{Connected, prepare},
    proxy_protocol::read_client,
};

/// A listening socket.
#[derive(Debug)]
pub struct ListeningSocket {
    socket: net::TcpListener,
    addr: Addr,
    settings: Settings,
    counters: Arc<Counters>,
    event_loops: Option<EventLoops>,
    proxies: ProxyProtocol,
    /// The streams of proxies whose header is being read.
    headers: JoinSet<HeaderResult>,
    missing_headers: LogLimiter<io::ErrorKind>,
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
        Ok(Self {
            socket,
            addr,
            settings,
            counters,
            event_loops: None,
            proxies: ProxyProtocol::default(),
            headers: JoinSet::new(),
            missing_headers: LogLimiter::new(2),
        })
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

    /// Reads the header of the PROXY protocol from these proxies. [`Connected::peer`] is then their client.
    #[must_use]
    pub fn with_proxy_protocol(self, proxies: ProxyProtocol) -> Self {
        Self { proxies, ..self }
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
            let next = poll_fn(|cx| match self.poll_headers(cx) {
                Some(connected) => Poll::Ready(Next::Proxied(connected)),
                None if self.headers.len() >= MAX_PENDING_HEADERS => Poll::Pending,
                None => self.poll_accept(cx).map(Next::Accepted),
            });
            let accepted = match next.await {
                Next::Accepted(accepted) => accepted,
                Next::Proxied(connected) => return Ok(connected),
            };
            let set_up = |connected| self.set_up(connected).map_err(map_peer_gone);
            match accepted.and_then(set_up) {
                Ok(connected) if self.proxies.lists(connected.peer.ip()) => {
                    self.headers.spawn(with_client(connected));
                }
                Ok(connected) => return Ok(connected),
                Err(error) if errors.concerns_conn(&error) => self.counters.conns_vanished.add(1),
                Err(error) => return Err(Error::io(format!("accepting at {}", self.addr), error)),
            }
        }
    }

    /// Returns the next stream whose header has arrived. Those that have failed are counted.
    fn poll_headers(&mut self, cx: &mut Context<'_>) -> Option<Connected> {
        while let Poll::Ready(Some(read)) = self.headers.poll_join_next(cx) {
            match read {
                Ok(Ok(connected)) => return Some(connected),
                Ok(Err((from, kind @ (io::ErrorKind::InvalidData | io::ErrorKind::TimedOut)))) => {
                    if let Some(unlogged) = self.missing_headers.admit(kind, Instant::now()) {
                        tracing::warn!(
                            %from, at = %self.addr,
                            "an address in the option proxy_protocol sends no header of the PROXY \
                             protocol; turn it on in the proxy, or remove the address{unlogged}"
                        );
                    }
                }
                // Health checks connect and leave.
                Ok(Err(_)) | Err(_) => (),
            }
            self.counters.conns_vanished.add(1);
        }
        None
    }

    /// Accepts a stream, which tokio registers in the runtime that is entered.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<Accepted>> {
        let event_loop = self.event_loops.as_ref().map(EventLoops::idlest);
        let _entered = event_loop.map(|event_loop| event_loop.runtime().enter());
        let (stream, peer) = ready!(self.socket.poll_accept(cx))?;
        Poll::Ready(Ok((stream, peer, event_loop.cloned())))
    }

    fn set_up(&self, (stream, peer, event_loop): Accepted) -> io::Result<Connected> {
        let local = stream.local_addr()?;
        let connected = Connected { stream, local, peer, is_proxied: false, event_loop };
        prepare(&connected, &self.settings);
        Ok(connected)
    }
}

type Accepted = (TcpStream, SocketAddr, Option<EventLoop>);

/// The stream, or the address of the proxy and why it has sent no header.
type HeaderResult = std::result::Result<Connected, (SocketAddr, io::ErrorKind)>;

enum Next {
    Accepted(io::Result<Accepted>),
    Proxied(Connected),
}

/// Replaces the address of a proxy by that of its client.
async fn with_client(mut connected: Connected) -> HeaderResult {
    match timeout(HEADER_TIMEOUT, read_client(&mut connected.stream)).await {
        Ok(Ok(client)) => {
            Ok(Connected { peer: client.unwrap_or(connected.peer), is_proxied: true, ..connected })
        }
        Ok(Err(error)) => Err((connected.peer, error.kind())),
        Err(_) => Err((connected.peer, io::ErrorKind::TimedOut)),
    }
}

fn bind(at: SocketAddr, settings: Settings) -> io::Result<(net::TcpListener, SocketAddr)> {
    let socket = settings.socket(at)?;
    // Without this option the address stays in use for a minute after conns of an earlier listener
    // have ended. On Windows it would let two listeners share the address.
    if cfg!(unix) {
        request_option("SO_REUSEADDR", socket.set_reuseaddr(true));
    }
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

/// How long a proxy may take to send its header.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// While so many headers are awaited, further dialers wait in the backlog of the kernel.
const MAX_PENDING_HEADERS: usize = 1024;
