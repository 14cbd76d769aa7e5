//! Accepts conns, and runs their handshakes side by side.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use rumormill_identity::tls::Tls;
use rumormill_transport_api::{
    AcceptErrors, Addr, AddrUse, AnyConn, AnyReader, AnyWriter, Counters, Error, Handshakes, Info,
    Listener, Result,
};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::{
    FACTORY, SYNTAX, addr_of,
    conn::{self, Socket},
};

pub(crate) struct MtlsListener {
    socket: TcpListener,
    addr: Addr,
    tls: Tls,
    handshakes: Handshakes<AnyConn>,
}

impl MtlsListener {
    pub(crate) async fn bind(addr: &Addr, tls: Tls, counters: Arc<Counters>) -> Result<Self> {
        let at = SYNTAX.parse(addr, AddrUse::Listen)?;
        let failed = |source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => Error::InUse { addr: addr.clone() },
            _ => Error::io(format!("binding {addr}"), source),
        };
        let sockets = at.resolve_all().await.map_err(failed)?;
        let socket = TcpListener::bind(&sockets[..]).await.map_err(failed)?;
        let addr = addr_of(socket.local_addr().map_err(failed)?)?;
        let handshakes = Handshakes::new(1024, Duration::from_secs(5), counters);
        Ok(Self { socket, addr, tls, handshakes })
    }

    fn start(&mut self, stream: TcpStream, from: SocketAddr) {
        let (tls, local) = (self.tls.clone(), self.addr.clone());
        self.handshakes.start(from.ip(), async move {
            // A dialer that sends nothing takes no slot.
            stream.peek(&mut [0]).await.map_err(|source| Error::io("reading", source))?;
            Ok(handshake(tls, stream, Info::new(local, addr_of(from)?, FACTORY.caps)))
        });
    }
}

impl Listener for MtlsListener {
    type Reader = AnyReader;
    type Writer = AnyWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<AnyConn> {
        let mut errors = AcceptErrors::default();
        loop {
            tokio::select! {
                biased;
                conn = self.handshakes.step() => if let Some(conn) = conn {
                    return Ok(conn);
                },
                accepted = self.socket.accept(), if self.handshakes.has_room() => match accepted {
                    Ok((stream, from)) => self.start(stream, from),
                    Err(error) if errors.concerns_conn(&error) => (),
                    Err(error) => return Err(Error::io("accepting", error)),
                },
            }
        }
    }
}

async fn handshake(tls: Tls, stream: TcpStream, mut info: Info) -> Result<AnyConn> {
    let failed = |source| Error::io("the TLS handshake", source);
    let (socket, stream) = Socket::share(stream).map_err(failed)?;
    let watch = tls.watch();
    let accepted = TlsAcceptor::from(tls.server().clone()).accept(stream).await;
    let stream = accepted
        .inspect_err(|error| tls.log_stream_refusal(&info.remote, error))
        .map_err(failed)?;

    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    info.proof = Some(tls.dialer_identity(chain)?);
    let guard = watch.accepted(chain, move || socket.shut_down());
    Ok(conn::open(stream.into(), info, guard))
}
