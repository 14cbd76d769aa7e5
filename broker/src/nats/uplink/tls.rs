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
        CertificateFiles, ExpiryMonitor, SYSTEM_AUTHORITIES, Validity, read_authorities,
        read_certificate_key, read_certificates,
        tls::{check_key_algorithm, provider, validity, web_verifier},
    };
    use rumormill_transport_api::{Error, Result, with_causes};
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
    use crate::nats::{stream::Stream, uplink::pinned::PinnedVerifier};

    /// Connects with the latest usable contents of the files.
    #[derive(Clone, Debug)]
    pub(in crate::nats::uplink) struct Connector(Arc<CertificateFiles<Arc<ClientConfig>>>);

    impl Connector {
        pub(in crate::nats::uplink) fn load(files: &TlsSettings) -> Result<Self> {
            let own = files.certificate.iter().flat_map(|(cert, key)| [cert, key]);
            let settings = files.clone();
            let read = move || {
                let (mut config, dates) = Self::read(&settings)?;
                // A resumed handshake checks no certificate, so the hub's could have expired.
                config.resumption = Resumption::disabled();
                Ok((Arc::new(config), dates))
            };
            CertificateFiles::load(own.chain(&files.ca), read).map(Self)
        }

        pub(in crate::nats::uplink) fn report_to(&self, monitor: &ExpiryMonitor) {
            monitor.add(&self.0);
        }

        fn read(files: &TlsSettings) -> Result<(ClientConfig, Option<Validity>)> {
            let ca = files.ca.as_deref().unwrap_or_else(|| Path::new(SYSTEM_AUTHORITIES));
            let pinned = files.ca.as_deref().map(read_authorities).transpose();
            let pinned = pinned.map_err(|error| Error::option("ca", with_causes(&error)))?;
            let verifier =
                PinnedVerifier { inner: web_verifier(ca)?, pinned: pinned.unwrap_or_default() };
            let builder = ClientConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .map_err(|error| Error::option("ca", error.to_string()))?
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(verifier));
            let Some((cert, key)) = &files.certificate else {
                return Ok((builder.with_no_client_auth(), None));
            };
            let unreadable = |option| move |error| Error::option(option, with_causes(&error));
            let chain = read_certificates(cert).map_err(unreadable("cert"))?;
            let dates = validity(&chain);
            let key = read_certificate_key(key).map_err(unreadable("key"))?;
            check_key_algorithm(&key)?;
            let key =
                PrivateKeyDer::try_from(key.to_vec()).map_err(|it| Error::option("key", it))?;
            let config = builder
                .with_client_auth_cert(chain.into_iter().map(Into::into).collect(), key)
                .map_err(|error| Error::option("key", error.to_string()))?;
            Ok((config, dates))
        }

        pub(in crate::nats::uplink) async fn connect(
            &self,
            host: &str,
            stream: TcpStream,
        ) -> io::Result<Stream> {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            self.0.refresh();
            let tls = TlsConnector::from(self.0.get()).connect(name, stream).await?;
            let (reader, writer) = rumormill_tcp_socket::tls::split(tls, false);
            let reader = Box::pin(reader);
            let writer = Box::pin(writer);
            Ok(Stream { reader, writer, proof: None, certificate: Vec::new() })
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
