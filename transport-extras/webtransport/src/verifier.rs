//! How a dialer verifies a listener: by the hash of its certificate, by an authority, by its node, or not at all.

use std::{io, path::Path, sync::Arc};

use rumormill_identity::{
    SYSTEM_AUTHORITIES,
    tls::{AuthorityFiles, endorser_of, handshake_error, provider, verifier_of},
};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, Error, NodeId, Result};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, OtherError, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
};

use crate::{CertHashes, Settings, config::HTTP3};

/// The verifier of one dial. It keeps the reason for which it has refused a certificate, since QUIC
/// passes that on as text only.
#[derive(Debug)]
pub(crate) struct Verifier {
    trust: Trust,
    provider: Arc<CryptoProvider>,
    problem: Mutex<Option<rustls::Error>>,
}

#[derive(Debug)]
enum Trust {
    Any,
    Authorities(Arc<dyn ServerCertVerifier>),
    Hashes(CertHashes),
    Node(NodeId),
}

impl Verifier {
    /// Creates the verifier for a dial to `addr` with these settings, which may expect a node.
    ///
    /// # Errors
    /// [`Error::Option`] if they name authorities that TLS cannot use.
    pub(crate) async fn new(
        addr: &Addr,
        node: Option<NodeId>,
        settings: &Settings,
        files: &AuthorityFiles,
    ) -> Result<Self> {
        let provider = provider();
        let trust = match (node, &settings.cert_hash, Self::ca(addr, settings)) {
            (Some(node), ..) => Trust::Node(node),
            (None, Some(hashes), _) => Trust::Hashes(hashes.clone()),
            (None, None, Some(ca)) => {
                Trust::Authorities(verifier_of(&files.authorities(ca).await?)?)
            }
            (None, None, None) => Trust::Any,
        };
        Ok(Self { trust, provider, problem: Mutex::new(None) })
    }

    /// Returns the authorities by which a dial verifies the listener, if it uses any.
    pub(crate) fn ca<'a>(addr: &Addr, settings: &'a Settings) -> Option<&'a Path> {
        // A URL as browsers have it is verified as browsers do.
        let of_system = crate::SYNTAX.has_default_port(addr).then(|| Path::new(SYSTEM_AUTHORITIES));
        settings.ca.as_deref().or(of_system).filter(|_| settings.cert_hash.is_none())
    }

    /// Returns the TLS configuration of the dial.
    pub(crate) fn config(self: Arc<Self>) -> Result<ClientConfig> {
        let config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| Error::option("ca", format!("cannot be used: {error}")))?;
        let config = config.dangerous().with_custom_certificate_verifier(self);
        let mut config = config.with_no_client_auth();
        config.alpn_protocols = vec![HTTP3.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    /// Returns the error of the dial to `addr`, if it has refused the certificate there.
    pub(crate) fn error(&self, addr: &Addr) -> Option<Error> {
        let problem = self.problem.lock();
        Some(match (&self.trust, problem.as_ref()?) {
            // The listener may be the right one, with the certificate of an authority.
            (
                Trust::Node(_),
                rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer),
            ) => {
                let what = format!("proving a node's key by the certificate at {addr}");
                Error::unsupported(
                    what,
                    "use the option cert_hash or ca; or name the authority in SSL_CERT_FILE, and have the \
                     node advertise the name that its certificate has",
                )
            }
            (_, problem) => handshake_error(addr, problem),
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        let verified = match &self.trust {
            Trust::Authorities(verifier) => {
                verifier.verify_server_cert(end_entity, intermediates, name, ocsp_response, now)
            }
            Trust::Any => Ok(ServerCertVerified::assertion()),
            Trust::Hashes(hashes) if hashes.contains(end_entity) => {
                Ok(ServerCertVerified::assertion())
            }
            Trust::Hashes(_) => Err(refused(OTHER_HASH.into())),
            Trust::Node(expected) => match endorser_of(end_entity) {
                Some(node) if node == *expected => Ok(ServerCertVerified::assertion()),
                Some(node) => Err(refused(format!("it proved to be {node}"))),
                None => Err(CertificateError::UnknownIssuer.into()),
            },
        };
        verified.inspect_err(|problem| {
            let mut last = self.problem.lock();
            *last = Some(problem.clone());
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

fn refused(problem: String) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(problem)))).into()
}

const OTHER_HASH: &str = "its certificate is not one of those in cert_hash. A listener that makes its \
     own has others after a restart, and after 22 days: dial its current address";
