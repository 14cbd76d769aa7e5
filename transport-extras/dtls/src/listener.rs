//! Accepts DTLS conns.

use std::{fmt, future::ready, net::SocketAddr, sync::Arc};

use rumormill_transport_api::{
    Addr, Conn, Counters, Error, Handshakes, HostPort, Listener, Reader, Result,
};
use rumormill_udp_socket::{Sockets, UdpListener, UdpReader, UdpWriter};
use tokio::{sync::mpsc, task::AbortHandle, time::Instant};

use crate::{
    Config, DtlsReader, DtlsWriter, FACTORY,
    client_hello::ClientHello,
    conn::{self, DtlsConn},
    cookies::{Cookies, Restarts},
    handshake::shake_hands,
    session::{Events, Session},
    settings::Settings,
};

/// The [`Listener`] of a [`Dtls`](crate::Dtls) transport.
pub struct DtlsListener {
    addr: Addr,
    accepted: mpsc::Receiver<DtlsConn>,
    driver: AbortHandle,
}

/// Runs the handshakes of a listener, also while it does not accept.
struct Driver {
    udp: UdpListener,
    handshakes: Handshakes<DtlsConn>,
    acceptor: Arc<Acceptor>,
    accepted: mpsc::Sender<DtlsConn>,
}

/// What each handshake needs.
struct Acceptor {
    config: Config,
    cookies: Arc<Cookies>,
    settings: Settings,
}

impl DtlsListener {
    pub(crate) async fn bind(
        at: &Addr,
        config: Config,
        settings: Settings,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let cookies = Arc::new(Cookies::new(config.clone())?);
        let handshakes =
            Handshakes::new(settings.handshakes.get(), settings.handshake, counters.clone());
        let sockets = Sockets::new(FACTORY.scheme, settings.socket(), counters);
        let udp = sockets.listen(at, settings.socket(), Some(cookies.clone())).await?;
        let addr = udp.addr().clone();
        let acceptor = Acceptor { config, cookies, settings }.into();
        let (sender, accepted) = mpsc::channel(settings.udp.backlog);
        let driver = Driver { udp, handshakes, acceptor, accepted: sender };
        Ok(Self { addr, accepted, driver: tokio::spawn(driver.run()).abort_handle() })
    }
}

impl Listener for DtlsListener {
    type Reader = DtlsReader;
    type Writer = DtlsWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<DtlsConn> {
        // Cancel-safe: a conn leaves the queue in the poll that returns it.
        self.accepted.recv().await.ok_or(Error::Finished)
    }
}

impl Drop for DtlsListener {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Driver {
    /// Returns when the socket has failed, or the listener is dropped. While the listener has a full
    /// backlog, further dialers wait in the table of the socket.
    async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                conn = self.handshakes.step() => if let Some(conn) = conn
                    && self.accepted.send(conn).await.is_err()
                {
                    return;
                },
                udp = self.udp.accept(), if self.handshakes.has_room() => match udp {
                    Ok(udp) => self.start(udp),
                    Err(error) => {
                        tracing::debug!(%error, "a DTLS listener has ended");
                        return;
                    }
                },
            }
        }
    }

    fn start(&mut self, udp: Conn<UdpReader, UdpWriter>) {
        // Conns of a socket have socket addresses.
        let Ok(HostPort::Socket(from)) = HostPort::parse(&udp.info.remote) else { return };
        let handshake = self.acceptor.clone().accept(from, udp);
        self.handshakes.start(from.ip(), ready(Ok(handshake)));
    }
}

impl Acceptor {
    async fn accept(
        self: Arc<Self>,
        from: SocketAddr,
        mut udp: Conn<UdpReader, UdpWriter>,
    ) -> Result<DtlsConn> {
        let Self { config, cookies, settings } = &*self;
        let mut datagrams = Vec::new();
        udp.reader.recv(&mut datagrams).await?;
        let mut events = Events::default();
        let now = Instant::now().into_std();
        let watch = config.credentials.watch();
        let credentials = config.credentials.get();
        let mut session = Session::listen(&config.dtls, &credentials, now);
        session.on_time(now, &mut events)?;
        let mut datagrams = datagrams.into_iter();
        let first = datagrams.next().unwrap_or_default();
        let hello = ClientHello::parse(&first);
        let hello = hello.and_then(|hello| Some((cookies.valid(from, &hello)?, hello)));
        let (cookie, hello) =
            hello.ok_or_else(|| Error::protocol("a dialer returns the cookie"))?;
        session.accept(&hello, cookie, &first, &mut events)?;
        for datagram in datagrams {
            session.receive(&datagram, &mut events)?;
        }
        let established = shake_hands(session, events, &mut udp).await?;
        match credentials.dialer_identity(&established.certificate) {
            Ok(proof) => {
                let restarts = Restarts { from, cookies: cookies.clone(), random: hello.random };
                Ok(conn::open(udp, established, proof, watch, settings, Some(restarts)))
            }
            Err(error) => {
                watch.count_refusal();
                conn::refuse(&udp, established);
                Err(error)
            }
        }
    }
}

impl fmt::Debug for DtlsListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DtlsListener").field("addr", &self.addr).finish_non_exhaustive()
    }
}
