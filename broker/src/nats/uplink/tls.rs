//! TLS to a hub, if this build has it.

use std::path::PathBuf;

#[cfg(feature = "nats-tls")]
pub(super) use self::available::Connector;
#[cfg(not(feature = "nats-tls"))]
pub(super) use self::unavailable::Connector;

#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "nats-tls"), expect(dead_code, reason = "this build has no TLS"))]
pub(super) struct TlsSettings {
    /// Otherwise the hub decides.
    pub(super) is_required: bool,
    pub(super) is_first: bool,
    pub(super) ca: Option<PathBuf>,
    /// The files of a certificate and its key.
    pub(super) certificate: Option<(PathBuf, PathBuf)>,
}

#[cfg(feature = "nats-tls")]
mod available {
    use std::{io, path::Path, sync::Arc};

    use rumormill_identity::{
        ExpiryMonitor, SYSTEM_AUTHORITIES, read_authorities,
        tls::{CertificateFiles, CertificatePaths, check_key_algorithm, provider, verifier_of},
    };
    use rumormill_transport_api::{Credentials, Error, Result, with_causes};
    use tokio::net::TcpStream;
    use tokio_rustls::{
        TlsConnector,
        rustls::{
            ClientConfig,
            client::Resumption,
            pki_types::{PrivateKeyDer, ServerName},
        },
    };

    use super::TlsSettings;
    use crate::nats::stream::Stream;

    /// Connects with the latest usable contents of the files.
    #[derive(Clone, Debug)]
    pub(in crate::nats::uplink) struct Connector(Arc<CertificateFiles<Arc<ClientConfig>>>);

    impl Connector {
        pub(in crate::nats::uplink) fn load(files: &TlsSettings) -> Result<Self> {
            let ca = files.ca.clone().filter(|ca| ca != Path::new(SYSTEM_AUTHORITIES));
            let paths = CertificatePaths { certificate: files.certificate.clone(), ca };
            let settings = files.clone();
            let build = move |read: &Credentials| {
                let mut config = Self::config(&settings, read)?;
                // A resumed handshake checks no certificate, so the hub's could have expired.
                config.resumption = Resumption::disabled();
                Ok(Arc::new(config))
            };
            CertificateFiles::load(paths, build).map(Self)
        }

        pub(in crate::nats::uplink) fn report_to(&self, monitor: &ExpiryMonitor) {
            monitor.add(&self.0);
        }

        fn config(files: &TlsSettings, read: &Credentials) -> Result<ClientConfig> {
            let authorities = if read.authorities.is_empty() {
                read_authorities(Path::new(SYSTEM_AUTHORITIES))
                    .map_err(|error| Error::option("ca", with_causes(&error)))?
            } else {
                read.authorities.clone()
            };
            let builder = ClientConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .map_err(|error| Error::option("ca", error.to_string()))?
                .dangerous()
                .with_custom_certificate_verifier(verifier_of(&authorities)?);
            if files.certificate.is_none() {
                return Ok(builder.with_no_client_auth());
            }
            check_key_algorithm(&read.key)?;
            let key = PrivateKeyDer::try_from(read.key.to_vec())
                .map_err(|it| Error::option("key", it))?;
            builder
                .with_client_auth_cert(read.chain.iter().cloned().map(Into::into).collect(), key)
                .map_err(|error| Error::option("key", error.to_string()))
        }

        pub(in crate::nats::uplink) async fn connect(
            &self,
            host: &str,
            stream: TcpStream,
        ) -> io::Result<Stream> {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            self.0.catch_up().await;
            let watch = self.0.watch(ExpiryMonitor::default());
            let tls = TlsConnector::from(self.0.get()).connect(name, stream.into()).await?;
            let (reader, writer) = rumormill_tcp_socket::tls::split(tls, false);
            reader.watch(watch);
            let reader = Box::pin(reader);
            let writer = Box::pin(writer);
            Ok(Stream { reader, writer, proof: None, certificate: Vec::new(), is_readable: false })
        }
    }
}

#[cfg(not(feature = "nats-tls"))]
mod unavailable {
    use std::{future::Ready, io};

    use rumormill_identity::ExpiryMonitor;
    use rumormill_transport_api::{Error, Result};
    use tokio::net::TcpStream;

    use super::TlsSettings;
    use crate::nats::stream::Stream;

    /// There is none: this build has no TLS.
    #[derive(Clone, Debug)]
    pub(in crate::nats::uplink) enum Connector {}

    impl Connector {
        pub(in crate::nats::uplink) fn load(_: &TlsSettings) -> Result<Self> {
            Err(Error::option(
                "ca",
                "needs TLS, which this build lacks; enable the feature nats-tls",
            ))
        }

        pub(in crate::nats::uplink) fn report_to(&self, _: &ExpiryMonitor) {
            match *self {}
        }

        pub(in crate::nats::uplink) fn connect(
            &self,
            _: &str,
            _: TcpStream,
        ) -> Ready<io::Result<Stream>> {
            match *self {}
        }
    }
}
