//! A server for clients of other protocols, which know it by the name in its certificate.

use std::{path::Path, sync::Arc};

use rumormill_transport_api::{Credentials, PeerIdentity, Result};
use rustls::{
    ServerConfig, SupportedProtocolVersion,
    pki_types::CertificateDer,
    server::{NoClientAuth, danger::ClientCertVerifier},
    version::TLS13,
};

use super::{
    CertificatePaths, NoSessionStorage,
    authority_verifier::{DialerVerifier, dns_name},
    certified, check_dates, dialer_verifier, provider, unusable,
};
use crate::Timestamp;

/// The TLS configuration of a server for clients of other protocols. It resumes no sessions.
#[derive(Clone, Debug)]
pub struct NamedServer {
    config: Arc<ServerConfig>,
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
        let certificate = Some((cert.into(), key.into()));
        let paths = CertificatePaths { certificate, ca: ca.map(Into::into) };
        let credentials = paths.read()?;
        let server = Self::new(versions, &credentials)?;
        check_dates(&credentials, Timestamp::now()).map(|()| server)
    }

    /// Does what [`load_for`](Self::load_for) does, for files that have been read. It checks no dates, so that
    /// an expired certificate does not keep new authorities from being used.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    #[doc(hidden)]
    pub fn new(
        versions: &[&'static SupportedProtocolVersion],
        credentials: &Credentials,
    ) -> Result<Self> {
        let verifier: Arc<dyn ClientCertVerifier> = if credentials.authorities.is_empty() {
            Arc::new(NoClientAuth)
        } else {
            Arc::new(DialerVerifier {
                needs_name: false,
                ..dialer_verifier(&credentials.authorities)?
            })
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .map_err(|error| unusable("provider", &error))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(certified(credentials)?));
        config.session_storage = Arc::new(NoSessionStorage);
        config.send_tls13_tickets = 0;
        Ok(Self { config: config.into() })
    }

    /// The configuration for accepting.
    pub fn config(&self) -> &Arc<ServerConfig> {
        &self.config
    }

    /// Returns the DNS name that a client has proven, if it has one. Call it after the handshake, with
    /// the certificates that the client presented.
    pub fn client_identity(certificates: &[CertificateDer<'_>]) -> Option<PeerIdentity> {
        dns_name(certificates.first()?).map(PeerIdentity::Name)
    }
}
