//! The two halves of a client's stream, with or without TLS.

use std::pin::Pin;

use rumormill_transport_api::PeerIdentity;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

#[cfg(feature = "nats-tls")]
pub(super) use self::tls::TlsAcceptor;
#[cfg(not(feature = "nats-tls"))]
pub(super) use self::unavailable::TlsAcceptor;

pub(super) type ReadHalf = Pin<Box<dyn AsyncRead + Send>>;
pub(super) type WriteHalf = Pin<Box<dyn AsyncWrite + Send>>;

/// The stream of a client.
pub(super) struct Stream {
    pub(super) reader: ReadHalf,
    pub(super) writer: WriteHalf,
    /// What the client's certificate proves.
    pub(super) proof: Option<PeerIdentity>,
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self { reader: Box::pin(reader), writer: Box::pin(writer), proof: None }
    }
}

#[cfg(feature = "nats-tls")]
mod tls {
    use std::io;

    use rumormill_identity::tls::NamedServer;
    use rumormill_transport_api::Result;
    use tokio::net::TcpStream;

    use super::Stream;
    use crate::nats::settings::TlsFiles;

    pub(in crate::nats) struct TlsAcceptor(NamedServer);

    impl TlsAcceptor {
        pub(in crate::nats) fn load(files: &TlsFiles) -> Result<Self> {
            NamedServer::load(&files.cert, &files.key, files.ca.as_deref()).map(Self)
        }

        pub(in crate::nats) async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
            let tls =
                tokio_rustls::TlsAcceptor::from(self.0.config().clone()).accept(stream).await?;
            let proof = tls.get_ref().1.peer_certificates().and_then(NamedServer::client_identity);
            let (reader, writer) = rumormill_tcp_socket::tls::split(tls, true);
            Ok(Stream { reader: Box::pin(reader), writer: Box::pin(writer), proof })
        }
    }
}

#[cfg(not(feature = "nats-tls"))]
mod unavailable {
    use std::{future::Ready, io};

    use rumormill_transport_api::{Error, Result};
    use tokio::net::TcpStream;

    use super::Stream;
    use crate::nats::settings::TlsFiles;

    /// There is none: this build has no TLS.
    pub(in crate::nats) enum TlsAcceptor {}

    impl TlsAcceptor {
        pub(in crate::nats) fn load(_: &TlsFiles) -> Result<Self> {
            Err(Error::option(
                "cert",
                "needs TLS, which this build lacks; enable the feature nats-tls",
            ))
        }

        pub(in crate::nats) fn accept(&self, _: TcpStream) -> Ready<io::Result<Stream>> {
            match *self {}
        }
    }
}
