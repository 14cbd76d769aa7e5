//! Accepts and serves the conns of the admin server, and bounds their number and duration.
//!
//! Each connection serves one request, so no idle one keeps a slot. The oldest one that has
//! sent no request, or one without a token, makes room for a new one, so attackers cannot keep out a probe.

use std::{collections::BTreeMap, convert::Infallible, io, sync::Arc, time::Duration};

use hyper::{
    HeaderMap, Request, Response, body::Incoming, server::conn::http1, service::service_fn,
};
use hyper_util::rt::TokioIo;
use rumormill_transport_api::{
    sync::{Mutex, MutexGuard},
    task::boxed,
    warn_if_descriptors_are_exhausted,
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep_until, timeout},
};
use tracing::debug;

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
        match self {
            Self::Socket => 64,
            // So many conns of a flood are replaced in each grace, ahead of a probe in the backlog.
            Self::Tcp => 256,
        }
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
            let permit =
                idle_conns.acquire_permit(&permits, L::INGRESS.grace(), handler.counters()).await;
            while conns.try_join_next().is_some() {}
            idle_conns.insert(|number| {
                let idle_conn = IdleConn { number, idle_conns: idle_conns.clone() };
                conns.spawn(boxed(serve_conn(
                    stream,
                    L::INGRESS,
                    handler.clone(),
                    idle_conn,
                    permit,
                )))
            });
        }
    };
    tokio::select! {
        biased;
        _ = shutdown.wait_for(|is_shutdown| *is_shutdown) => (),
        () = accepting => (),
    }
    drop(listener);
    idle_conns.abort_all();
    // Dropping `conns` cuts off those that are still open after the timeout.
    let ended = async { while conns.join_next().await.is_some() {} };
    timeout(SHUTDOWN_TIMEOUT, ended).await.unwrap_or_default();
}

async fn serve_conn<S: AsyncRead + AsyncWrite + Unpin, H: RequestHandler>(
    stream: S,
    ingress: Ingress,
    handler: Arc<H>,
    idle_conn: IdleConn,
    permit: OwnedSemaphorePermit,
) {
    let permit = &ConnPermit(Mutex::new(permit));
    let _gauge = handler.counters().conn();
    let conn_deadline = watch::Sender::new(Some(Instant::now() + HEADER_TIMEOUT));
    let handler = &handler;
    let conn_deadline = &conn_deadline;
    let service = service_fn(|request: Request<Incoming>| {
        if handler.is_trusted(ingress, request.headers()) {
            idle_conn.mark_active();
        }
        async move { Ok::<_, Infallible>(handler.handle(ingress, request, conn_deadline, permit).await) }
    });
    let mut http = http1::Builder::new();
    // One request for each conn, so that no conn keeps a permit that it does not use.
    http.keep_alive(false).max_buf_size(MAX_HEADER_BYTES);
    tokio::select! {
        biased;
        () = deadline_passed(conn_deadline.subscribe()) => add(&handler.counters().turned_away, 1),
        // An error concerns the client alone, which sees it, too.
        _ = http.serve_connection(TokioIo::new(stream), service) => (),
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

/// Conns that have not sent a trusted request, oldest first. A further conn may take their permits.
#[derive(Debug, Default)]
struct IdleConns(Mutex<IdleConnTable>);

#[derive(Debug, Default)]
struct IdleConnTable {
    next: u64,
    conns: BTreeMap<u64, (Instant, AbortHandle)>,
}

/// Keeps a conn among the [`IdleConns`] until it is active, or dropped.
#[derive(Debug)]
struct IdleConn {
    number: u64,
    idle_conns: Arc<IdleConns>,
}

impl IdleConns {
    /// Acquires the permit for a further conn. If there is none, cuts off the oldest idle conn once
    /// it has been idle for `grace`.
    async fn acquire_permit(
        &self,
        permits: &Arc<Semaphore>,
        grace: Duration,
        counters: &AdminCounters,
    ) -> OwnedSemaphorePermit {
        loop {
            tokio::select! {
                biased;
                permit = permits.clone().acquire_owned() => {
                    return permit.expect("invariant: nothing closes the semaphore");
                }
                () = self.oldest_expired(grace) => (),
            }
            if let Some((_, (_, oldest))) = self.lock().conns.pop_first() {
                oldest.abort();
                add(&counters.turned_away, 1);
            }
        }
    }

    /// Waits until the oldest conn has been idle for `grace`.
    async fn oldest_expired(&self, grace: Duration) {
        let oldest = self.lock().conns.first_key_value().map(|(_, (since, _))| *since);
        // If no conn is idle, the caller looks again after `grace`.
        sleep_until(oldest.unwrap_or_else(Instant::now) + grace).await;
    }

    /// Inserts the conn that `spawn` starts, before it can become active.
    fn insert(&self, spawn: impl FnOnce(u64) -> AbortHandle) {
        let mut table = self.lock();
        let number = table.next;
        table.next += 1;
        let conn = spawn(number);
        table.conns.insert(number, (Instant::now(), conn));
    }

    fn abort_all(&self) {
        self.lock().conns.values().for_each(|(_, conn)| conn.abort());
    }

    fn lock(&self) -> MutexGuard<'_, IdleConnTable> {
        self.0.lock()
    }
}

impl IdleConn {
    fn mark_active(&self) {
        self.idle_conns.lock().conns.remove(&self.number);
    }
}

impl Drop for IdleConn {
    fn drop(&mut self) {
        self.mark_active();
    }
}

/// How long the headers of a request may take, from when its conn was accepted.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of the headers of a request.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// How long a TCP conn is silent before the first keepalive probe, and between probes.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long to wait after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
