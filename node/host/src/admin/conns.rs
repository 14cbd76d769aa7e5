//! Accepts and serves the conns of the admin server, and bounds their number and duration.
//!
//! The oldest one that has sent no request, or one without a token, makes room for a new one, so attackers cannot keep
//! out a probe. Those that are kept alive have a limit of their own, so none is closed just when it is used again.

mod client_stream;
mod idle;

use std::{
    convert::Infallible,
    io,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use hyper::{
    HeaderMap, Request, Response, Version,
    body::{Body as _, Incoming},
    header::{CONNECTION, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_transport_api::warn_if_descriptors_are_exhausted;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tracing::{debug, warn};

use self::{
    client_stream::ClientStream,
    idle::{IdleConn, IdleConns},
};
use super::{
    counters::{AdminCounters, add},
    response::Body,
    tcp_table::SocketId,
};
use crate::admin::server::SHUTDOWN_TIMEOUT;

/// A listener of the admin server.
pub(crate) trait AdminListener: Send + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;
    const INGRESS: Ingress;
    /// Whether a client can end its sending direction, and still read.
    const HAS_HALF_CLOSE: bool = true;
    fn accept(&mut self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
    /// Returns the socket of a conn whose client can be cut off from the node.
    fn socket_id(_stream: &Self::Stream) -> Option<SocketId> {
        None
    }
}

/// The listener that has accepted a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ingress {
    /// The Unix socket that the group of the process can open.
    ServiceSocket,
    /// The Unix socket or the named pipe, whose permissions exclude other users.
    Socket,
    /// TCP, where any host may connect.
    Tcp,
}

impl Ingress {
    /// Conns at a time, beside those that count against [another limit](Conn::replace_permit). A further one
    /// replaces the oldest idle conn.
    pub(crate) fn max_conns(self) -> usize {
        let min = match self {
            Self::ServiceSocket | Self::Socket => 64,
            // So many conns of a flood are replaced in each grace, ahead of a probe in the backlog.
            Self::Tcp => 256,
        };
        // A client may open all conns of a burst before its first request. But a flood must leave descriptors for peers.
        #[cfg(unix)]
        let descriptors = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        #[cfg(not(unix))]
        let descriptors = None;
        descriptors.map_or(MAX_CONNS, |descriptors: u64| descriptors / 4).clamp(min, MAX_CONNS)
            as usize
    }

    /// How long a conn without a request keeps its permit while a further conn waits for one.
    fn grace(self) -> Duration {
        match self {
            // Only chosen users can connect, who may run many commands at once.
            Self::ServiceSocket | Self::Socket => Duration::from_secs(1),
            // Any host may connect, and a flood of conns is likely an attack.
            Self::Tcp => Duration::from_millis(100),
        }
    }
}

/// A socket whose clients are services.
#[derive(Debug)]
pub(crate) struct ServiceListener<L>(pub(crate) L);

impl<L: AdminListener> AdminListener for ServiceListener<L> {
    type Stream = L::Stream;
    const INGRESS: Ingress = Ingress::ServiceSocket;
    const HAS_HALF_CLOSE: bool = L::HAS_HALF_CLOSE;

    fn accept(&mut self) -> impl Future<Output = io::Result<L::Stream>> + Send {
        self.0.accept()
    }
}

impl AdminListener for TcpListener {
    type Stream = TcpStream;
    const INGRESS: Ingress = Ingress::Tcp;

    async fn accept(&mut self) -> io::Result<TcpStream> {
        let (stream, _) = Self::accept(self).await?;
        // Events are sent without delay, and keepalive finds clients that have vanished from an
        // idle conn. Both options can fail only for a conn that is closed already.
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
        stream.set_nodelay(true).unwrap_or_default();
        SockRef::from(&stream).set_tcp_keepalive(&keepalive).unwrap_or_default();
        Ok(stream)
    }

    #[cfg(target_os = "linux")]
    fn socket_id(stream: &TcpStream) -> Option<SocketId> {
        Some(SocketId(rustix::fs::fstat(stream).ok()?.st_ino))
    }
}

/// Answers the requests of all conns.
pub(crate) trait RequestHandler: Send + Sync + 'static {
    fn counters(&self) -> &AdminCounters;
    /// Whether the conn of a request keeps its permit while further conns wait for one.
    fn is_trusted(&self, _ingress: Ingress, _headers: &HeaderMap) -> bool {
        true
    }
    /// Returns the response to a request, and [sets the timeouts](Conn::set_timeout) of its conn.
    fn handle(
        &self,
        request: Request<Incoming>,
        conn: &Conn,
    ) -> impl Future<Output = Response<Body>> + Send;
}

/// One conn, as its requests and its timer share it.
pub(crate) struct Conn {
    pub(crate) ingress: Ingress,
    pub(crate) socket: Option<SocketId>,
    pub(crate) deadline: watch::Sender<Option<Instant>>,
    /// When the timer next reads the deadline; `None` if it waits to be woken.
    wakes_at: Mutex<Option<Instant>>,
    idle: IdleConn,
    permit: Mutex<Box<dyn Send>>,
    has_request: AtomicBool,
    /// Whether the last request has its response, and a further one may follow.
    is_kept: AtomicBool,
    is_write_blocked: AtomicBool,
    /// Whether a handler is running, so that the next bytes for the client begin a response.
    is_handling: AtomicBool,
    /// When a response without an end has begun, which is the last one of its conn.
    stream_start: OnceLock<Instant>,
}

/// Serves conns until `shutdown`. Open requests then have [`SHUTDOWN_TIMEOUT`] to get their
/// response.
pub(crate) async fn serve<L: AdminListener, H: RequestHandler>(
    mut listener: L,
    handler: Arc<H>,
    mut shutdown: watch::Receiver<bool>,
) {
    let permits = Arc::new(Semaphore::new(L::INGRESS.max_conns()));
    let shared = Arc::new(Shared {
        handler,
        kept_alive: Arc::new(Semaphore::new(L::INGRESS.max_conns() / 4)),
        shutdown: shutdown.clone(),
        last_warning: Mutex::default(),
    });
    let idle_conns = Arc::<IdleConns>::default();
    let mut conns = JoinSet::new();
    let accepting = async {
        loop {
            let stream = match listener.accept().await {
                Ok(stream) => stream,
                Err(error) => {
                    // Most likely the process has no file descriptors left, until other conns end.
                    if !warn_if_descriptors_are_exhausted(&error) {
                        debug!(%error, "the admin API cannot accept a conn");
                    }
                    sleep_until(Instant::now() + ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let permit = idle_conns.acquire_permit(&permits, L::INGRESS.grace()).await;
            while conns.try_join_next().is_some() {}
            conns.spawn(boxed(shared.clone().serve_conn::<L>(stream, idle_conns.insert(), permit)));
        }
    };
    tokio::select! {
        biased;
        _ = shutdown.wait_for(|is_shutdown| *is_shutdown) => (),
        () = accepting => (),
    }
    drop(listener);
    idle_conns.evict_all();
    // Dropping `conns` cuts off those that are still open after the timeout.
    let ended = async { while conns.join_next().await.is_some() {} };
    timeout(SHUTDOWN_TIMEOUT, ended).await.unwrap_or_default();
}

/// What the conns of one listener share.
struct Shared<H> {
    handler: Arc<H>,
    /// For the conns that wait for a further request. Without a permit, a conn ends with its response.
    kept_alive: Arc<Semaphore>,
    shutdown: watch::Receiver<bool>,
    /// When a timeout was last logged as a warning.
    last_warning: Mutex<Option<Instant>>,
}

/// Why a conn has ended.
enum End {
    Closed,
    Evicted,
    TimedOut,
}

impl<H: RequestHandler> Shared<H> {
    async fn serve_conn<L: AdminListener>(
        self: Arc<Self>,
        mut stream: L::Stream,
        idle: IdleConn,
        permit: OwnedSemaphorePermit,
    ) {
        let _gauge = self.handler.counters().conn();
        let conn = Conn {
            ingress: L::INGRESS,
            socket: L::socket_id(&stream),
            idle,
            permit: Mutex::new(Box::new(permit)),
            deadline: watch::Sender::new(Some(Instant::now() + HEADER_TIMEOUT)),
            wakes_at: Mutex::default(),
            has_request: AtomicBool::new(false),
            is_kept: AtomicBool::new(false),
            is_write_blocked: AtomicBool::new(false),
            is_handling: AtomicBool::new(false),
            stream_start: OnceLock::new(),
        };
        let serving = async {
            let stream = ClientStream::<L>::new(&mut stream, &conn);
            let service = service_fn(|request| {
                // Not in the future, since hyper reads on before it polls that.
                conn.has_request.store(true, Relaxed);
                conn.is_kept.store(false, Relaxed);
                conn.is_handling.store(true, Relaxed);
                self.respond(request, &conn)
            });
            let mut http = http1::Builder::new();
            http.max_buf_size(MAX_HEADER_BYTES);
            let mut http = pin!(http.serve_connection(TokioIo::new(stream), service));
            let mut shutdown = self.shutdown.clone();
            tokio::select! {
                biased;
                result = &mut http => return result,
                _ = shutdown.wait_for(|is_shutdown| *is_shutdown) => http.as_mut().graceful_shutdown(),
            }
            http.await
        };
        let end = tokio::select! {
            biased;
            end = conn.expired() => end,
            () = conn.idle.evicted() => End::Evicted,
            // An error concerns the client alone, which sees it, too.
            _ = serving => End::Closed,
        };
        match (end, conn.has_request.load(Relaxed)) {
            (End::Closed, _) => return,
            (End::Evicted, true) => (),
            (End::Evicted, false) => {
                drop(timeout(Duration::ZERO, stream.write_all(EVICTED.as_bytes())).await);
            }
            (End::TimedOut, true) => self.log_timeout(conn.ingress),
            // Browsers open conns in advance.
            (End::TimedOut, false) => {
                debug!("the admin API has closed a conn that sent no request in time")
            }
        }
        add(&self.handler.counters().turned_away, 1);
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        conn: &Conn,
    ) -> Result<Response<Body>, Infallible> {
        let is_trusted = self.handler.is_trusted(conn.ingress, request.headers());
        if is_trusted {
            conn.idle.mark_active();
        }
        let wants_more = wants_keep_alive(&request);
        let mut response = self.handler.handle(request, conn).await;
        conn.is_handling.store(false, Relaxed);
        let is_stream = response.body().size_hint().upper().is_none();
        if is_stream {
            conn.stream_start.get_or_init(Instant::now);
        }
        let is_last = is_stream || response.headers().contains_key(CONNECTION);
        if is_trusted
            && wants_more
            && !is_last
            && let Ok(kept) = self.kept_alive.clone().try_acquire_owned()
        {
            conn.replace_permit(kept);
            conn.is_kept.store(true, Relaxed);
            response.headers_mut().insert("keep-alive", HeaderValue::from_static(KEEP_ALIVE_HINT));
        } else {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }

    fn log_timeout(&self, listener: Ingress) {
        let text = "the admin API has closed a conn whose client did not send its body or read its response in time";
        let mut last = self.last_warning.lock();
        if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            warn!(?listener, "{text}");
        } else {
            debug!(?listener, "{text}");
        }
    }
}

impl Conn {
    /// Sets how long the client may take to send or read the next part. A handler with its own deadline sets `None`.
    pub(crate) fn set_timeout(&self, timeout: Option<Duration>) {
        let due = timeout.map(|timeout| Instant::now() + timeout);
        self.deadline.send_if_modified(|deadline| {
            *deadline = due;
            // The timer runs in this task, and a task that wakes itself wakes another thread, too. So a timer that
            // is early costs less than one for each request.
            due.is_some_and(|due| self.wakes_at.lock().is_none_or(|wakes_at| due < wakes_at))
        });
    }

    /// Lets the conn count against another limit, which makes room for a further conn of its listener.
    pub(crate) fn replace_permit(&self, permit: impl Send + 'static) {
        *self.permit.lock() = Box::new(permit);
    }

    /// Whether the response to the last request is not written yet.
    fn owes_response(&self) -> bool {
        (self.has_request.load(Relaxed) && !self.is_kept.load(Relaxed))
            || self.is_write_blocked.load(Relaxed)
    }

    /// Waits until the client has missed a deadline, or has left the conn idle for too long.
    async fn expired(&self) -> End {
        let mut deadline = self.deadline.subscribe();
        loop {
            let now = Instant::now();
            let wakes_at = match *deadline.borrow_and_update() {
                None => None,
                Some(due) if due > now => Some(due),
                Some(_) if !self.is_kept.load(Relaxed) || self.is_write_blocked.load(Relaxed) => {
                    return End::TimedOut;
                }
                // The next request sets a deadline.
                Some(due) if due + IDLE_TIMEOUT > now => Some(due + IDLE_TIMEOUT),
                Some(_) => return End::Closed,
            };
            *self.wakes_at.lock() = wakes_at;
            match wakes_at {
                Some(wakes_at) => _ = timeout_at(wakes_at, deadline.changed()).await,
                None => _ = deadline.changed().await,
            }
        }
    }
}

/// Whether a client expects its conn to stay open.
fn wants_keep_alive(request: &Request<Incoming>) -> bool {
    let headers = request.headers();
    let has = |option: &str| {
        let values = headers.get_all(CONNECTION).iter().filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.split(','))
            .any(|item| item.trim().eq_ignore_ascii_case(option))
    };
    !has("close") && (request.version() == Version::HTTP_11 || has("keep-alive"))
}

/// The conns of a listener if the process has enough descriptors. That is twice the calls to one destination that may run or wait.
const MAX_CONNS: u64 = 2048;
/// How long a conn is kept alive after the 30 s for reading its response. A request that crosses the close fails, and
/// many clients ignore the hint. So the sum is longer than pools keep a conn, and is a prime, which no round interval meets.
const IDLE_TIMEOUT: Duration = Duration::from_secs(611);
const KEEP_ALIVE_HINT: &str = "timeout=600";
/// The time between two warnings of one kind.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// What a conn gets that has to give way before its request has arrived.
const EVICTED: &str = "HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\n\
    content-type: application/json\r\ncontent-length: 64\r\n\r\n\
    {\"error\":\"the node has no room for this connection; try again\"}\n";
/// How long the headers of a request may take, from when its conn was accepted.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of the headers of a request.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// How long a TCP conn is silent before the first keepalive probe, and between probes.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long to wait after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
