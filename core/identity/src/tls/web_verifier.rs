//! Verifies web servers, as browsers do.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

use rumormill_transport_api::{self as api, with_causes};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
};

use super::{node_verifier, provider, server_verifier};
use crate::{SYSTEM_AUTHORITIES, read_authorities};

/// Returns the verifier of servers whose name one of the [authorities](read_authorities) in `ca` has
/// certified.
///
/// # Errors
/// [`Error::Option`](api::Error::Option) for `ca` if TLS cannot use them.
pub fn web_verifier(ca: &Path) -> api::Result<Arc<dyn ServerCertVerifier>> {
    let authorities = read_authorities(ca);
    let authorities = authorities.map_err(|error| api::Error::option("ca", with_causes(&error)))?;
    verifier_of(&authorities)
}

/// Does what [`web_verifier`] does, for authorities that have been read.
///
/// # Errors
/// As for [`web_verifier`].
pub fn verifier_of(authorities: &[Vec<u8>]) -> api::Result<Arc<dyn ServerCertVerifier>> {
    Ok(Arc::new(server_verifier(authorities)?))
}

/// Accepts any node, and web servers by the authorities of the system. These are read when the first web
/// server answers.
#[derive(Debug)]
pub(super) struct NodeOrWebVerifier {
    web: OnceLock<Result<Arc<dyn ServerCertVerifier>, Arc<api::Error>>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Default for NodeOrWebVerifier {
    fn default() -> Self {
        Self { web: OnceLock::new(), algorithms: provider().signature_verification_algorithms }
    }
}

impl ServerCertVerifier for NodeOrWebVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if node_verifier::node(end_entity).is_some() {
            return Ok(ServerCertVerified::assertion());
        }
        match self.web.get_or_init(|| web_verifier(Path::new(SYSTEM_AUTHORITIES)).map_err(Arc::new))
        {
            Ok(web) => web.verify_server_cert(end_entity, intermediates, name, ocsp_response, now),
            Err(error) => Err(CertificateError::Other(OtherError(error.clone())).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
