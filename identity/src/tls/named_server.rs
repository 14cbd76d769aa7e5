//! A server for clients of other protocols, which know it by the name in its certificate.

use std::{path::Path, sync::Arc};

use rumormill_transport_api::{NodeId, PeerIdentity, Result};
use rustls::{
    ServerConfig, SupportedProtocolVersion,
    pki_types::CertificateDer,
    server::{NoClientAuth, WebPkiClientVerifier, danger::ClientCertVerifier},
    version::TLS13,
};

use super::{
    NoSessionStorage, authority_verifier::dns_name, certified, check_dates, provider,
    read_credentials, roots, unusable, validity,
};
use crate::{Timestamp, Validity};

/// The TLS configuration of a server for clients of other protocols. It resumes no sessions.
#[derive(Clone, Debug)]
pub struct NamedServer {
    config: Arc<ServerConfig>,
    validity: Option<Validity>,
}

impl NamedServer {
    /// Reads the server's certificate and key, for TLS 1.3. With `ca`, clients have to show a certificate of one of
    /// the authorities in that file.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for `cert`, `key` or `ca` if TLS cannot
    /// use that file.
    pub fn load(cert: &Path, key: &Path, ca: Option<&Path>) -> Result<Self> {
        Self::load_for(&[&TLS13], cert, key, ca)
    }

    /// Does what [`load`](Self::load) does, for a server that accepts these versions of TLS.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    pub fn load_for(
        versions: &[&'static SupportedProtocolVersion],
        cert: &Path,
        key: &Path,
        ca: Option<&Path>,
    ) -> Result<Self> {
        let credentials = read_credentials(NodeId([0; 32]), cert, key, ca)?;
        let verifier: Arc<dyn ClientCertVerifier> = match ca {
            None => Arc::new(NoClientAuth),
            Some(_) => WebPkiClientVerifier::builder_with_provider(
                roots(&credentials.authorities)?,
                provider(),
            )
            .build()
            .map_err(|error| unusable("ca", &error))?,
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .map_err(|error| unusable("provider", &error))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(certified(&credentials)?));
        check_dates(&credentials, Timestamp::now())?;
        config.session_storage = Arc::new(NoSessionStorage);
        config.send_tls13_tickets = 0;
        Ok(Self { config: config.into(), validity: validity(&credentials.chain) })
    }

    /// The configuration for accepting.
    pub fn config(&self) -> &Arc<ServerConfig> {
        &self.config
    }

    /// The dates of the certificate.
    #[doc(hidden)]
    pub fn validity(&self) -> Option<Validity> {
        self.validity
    }

    /// Returns the DNS name that a client has proven, if it has one. Call it after the handshake, with
    /// the certificates that the client presented.
    pub fn client_identity(certificates: &[CertificateDer<'_>]) -> Option<PeerIdentity> {
        dns_name(certificates.first()?).map(PeerIdentity::Name)
    }
}
