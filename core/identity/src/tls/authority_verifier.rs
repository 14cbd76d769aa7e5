//! Verifies peers by their certificate from an authority: listeners by the name that was dialled, and
//! dialers by any DNS name. A peer may also show the certificate of an authority as its own.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use super::algorithms::name_algorithm;

/// Accepts what the inner verifier accepts, and the authorities themselves for their names. It says of all other
/// authorities that they are unknown.
#[derive(Debug)]
pub(super) struct AuthorityVerifier {
    pub(super) inner: Arc<WebPkiServerVerifier>,
    pub(super) authorities: Vec<Vec<u8>>,
}

impl ServerCertVerifier for AuthorityVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            self.inner.verify_server_cert(end_entity, intermediates, name, ocsp_response, now);
        verified.or_else(|error| {
            accept_authority(error, end_entity, &self.authorities).map_err(name_algorithm)?;
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
            Ok(ServerCertVerified::assertion())
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

/// Overrules the `error` of a verifier, if its only cause is that the peer shows one of the `authorities` as its own
/// certificate. `openssl req -x509` marks each certificate as that of an authority, and OpenSSL and Go accept it so.
pub(super) fn accept_authority(
    error: Error,
    certificate: &CertificateDer<'_>,
    authorities: &[Vec<u8>],
) -> Result<(), Error> {
    let is_self_issued =
        || webpki::EndEntityCert::try_from(certificate).is_ok_and(|it| it.issuer() == it.subject());
    match &error {
        // The verifier checks the dates first, so they are valid.
        Error::InvalidCertificate(CertificateError::Other(other))
            if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) =>
        {
            if authorities.iter().any(|authority| **authority == **certificate) {
                Ok(())
            } else if is_self_issued() {
                Err(CertificateError::UnknownIssuer.into())
            } else {
                Err(error)
            }
        }
        // An authority with the name of a trusted one, but another key, is as unknown as one of another name.
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            Err(CertificateError::UnknownIssuer.into())
        }
        _ => Err(error),
    }
}

/// Accepts what the inner verifier accepts, and the authorities themselves.
#[derive(Debug)]
pub(super) struct DialerVerifier {
    pub(super) inner: Arc<dyn ClientCertVerifier>,
    pub(super) authorities: Vec<Vec<u8>>,
    /// Whether a certificate needs a DNS name. If this were checked after the handshake, the dialer would not learn
    /// the reason.
    pub(super) needs_name: bool,
}

impl ClientCertVerifier for DialerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.inner.verify_client_cert(end_entity, intermediates, now);
        if let Err(error) = verified {
            accept_authority(error, end_entity, &self.authorities)?;
        }
        if self.needs_name && dns_name(end_entity).is_none() {
            return Err(CertificateError::InvalidPurpose.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

/// Returns the first DNS name of a certificate that an authority has issued. Wildcards do not
/// count, since they identify no single peer.
pub(super) fn dns_name(certificate: &CertificateDer<'_>) -> Option<Box<str>> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    // The library returns wildcards, too.
    certificate.valid_dns_names().find(|name| !name.contains('*')).map(Into::into)
}
