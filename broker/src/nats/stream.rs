//! The two halves of a client's stream, with or without TLS.

use std::{io::Cursor, mem, pin::Pin};

use rumormill_transport_api::PeerIdentity;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, empty},
    net::TcpStream,
};

#[cfg(feature = "nats-tls")]
pub(super) use self::tls::TlsAcceptor;
#[cfg(not(feature = "nats-tls"))]
pub(super) use self::unavailable::TlsAcceptor;
use super::certificate::CertificateName;

pub(super) type ReadHalf = Pin<Box<dyn AsyncRead + Send>>;
pub(super) type WriteHalf = Pin<Box<dyn AsyncWrite + Send>>;

/// The stream of a client.
pub(super) struct Stream {
    pub(super) reader: ReadHalf,
    pub(super) writer: WriteHalf,
    /// What the client's certificate proves.
    pub(super) proof: Option<PeerIdentity>,
    /// All names in that certificate.
    pub(super) certificate: Vec<CertificateName>,
}

impl Stream {
    /// Puts back bytes that were read too early.
    pub(super) fn unread(&mut self, bytes: Vec<u8>) {
        if !bytes.is_empty() {
            let reader = mem::replace(&mut self.reader, Box::pin(empty()));
            self.reader = Box::pin(Cursor::new(bytes).chain(reader));
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self {
            reader: Box::pin(reader),
            writer: Box::pin(writer),
            proof: None,
            certificate: Vec::new(),
        }
    }
}

#[cfg(feature = "nats-tls")]
mod tls {
    use std::io;

    use rumormill_identity::tls::NamedServer;
    use rumormill_transport_api::Result;
    use tokio::net::TcpStream;
    use tokio_rustls::rustls::{ALL_VERSIONS, version::TLS13};

    use super::{CertificateName, Stream};
    use crate::nats::settings::TlsSettings;

    pub(in crate::nats) struct TlsAcceptor(NamedServer);

    impl TlsAcceptor {
        pub(in crate::nats) fn load(files: &TlsSettings) -> Result<Self> {
            let versions = if files.allows_tls12 { ALL_VERSIONS } else { &[&TLS13] };
            NamedServer::load_for(versions, &files.cert, &files.key, files.ca.as_deref()).map(Self)
        }

        pub(in crate::nats) async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
            let tls =
                tokio_rustls::TlsAcceptor::from(self.0.config().clone()).accept(stream).await?;
            let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
            let proof = NamedServer::client_identity(chain);
            let certificate =
                chain.first().map(|it| CertificateName::all_in(it)).unwrap_or_default();
            let (reader, writer) = rumormill_tcp_socket::tls::split(tls, true);
            Ok(Stream { reader: Box::pin(reader), writer: Box::pin(writer), proof, certificate })
        }
    }
}

#[cfg(not(feature = "nats-tls"))]
mod unavailable {
    use std::{future::Ready, io};

    use rumormill_transport_api::{Error, Result};
    use tokio::net::TcpStream;

    use super::Stream;
    use crate::nats::settings::TlsSettings;

    /// There is none: this build has no TLS.
    pub(in crate::nats) enum TlsAcceptor {}

    impl TlsAcceptor {
        pub(in crate::nats) fn load(_: &TlsSettings) -> Result<Self> {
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
