//! Accepts sessions, and their streams.

use std::{
    fmt,
    future::Future,
    io,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use quinn::Endpoint;
use rumormill_transport_api::{Addr, AddrUse, Error, HostPort, Listener, Result, bind_error};
use rumormill_web_listener::{RefusedPages, WebCertificate};
use tokio::{
    sync::mpsc,
    task::AbortHandle,
    time::{Instant, sleep_until},
};

use crate::{
    Inner, Settings, WtConn, WtReader, WtWriter, config,
    incoming::{IncomingSessions, ListenerContext},
    sockets,
};

/// The [`Listener`] of a [`WebTransport`](crate::WebTransport) transport.
pub struct WtListener {
    endpoint: Endpoint,
    addr: Addr,
    next_addr_check: Instant,
    context: Arc<ListenerContext>,
    inbox: mpsc::Receiver<WtConn>,
    incoming_task: AbortHandle,
}

impl WtListener {
    /// Binds the first address of the host that can be bound.
    pub(crate) async fn bind(at: &Addr, settings: Settings, inner: Arc<Inner>) -> Result<Self> {
        let web = settings.web.clone().filter(|_| inner.mutual.is_none());
        let web = web.map(|files| WebCertificate::load(files, config::HTTP3));
        let web = web.transpose()?.map(|web| web.monitored_by(&inner.expiry));
        let mut context = ListenerContext {
            inner,
            local: SocketAddr::from(([0; 4], 0)),
            settings,
            web,
            refused_pages: RefusedPages::default(),
        };
        let server = context.server_config()?;
        let failed = |source| Error::io(format!("listening at {at}"), source);
        let host_port = HostPort::parse_for_stream(at, AddrUse::Listen)?;
        let mut result = Err(io::ErrorKind::NotFound.into());
        for addr in host_port.resolve().await.map_err(failed)? {
            let opened = sockets::open(addr, Some(server.clone()));
            result = opened.map_err(|source| bind_error(addr, source));
            if result.is_ok() {
                break;
            }
        }
        let endpoint = result.map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => Error::InUse { addr: at.clone() },
            _ => failed(source),
        })?;
        context.local = endpoint.local_addr().map_err(failed)?;
        let addr = context.addr()?;
        let context = Arc::new(context);
        let (sender, inbox) = mpsc::channel(BACKLOG);
        let incoming = IncomingSessions::new(endpoint.clone(), context.clone(), sender);
        let incoming_task = tokio::spawn(incoming.run()).abort_handle();
        let next_addr_check = Instant::now() + ADDR_CHECK_INTERVAL;
        Ok(Self { endpoint, addr, next_addr_check, context, inbox, incoming_task })
    }

    /// Takes over the hashes of new certificates.
    fn update_addr(&mut self) {
        self.next_addr_check = Instant::now() + ADDR_CHECK_INTERVAL;
        match self.context.addr() {
            Ok(addr) => self.addr = addr,
            Err(error) => tracing::warn!(%error, "a listener has no new certificate"),
        }
    }
}

impl Listener for WtListener {
    type Reader = WtReader;
    type Writer = WtWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<WtConn> {
        loop {
            // Cancel-safe: both are, and nothing is awaited after them.
            tokio::select! {
                biased;
                conn = self.inbox.recv() => return conn.ok_or(Error::Finished),
                () = sleep_until(self.next_addr_check) => self.update_addr(),
            }
        }
    }
}

impl Drop for WtListener {
    fn drop(&mut self) {
        self.incoming_task.abort();
        self.endpoint.set_server_config(None);
        // Refuses dialers that have not been handled. Otherwise they would wait as long as the socket
        // lives.
        let mut context = Context::from_waker(Waker::noop());
        while let Poll::Ready(Some(incoming)) = pin!(self.endpoint.accept()).poll(&mut context) {
            incoming.refuse();
        }
    }
}

impl fmt::Debug for WtListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WtListener").field("addr", &self.addr).finish_non_exhaustive()
    }
}

/// How often a listener looks whether it has new certificates.
const ADDR_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Conns that may wait to be accepted. Further ones wait in their handshakes.
const BACKLOG: usize = 128;
