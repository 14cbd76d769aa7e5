//! Does the handshakes with the dialers of a listener.

use std::{future::ready, net::SocketAddr, sync::Arc};

use quinn::{Connection, Endpoint, Incoming, SendStream};
use rumormill_identity::Timestamp;
use rumormill_transport_api::{Addr, Error, Handshakes, Result};
use rumormill_web_listener::{RefusedPages, WebCertificate};
use tokio::{sync::mpsc, task::yield_now};
use web_transport_proto::{ConnectRequest, ConnectResponse, http::StatusCode};

use crate::{
    FACTORY, Inner, Settings, WtConn, config,
    conn::conn,
    datagrams::Peer,
    http3::{ControlStreams, accept_stream, cut},
    mutual_tls::{certificates, distrust, refusal},
    request::{Refusal, check},
    session::{NO_ERROR, Session},
};

/// The task of a listener that does the handshakes. The listener aborts it when it is dropped.
pub(crate) struct IncomingSessions {
    endpoint: Endpoint,
    handshakes: Handshakes<WtConn>,
    context: Arc<ListenerContext>,
    inbox: mpsc::Sender<WtConn>,
}

/// What the handshakes of a listener share. Each holds it, which also counts them.
pub(crate) struct ListenerContext {
    pub(crate) inner: Arc<Inner>,
    pub(crate) local: SocketAddr,
    pub(crate) settings: Settings,
    /// The certificate of an authority. Without one, the listener makes its own.
    pub(crate) web: Option<WebCertificate>,
    pub(crate) refused_pages: RefusedPages,
}

impl IncomingSessions {
    pub(crate) fn new(
        endpoint: Endpoint,
        context: Arc<ListenerContext>,
        inbox: mpsc::Sender<WtConn>,
    ) -> Self {
        let Settings { handshakes, handshake, .. } = &context.settings;
        let counters = context.inner.counters.clone();
        let handshakes = Handshakes::new(handshakes.get(), *handshake, counters);
        Self { endpoint, handshakes, context, inbox }
    }

    /// Handles dialers until the listener is dropped, or its runtime ends.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                conn = self.handshakes.step() => if let Some(conn) = conn {
                    // While the queue is full, further conns wait in their handshakes.
                    if self.inbox.send(conn).await.is_err() {
                        return;
                    }
                },
                incoming = self.endpoint.accept(), if self.handshakes.has_room() => match incoming {
                    Some(incoming) => self.start(incoming),
                    None => return,
                },
            }
            // A flood of first packets does not starve the connections.
            yield_now().await;
        }
    }

    fn start(&mut self, incoming: Incoming) {
        // Many handshakes at once may come from forged addresses.
        let is_busy = MAX_UNVALIDATED < Arc::strong_count(&self.context);
        if is_busy && !incoming.remote_address_validated() {
            // This fails only if the address is validated.
            let _ = incoming.retry();
            return;
        }
        let context = self.context.clone();
        let from = incoming.remote_address().ip();
        self.handshakes.start(from, ready(Ok(async move { context.accept(incoming).await })));
    }
}

impl ListenerContext {
    /// Returns the address with the options that a dialer needs.
    pub(crate) fn addr(&self) -> Result<Addr> {
        let mut options = Vec::new();
        if self.web.is_none() && self.inner.mutual.is_none() {
            let hashes = self.inner.certificates.hashes(Timestamp::now())?;
            options.push(format!("cert_hash={hashes}"));
        }
        if self.settings.datagrams {
            options.push("datagrams=true".into());
        }
        if self.settings.path.as_str() != "/" {
            options.push(format!("path={}", self.settings.path));
        }
        let separator = if options.is_empty() { "" } else { "?" };
        format!("{}://{}{separator}{}", FACTORY.scheme, self.local, options.join("&")).parse()
    }

    /// Returns the configuration of the next handshake, with the certificate that is valid now.
    pub(crate) fn server_config(&self) -> Result<quinn::ServerConfig> {
        let tls = match (&self.inner.mutual, &self.web) {
            (Some(mutual), _) => mutual.server().clone(),
            (None, Some(web)) => web.server(),
            (None, None) => self.inner.certificates.server(Timestamp::now())?,
        };
        config::server(tls, &self.settings)
    }

    async fn accept(&self, incoming: Incoming) -> Result<WtConn> {
        let addr = |addr: SocketAddr| Addr::new(FACTORY.scheme, &addr.to_string());
        let remote = addr(incoming.remote_address())?;
        let mutual = self.inner.mutual.as_ref();
        let failed = |error| {
            if let Some((tls, refusal)) = mutual.zip(refusal(&remote, &error)) {
                tls.log_refusal(&remote, &refusal);
            }
            cut(error)
        };
        let watch = mutual.map(|tls| tls.watch());
        let connecting = incoming.accept_with(Arc::new(self.server_config()?)).map_err(failed)?;
        let connection = connecting.await.map_err(failed)?;
        let chain = certificates(&connection);
        let proof = mutual.map(|tls| tls.dialer_identity(&chain)).transpose()?;
        let watch = watch.map(|watch| watch.accepted(&chain, distrust(connection.clone())));
        let local = connection.local_ip().unwrap_or_else(|| self.local.ip());
        let local = SocketAddr::from((local, self.local.port()));
        let (control, _) = ControlStreams::open(&connection).await?;
        let (mut send, mut recv) = connection.accept_bi().await.map_err(cut)?;
        let request = ConnectRequest::read(&mut recv).await;
        if let Err(refusal) = check(&request, &self.settings, local) {
            return Err(self.refuse(&connection, send, refusal).await);
        }
        let headers = request.map(|request| request.headers).unwrap_or_default();
        let peer = if headers.contains_key("origin") { Peer::Page } else { Peer::Program };
        ConnectResponse::new(StatusCode::OK).write(&mut send).await.map_err(cut)?;
        let stream =
            if self.settings.datagrams { None } else { Some(accept_stream(&connection).await?) };
        let local = addr(local)?;
        let remote = addr(connection.remote_address())?;
        let session = Session::new(connection, control, (send, recv)).with_watch(watch);
        let counters = self.inner.counters.clone();
        let mut conn = conn(session, stream, local, remote, &self.settings, counters, peer);
        // No request shows whether a proxy has passed it on.
        conn.info.forwarded = true;
        conn.info.proof = proof;
        Ok(conn)
    }

    /// Answers a request with the status of its refusal, and waits until the dialer has it.
    async fn refuse(
        &self,
        connection: &Connection,
        mut send: SendStream,
        refusal: Refusal,
    ) -> Error {
        if let Refusal::ForeignOrigin(origin) = &refusal {
            self.refused_pages.log(origin, connection.remote_address());
        }
        let status = refusal.status();
        if ConnectResponse::new(status).write(&mut send).await.is_ok() && send.finish().is_ok() {
            // The deadline of the handshake bounds the wait.
            let _ = send.stopped().await;
        }
        connection.close(NO_ERROR, b"");
        Error::protocol(format!("a dialer requests WebTransport; it got the answer {status}"))
    }
}

/// The number of pending handshakes beyond which dialers have to validate their address first.
const MAX_UNVALIDATED: usize = 64;
