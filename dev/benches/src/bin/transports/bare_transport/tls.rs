//! TLS over TCP with `tokio-rustls` and rumormill's certificates.

use std::{io, path::Path};

use rumormill_benches::credentials;
use rumormill_identity::tls::{Sessions, Tls as TlsConfigs};
use rumormill_transport_api::{Addr, Target};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::{BareTransport, resumes};
use crate::case::Case;

pub(crate) struct Tls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    configs: TlsConfigs,
}

impl BareTransport for Tls {
    type Listener = TcpListener;
    type Accepted = TcpStream;
    type Stream = TlsStream<TcpStream>;

    fn new(case: Case) -> io::Result<Self> {
        let sessions = if resumes(case) { Sessions::Resumed } else { Sessions::Never };
        let configs =
            TlsConfigs::new(&credentials(), b"bench", sessions).map_err(io::Error::other)?;
        let (connector, acceptor) =
            (configs.client().clone().into(), configs.server().clone().into());
        Ok(Self { connector, acceptor, configs })
    }

    async fn listen(&self, _dir: &Path) -> io::Result<(TcpListener, String)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let addr = listener.local_addr()?.to_string();
        Ok((listener, addr))
    }

    async fn accept(&self, listener: &TcpListener) -> io::Result<TcpStream> {
        Ok(listener.accept().await?.0)
    }

    async fn handshake(&self, accepted: TcpStream) -> io::Result<Self::Stream> {
        accepted.set_nodelay(true)?;
        Ok(self.acceptor.accept(accepted).await?.into())
    }

    async fn connect(&self, to: &str) -> io::Result<Self::Stream> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        let name = server_name(&self.configs, to)?.try_into().map_err(io::Error::other)?;
        Ok(self.connector.connect(name, stream).await?.into())
    }
}

/// Returns the name under which the TLS library stores the sessions with the peer at `to`.
pub(super) fn server_name(configs: &TlsConfigs, to: &str) -> io::Result<String> {
    let target = Target::new(Addr::new("bench", to).map_err(io::Error::other)?);
    let remote = to.parse().map_err(io::Error::other)?;
    configs.server_name(&target, to, remote).map_err(io::Error::other)
}
