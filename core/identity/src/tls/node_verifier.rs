//! Verifies peers by the key in their certificate, which is their node id.
//!
//! Only the key counts: names, dates and signature are claims of its holder. Keys of small order
//! are refused, because any node could sign for them.

use std::{fmt, sync::Arc};

use rumormill_transport_api::NodeId;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::server_name;
use crate::PublicKey;

/// When dialing, accepts the certificate of the node that the server name expects; when accepting,
/// that of any node. The signature of the handshake proves that the peer has the secret key.
///
/// Nothing else in the certificate is checked: the peer itself has chosen its names, dates and
/// signature.
#[derive(Debug)]
pub(super) struct NodeVerifier(Arc<CryptoProvider>);

/// Why a certificate was refused, for errors on this side.
#[derive(thiserror::Error)]
enum NodeCertificateError {
    #[error("it showed no certificate of a node, which has an Ed25519 key")]
    NoNode,
    #[error("it proved to be {0}")]
    Other(NodeId),
}

/// Transports that pass an error on as text use `Debug` for causes that rustls does not know.
impl fmt::Debug for NodeCertificateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl NodeVerifier {
    pub(super) fn new(provider: Arc<CryptoProvider>) -> Self {
        Self(provider)
    }

    fn check(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let node =
            node(end_entity).ok_or_else(|| certificate_error(NodeCertificateError::NoNode))?;
        let ServerName::DnsName(name) = name else { return Err(foreign_name()) };
        match server_name::decode(name.as_ref()).ok_or_else(foreign_name)? {
            Some(expected) if expected != node => {
                Err(certificate_error(NodeCertificateError::Other(node)))
            }
            Some(_) | None => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match node(end_entity) {
            Some(_) => Ok(ClientCertVerified::assertion()),
            None => Err(certificate_error(NodeCertificateError::NoNode)),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

/// Returns the node whose key is in a certificate.
pub(super) fn node(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    PublicKey::of(verified_node(certificate)?).map(|key| key.node())
}

/// Returns the node whose key is in a certificate that a handshake has verified, with its key.
pub(super) fn verified_node(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let info = certificate.subject_public_key_info();
    let key = info.as_ref().strip_prefix(ED25519_KEY_PREFIX)?.try_into().ok()?;
    Some(NodeId(key))
}

fn certificate_error(error: NodeCertificateError) -> Error {
    CertificateError::Other(OtherError(Arc::new(error))).into()
}

fn foreign_name() -> Error {
    Error::General("the name of the peer was not made by `Tls::server_name`".into())
}

fn no_tls12() -> Error {
    Error::General("only TLS 1.3 is spoken".into())
}

/// The bytes before an Ed25519 key in a SubjectPublicKeyInfo (RFC 8410, section 4).
const ED25519_KEY_PREFIX: &[u8] =
    &[0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
