//! Accepts and serves the conns of the admin server, and bounds their number and duration.
//!
//! The oldest one that has sent no request, or one without a token, makes room for a new one, so attackers cannot keep
//! out a probe. Those that are kept alive have a limit of their own, so none is closed just when it is used again.

mod idle;

use std::{
    convert::Infallible,
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use hyper::{
    HeaderMap, Request, Response,
    body::{Body as _, Incoming},
    header::{CONNECTION, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use rumormill_transport_api::{sync::Mutex, task::boxed, warn_if_descriptors_are_exhausted};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};
use tracing::debug;

use self::idle::{IdleConn, IdleConns};
use super::{
    counters::{AdminCounters, add},
    response::Body,
};
use crate::admin::server::SHUTDOWN_TIMEOUT;

/// A listener of the admin server.
pub(crate) trait AdminListener: Send + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;
    const INGRESS: Ingress;
    fn accept(&mut self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

/// The listener that has accepted a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ingress {
    /// The Unix socket or the named pipe, whose permissions exclude other users.
    Socket,
    /// TCP, where any host may connect.
    Tcp,
}

impl Ingress {
    /// Conns at a time, beside those that count against [another limit](ConnPermit::replace). A further one
    /// replaces the oldest idle conn.
    pub(crate) fn max_conns(self) -> usize {
        let min = match self {
            Self::Socket => 64,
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
            // Only one user can connect, who may run many commands at once.
            Self::Socket => Duration::from_secs(1),
            // Any host may connect, and a flood of conns is likely an attack.
            Self::Tcp => Duration::from_millis(100),
        }
    }
}

impl AdminListener for TcpListener {
    type Stream = TcpStream;
    const INGRESS: Ingress = Ingress::Tcp;

    async fn accept(&mut self) -> io::Result<TcpStream> {
        let (stream, _) = Self::accept(self).await?;
        // Events are sent without delay, and keepalive finds clients that have vanished from a
        // silent event stream. Both options can fail only for a conn that is closed already.
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
        stream.set_nodelay(true).unwrap_or_default();
        SockRef::from(&stream).set_tcp_keepalive(&keepalive).unwrap_or_default();
        Ok(stream)
    }
}

/// Answers the requests of all conns.
pub(crate) trait RequestHandler: Send + Sync + 'static {
    fn counters(&self) -> &AdminCounters;
    /// Whether the conn of a request keeps its permit while further conns wait for one.
    fn is_trusted(&self, _ingress: Ingress, _headers: &HeaderMap) -> bool {
        true
    }
    /// Returns the response to a request. Sets `conn_deadline` to when the client has to have sent
    /// or read the next part, or to `None` while it may wait.
    fn handle(
        &self,
        ingress: Ingress,
        request: Request<Incoming>,
        conn_deadline: &watch::Sender<Option<Instant>>,
        conn_permit: &ConnPermit,
    ) -> impl Future<Output = Response<Body>> + Send;
}

/// The permit that a conn holds until it is closed.
#[derive(Debug)]
pub(crate) struct ConnPermit(Mutex<OwnedSemaphorePermit>);

impl ConnPermit {
    /// Lets the conn count against another limit, which makes room for a further conn of its listener.
    pub(crate) fn replace(&self, permit: OwnedSemaphorePermit) {
        *self.0.lock() = permit;
    }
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
        ingress: L::INGRESS,
        handler,
        kept_alive: Arc::new(Semaphore::new(L::INGRESS.max_conns() / 4)),
        shutdown: shutdown.clone(),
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
            conns.spawn(boxed(shared.clone().serve_conn(stream, idle_conns.insert(), permit)));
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
    ingress: Ingress,
    handler: Arc<H>,
    /// For the conns that wait for a further request. Without a permit, a conn ends with its response.
    kept_alive: Arc<Semaphore>,
    shutdown: watch::Receiver<bool>,
}

impl<H: RequestHandler> Shared<H> {
    async fn serve_conn(
        self: Arc<Self>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        idle_conn: IdleConn,
        permit: OwnedSemaphorePermit,
    ) {
        let permit = ConnPermit(Mutex::new(permit));
        let _gauge = self.handler.counters().conn();
        let deadline = watch::Sender::new(Some(Instant::now() + HEADER_TIMEOUT));
        let has_request = AtomicBool::new(false);
        let service = service_fn(|request| {
            has_request.store(true, Relaxed);
            self.respond(request, &idle_conn, &deadline, &permit)
        });
        let serving = async {
            let mut http = http1::Builder::new();
            http.max_buf_size(MAX_HEADER_BYTES);
            let mut conn = pin!(http.serve_connection(TokioIo::new(&mut stream), service));
            let mut shutdown = self.shutdown.clone();
            tokio::select! {
                biased;
                // An error concerns the client alone, which sees it, too.
                _ = &mut conn => return,
                _ = shutdown.wait_for(|is_shutdown| *is_shutdown) => conn.as_mut().graceful_shutdown(),
            }
            conn.await.unwrap_or_default();
        };
        tokio::select! {
            biased;
            () = deadline_passed(deadline.subscribe()) => {
                if Arc::ptr_eq(permit.0.lock().semaphore(), &self.kept_alive) {
                    return;
                }
            }
            () = idle_conn.evicted() => {
                if !has_request.load(Relaxed) {
                    drop(timeout(Duration::ZERO, stream.write_all(EVICTED.as_bytes())).await);
                }
            }
            () = serving => return,
        }
        add(&self.handler.counters().turned_away, 1);
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        idle_conn: &IdleConn,
        deadline: &watch::Sender<Option<Instant>>,
        permit: &ConnPermit,
    ) -> Result<Response<Body>, Infallible> {
        let is_trusted = self.handler.is_trusted(self.ingress, request.headers());
        if is_trusted {
            idle_conn.mark_active();
        }
        // Released clients rely on the end of the conn unless they ask for this, although HTTP/1.1 has it by default.
        let wanted = request.headers().get(CONNECTION).and_then(|value| value.to_str().ok());
        let wants_more =
            wanted.is_some_and(|value| value.to_ascii_lowercase().contains("keep-alive"));
        let mut response = self.handler.handle(self.ingress, request, deadline, permit).await;
        let is_endless = response.body().size_hint().upper().is_none();
        if is_trusted
            && wants_more
            && !is_endless
            && let Ok(kept) = self.kept_alive.clone().try_acquire_owned()
        {
            permit.replace(kept);
            response.headers_mut().insert("keep-alive", HeaderValue::from_static(KEEP_ALIVE_HINT));
        } else {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}

/// Waits until the deadline has passed, which may change meanwhile. `None` is no deadline.
async fn deadline_passed(mut deadline: watch::Receiver<Option<Instant>>) {
    loop {
        let current = *deadline.borrow_and_update();
        let waiting = async {
            match current {
                Some(current) => sleep_until(current).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = deadline.changed() => if changed.is_err() { std::future::pending().await },
            () = waiting => return,
        }
    }
}

/// The conns of a listener if the process has enough descriptors. That is twice the calls that may run or wait.
const MAX_CONNS: u64 = 2048;
/// The deadline for reading a response also ends a conn that is kept alive. Clients should stop using it before.
const KEEP_ALIVE_HINT: &str = "timeout=20";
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
