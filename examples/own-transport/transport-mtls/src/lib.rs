//! A transport that takes part in the mutual TLS of nodes: `mtls://host:port`.
//!
//! `Tls` has the certificates and the rules for peers, so the transport reads no file and compares no name.

mod conn;
mod listen;

use std::{io::ErrorKind, sync::Arc};

use rumormill_identity::tls::{Sessions, Tls, handshake_error};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyConn, AnyReader, AnyTransport, AnyWriter, Caps,
    Counters, Error, Factory, Info, Result, Target, Transport,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use crate::{conn::Socket, listen::MtlsListener};

/// Registers the transport under the scheme `mtls`.
pub const FACTORY: Factory = Factory {
    scheme: "mtls",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps { secure: true, ..Caps::STREAM },
    options: &[],
    build: |context| {
        context.options.check(FACTORY.options)?;
        let tls = Tls::new(context, b"example-mtls/1", Sessions::Never)?;
        Ok(AnyTransport::new(Mtls { tls, counters: context.counters.clone() }))
    },
};
rumormill_transport_api::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

struct Mtls {
    tls: Tls,
    counters: Arc<Counters>,
}

impl Transport for Mtls {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = MtlsListener;

    fn caps(&self) -> Caps {
        FACTORY.caps
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        let addr = &target.addr;
        target.refuse_from()?;
        addr.options().check(FACTORY.options)?;
        let host_port = SYNTAX.parse(addr, AddrUse::Dial)?;
        let failed = |source: std::io::Error| match source.kind() {
            ErrorKind::ConnectionRefused => Error::no_listener(addr, source),
            _ => match source.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(error) => handshake_error(addr, error),
                None => Error::Unreachable { addr: addr.clone(), source },
            },
        };
        let sockets = host_port.resolve_all().await.map_err(failed)?;
        let stream = TcpStream::connect(&sockets[..]).await.map_err(failed)?;
        let (local, remote) =
            stream.local_addr().and_then(|it| Ok((it, stream.peer_addr()?))).map_err(failed)?;
        let (socket, stream) = Socket::share(stream).map_err(failed)?;

        let name = self.tls.server_name(target, &host_port.certificate_name(), remote)?;
        let server_name =
            ServerName::try_from(name.clone()).map_err(|it| Error::protocol(it.to_string()))?;
        self.tls.catch_up().await;
        let watch = self.tls.watch();
        let connector = TlsConnector::from(self.tls.client().clone());
        let stream = connector.connect(server_name, stream).await.map_err(failed)?;

        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let mut info = Info::new(addr_of(local)?, addr.clone(), FACTORY.caps);
        info.proof = Some(self.tls.listener_identity(target, &name, chain)?);
        let guard = watch.dialled(chain, move || socket.shut_down());
        Ok(conn::open(stream.into(), info, guard))
    }

    async fn listen(&self, addr: &Addr) -> Result<MtlsListener> {
        addr.options().check(FACTORY.options)?;
        MtlsListener::bind(addr, self.tls.clone(), self.counters.clone()).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Ok(SYNTAX.describe(addr)?.with_mutual_tls(true))
    }
}

fn addr_of(socket: std::net::SocketAddr) -> Result<Addr> {
    Addr::new(FACTORY.scheme, &socket.to_string())
}
