//! The fixture, which the author of a transport passes to the kit.

use std::{any::Any, fmt, future::Future, io, pin::Pin, sync::Arc};

use rumormill_transport_api::{Addr, AnyTransport, Transport};
use tokio::io::{AsyncRead, AsyncWrite};

/// A transport to test, and an address at which it can listen.
pub struct Fixture {
    pub(crate) transport: AnyTransport,
    /// Dials instead of `transport`.
    pub(crate) dial_from: Option<AnyTransport>,
    /// Replaces the instance that dials where a thousand conns are dialled at once.
    pub(crate) under_load: Option<AnyTransport>,
    pub(crate) listen: Addr,
    pub(crate) raw: Option<RawDialer>,
    /// Whether messages travel in a byte stream, to which a raw dialer could connect.
    pub(crate) has_raw_stream: bool,
    pub(crate) framing: Option<Encoder>,
    pub(crate) silent: Option<RawDialer>,
    pub(crate) paused: bool,
    /// Values that are dropped last, after the transport and its conns.
    pub(crate) keep: Vec<Box<dyn Any + Send>>,
}

/// A byte stream beneath a transport's messages.
pub trait RawStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> RawStream for S {}

pub(crate) type RawDialer = Arc<dyn Fn(Addr) -> RawDialFuture + Send + Sync>;
/// Returns the bytes of a message in the raw stream.
pub(crate) type Encoder = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;
type RawDialFuture = Pin<Box<dyn Future<Output = io::Result<Box<dyn RawStream>>> + Send>>;

impl Fixture {
    /// Creates a fixture from a transport and an address at which it can listen. The address has
    /// port 0 or is in a directory of this fixture's own, so that tests can run in parallel.
    ///
    /// # Panics
    /// If `listen` is not a valid address.
    pub fn new(transport: impl Transport, listen: &str) -> Self {
        let listen = listen.parse().unwrap_or_else(|error| panic!("{error}"));
        let transport = AnyTransport::new(transport);
        Self {
            transport,
            dial_from: None,
            under_load: None,
            listen,
            raw: None,
            has_raw_stream: true,
            framing: None,
            silent: None,
            paused: false,
            keep: Vec::new(),
        }
    }

    /// Sets a second instance of the transport, which makes all dials to the listeners of the first.
    /// A transport needs it if an instance cannot dial itself, as when its address is its key.
    #[must_use]
    pub fn dial_from(mut self, transport: impl Transport) -> Self {
        self.dial_from = Some(AnyTransport::new(transport));
        self
    }

    /// Sets how to connect to a listener beneath the transport's messages, but above its handshake:
    /// `.raw(|addr| TcpStream::connect(addr.rest().to_string()))`. The checks of hostile bytes need
    /// it.
    ///
    /// They write messages as [`FrameReader`](rumormill_transport_api::FrameReader) reads them. If
    /// the transport has a format of its own, set that, too, with [`framing`](Self::framing).
    #[must_use]
    pub fn raw<F, S>(mut self, dial: impl Fn(Addr) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: RawStream + 'static,
    {
        self.raw = Some(boxed(dial));
        self
    }

    /// Sets how the transport writes a message to the byte stream, for a format of its own. For
    /// messages as lines it is `.framing(|message| [message, b"\n"].concat())`.
    #[must_use]
    pub fn framing(mut self, encode: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static) -> Self {
        self.framing = Some(Arc::new(encode));
        self
    }

    /// States that no byte stream carries the messages of this transport, as in the memory of a
    /// process. The kit then does not report the lack of a [raw dialer](Self::raw).
    #[must_use]
    pub fn without_raw(mut self) -> Self {
        self.has_raw_stream = false;
        self
    }

    /// Sets how to connect to a listener beneath the transport's handshake, for transports that
    /// have one above a byte stream: TCP under TLS, for example. Without it, [`raw`](Self::raw) is
    /// used.
    #[must_use]
    pub fn silent<F, S>(mut self, dial: impl Fn(Addr) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: RawStream + 'static,
    {
        self.silent = Some(boxed(dial));
        self
    }

    /// Sets the transport for the check that dials a thousand conns at once. If a transport has a
    /// timeout for handshakes, a longer one keeps a busy machine from failing that check.
    ///
    /// With [`dial_from`](Self::dial_from), it replaces only the instance that dials.
    #[must_use]
    pub fn under_load(mut self, transport: impl Transport) -> Self {
        self.under_load = Some(AnyTransport::new(transport));
        self
    }

    /// Keeps `value` until the check is over: the directory of a socket file, for example.
    #[must_use]
    pub fn keep(mut self, value: impl Any + Send) -> Self {
        self.keep.push(Box::new(value));
        self
    }

    /// Lets time pass only when every task waits (tokio's paused clock), for transports whose only
    /// delays are timers of tokio.
    #[must_use]
    pub fn paused(mut self) -> Self {
        self.paused = true;
        self
    }
}

fn boxed<F, S>(dial: impl Fn(Addr) -> F + Send + Sync + 'static) -> RawDialer
where
    F: Future<Output = io::Result<S>> + Send + 'static,
    S: RawStream + 'static,
{
    Arc::new(move |addr| {
        let stream = dial(addr);
        Box::pin(async move { Ok(Box::new(stream.await?) as Box<dyn RawStream>) })
    })
}

impl fmt::Debug for Fixture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fixture").field("listen", &self.listen).finish_non_exhaustive()
    }
}
