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
    /// Whether it leaves this machine without TLS.
    pub(super) is_readable: bool,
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
        let is_readable =
            stream.peer_addr().is_ok_and(|peer| !peer.ip().to_canonical().is_loopback());
        let (reader, writer) = stream.into_split();
        Self {
            reader: Box::pin(reader),
            writer: Box::pin(writer),
            proof: None,
            certificate: Vec::new(),
            is_readable,
        }
    }
}

#[cfg(feature = "nats-tls")]
mod tls {
    use std::{io, sync::Arc};

    use rumormill_identity::{
        ExpiryMonitor, Timestamp,
        tls::{CertificateFiles, CertificatePaths, CertificateWatch, NamedServer, check_dates},
    };
    use rumormill_transport_api::Result;
    use tokio::net::TcpStream;
    use tokio_rustls::rustls::{ALL_VERSIONS, Error as TlsError, version::TLS13};

    use super::{CertificateName, Stream};
    use crate::nats::settings::TlsSettings;

    #[derive(Clone)]
    pub(in crate::nats) struct TlsAcceptor {
        files: Arc<CertificateFiles<NamedServer>>,
        monitor: ExpiryMonitor,
        watch: CertificateWatch,
    }

    impl TlsAcceptor {
        pub(in crate::nats) fn load(files: &TlsSettings) -> Result<Self> {
            let TlsSettings { cert, key, ca, allows_tls12, .. } = files.clone();
            let paths = CertificatePaths { certificate: Some((cert, key)), ca };
            let files = CertificateFiles::load(paths, move |read| {
                let versions = if allows_tls12 { ALL_VERSIONS } else { &[&TLS13] };
                NamedServer::new(versions, read)
            })?;
            check_dates(&files.credentials(), Timestamp::now())?;
            let monitor = ExpiryMonitor::default();
            Ok(Self { watch: files.watch(monitor.clone()), files, monitor })
        }

        pub(in crate::nats) fn report_to(&self, monitor: &ExpiryMonitor) {
            self.monitor.add(&self.files);
            monitor.include(&self.monitor);
        }

        pub(in crate::nats) async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
            let watch = self.watch.restart();
            let config = self.files.get().config().clone();
            let tls = tokio_rustls::TlsAcceptor::from(config).accept(stream.into()).await;
            let tls = tls.inspect_err(|error| {
                let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
                if matches!(
                    cause,
                    Some(TlsError::InvalidCertificate(_) | TlsError::NoCertificatesPresented)
                ) {
                    watch.count_refusal();
                }
            })?;
            let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
            let proof = NamedServer::client_identity(chain);
            let certificate =
                chain.first().map(|it| CertificateName::all_in(it)).unwrap_or_default();
            let (reader, writer) = rumormill_tcp_socket::tls::split(tls, true);
            reader.watch(watch);
            Ok(Stream {
                reader: Box::pin(reader),
                writer: Box::pin(writer),
                proof,
                certificate,
                is_readable: false,
            })
        }
    }
}

#[cfg(not(feature = "nats-tls"))]
mod unavailable {
    use std::{future::Ready, io};

    use rumormill_identity::ExpiryMonitor;
    use rumormill_transport_api::{Error, Result};
    use tokio::net::TcpStream;

    use super::Stream;
    use crate::nats::settings::TlsSettings;

    /// There is none: this build has no TLS.
    #[derive(Clone)]
    pub(in crate::nats) enum TlsAcceptor {}

    impl TlsAcceptor {
        pub(in crate::nats) fn load(_: &TlsSettings) -> Result<Self> {
            Err(Error::option(
                "cert",
                "needs TLS, which this build lacks; enable the feature nats-tls",
            ))
        }

        pub(in crate::nats) fn report_to(&self, _: &ExpiryMonitor) {
            match *self {}
        }

        pub(in crate::nats) fn accept(&self, _: TcpStream) -> Ready<io::Result<Stream>> {
            match *self {}
        }
    }
}
