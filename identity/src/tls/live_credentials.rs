//! Credentials of listeners that a program can replace while they listen.

use std::{fmt, sync::Arc};

use rumormill_transport_api::{Credentials, Result, sync::RwLock};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::{
        ClientHello, ResolvesServerCert,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::CertifiedKey,
};

/// Credentials of listeners that a program can replace while they listen, since certificates expire
/// sooner than a server stops. Clones share them.
///
/// A transport that encrypts listens with them if they are in the
/// [`extensions`](rumormill_transport_api::Context::extensions) of its context. The
/// [credentials](Self::credentials) that they have then belong into the context, too: the transport
/// dials with those.
#[derive(Clone)]
pub struct LiveCredentials(Arc<RwLock<Arc<Current>>>);

struct Current {
    credentials: Arc<Credentials>,
    resolver: Arc<dyn ResolvesServerCert>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl LiveCredentials {
    /// Checks the credentials.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) if TLS cannot use them. Its key is
    /// `ca`, `cert` or `key`.
    pub fn new(credentials: Credentials) -> Result<Self> {
        let current = Current {
            resolver: Arc::new(super::certified(&credentials)?),
            verifier: super::client_verifier(&credentials)?,
            credentials: credentials.into(),
        };
        Ok(Self(Arc::new(RwLock::new(current.into()))))
    }

    /// Returns the credentials.
    pub fn credentials(&self) -> Arc<Credentials> {
        self.current().credentials.clone()
    }

    /// Replaces the credentials by those of `other`. Further handshakes use them, and open conns
    /// are not affected.
    pub fn replace_by(&self, other: &Self) {
        let new = other.current();
        *self.0.write() = new;
    }

    fn current(&self) -> Arc<Current> {
        self.0.read().clone()
    }
}

impl fmt::Debug for LiveCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LiveCredentials").field(&self.current().credentials).finish()
    }
}

impl ResolvesServerCert for LiveCredentials {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current().resolver.resolve(hello)
    }
}

impl ClientCertVerifier for LiveCredentials {
    /// Returns none, since the authorities can change. The peers have one certificate each, and show
    /// it anyway.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> std::result::Result<ClientCertVerified, Error> {
        self.current().verifier.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        self.current().verifier.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        self.current().verifier.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.current().verifier.supported_verify_schemes()
    }
}
