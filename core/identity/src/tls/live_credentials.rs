//! Credentials that are replaced while transports use them.

use std::{fmt, sync::Arc};

use rumormill_primitives::sync::RwLock;
use rumormill_transport_api::{Context, Credentials, NodeId, Result};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    SignatureScheme,
    client::{
        ResolvesClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ClientHello, ResolvesServerCert,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::sync::watch;

use super::{
    AuthorityVerifier, CertificateFiles, CertificatePaths, DialerVerifier, Trust, dialer_verifier,
    mutual::PeerVerifier, server_verifier, watch::CredentialsFeed,
};
use crate::{Expiring, ExpiryMonitor, PkiFiles, SecretKey, Validity};

/// Credentials that are replaced while transports use them, since certificates expire sooner than a program
/// stops. Clones share them.
///
/// A transport that encrypts listens with them once they are [added](Self::add_to) to its context. If they
/// have authorities, it also dials with them. Otherwise it dials as the node that it was built for.
#[derive(Clone)]
pub struct LiveCredentials {
    source: Arc<RwLock<Source>>,
    /// That of the source, for the watches of open conns.
    feed: watch::Sender<CredentialsFeed>,
}

#[derive(Clone)]
enum Source {
    Files(Arc<CertificateFiles<Arc<Current>>>),
    Memory(Arc<Current>),
}

struct Current {
    credentials: Arc<Credentials>,
    resolver: SingleCertAndKey,
    verifier: Arc<dyn ClientCertVerifier>,
    /// `None` without authorities.
    server_verifier: Option<AuthorityVerifier>,
    /// Only for mutual TLS between nodes.
    peers: Option<PeerVerifier>,
}

/// The dialer's side. It is a type of its own, since the traits of both sides have methods of the same names.
#[derive(Debug)]
struct Dialer(LiveCredentials);

impl LiveCredentials {
    /// Checks the credentials.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) if TLS cannot use them. Its key is
    /// `ca`, `cert` or `key`.
    pub fn new(credentials: Credentials) -> Result<Self> {
        Ok(Self::of(Source::Memory(Current::new(credentials)?.into())))
    }

    /// Reads the files for the node with `key`. A thread reads them again about a second after a change, or
    /// before the next dial. It needs no runtime, and ends when the last clone is dropped.
    ///
    /// While the new files are incomplete, do not belong together or are not valid yet, the earlier credentials
    /// stay in use, with a warning. The thread also warns if the certificate is about to expire.
    ///
    /// ```no_run
    /// # mod rumormill { pub use rumormill_identity as identity; }
    /// use rumormill::identity::{PkiFiles, SecretKey, tls::LiveCredentials};
    ///
    /// let files = PkiFiles { ca: "ca.pem".into(), cert: "cert.pem".into(), key: "key.pem".into() };
    /// let credentials = LiveCredentials::from_files(&files, &SecretKey::generate())?;
    /// # let mut context = rumormill_transport_api::Context::default();
    /// credentials.add_to(&mut context);
    /// # Ok::<_, rumormill_transport_api::Error>(())
    /// ```
    ///
    /// # Errors
    /// As for [`new`](Self::new), and if a file cannot be read.
    pub fn from_files(files: &PkiFiles, key: &SecretKey) -> Result<Self> {
        let node = key.node();
        Self::load(files, move |read| Current::of_node(node, read))
    }

    /// Reads the files for mutual TLS between nodes, which verifies peers with what `peers` returns.
    pub(super) fn with_peers(
        files: &PkiFiles,
        mut peers: impl FnMut(Arc<Credentials>) -> Result<PeerVerifier> + Send + 'static,
    ) -> Result<Self> {
        Self::load(files, move |read| {
            let current = Current::of_node(read.node, read)?;
            let dialers =
                DialerVerifier { needs_name: false, ..dialer_verifier(&read.authorities)? };
            let peers = Some(peers(current.credentials.clone())?);
            Ok(Current { verifier: Arc::new(dialers), peers, ..current })
        })
    }

    fn load(
        files: &PkiFiles,
        mut build: impl FnMut(&Credentials) -> Result<Current> + Send + 'static,
    ) -> Result<Self> {
        let files = CertificateFiles::load(paths(files), move |read| build(read).map(Arc::new))?;
        Ok(Self::of(Source::Files(files)))
    }

    /// Returns credentials that start as these, and are renewed from `files`. It reads no file.
    #[doc(hidden)]
    #[must_use]
    pub fn following(&self, files: &PkiFiles) -> Self {
        let first = self.current();
        let node = first.credentials.node;
        let build = move |read: &Credentials| Current::of_node(node, read).map(Arc::new);
        let in_use = Some(first.credentials.clone());
        let files = CertificateFiles::follow(paths(files), first, in_use, build);
        Self::of(Source::Files(files))
    }

    fn of(source: Source) -> Self {
        Self { feed: watch::Sender::new(source.feed()), source: Arc::new(RwLock::new(source)) }
    }

    /// Makes the transport that is built from `context` use these credentials. `Registry::configure_secure`
    /// passes the context of each transport that encrypts.
    pub fn add_to(&self, context: &mut Context) {
        context.credentials = Some(self.current().credentials.clone());
        context.extensions.insert(self.clone());
    }

    /// Returns the credentials in use. It reads no file.
    pub fn credentials(&self) -> Arc<Credentials> {
        self.current().credentials.clone()
    }

    /// Replaces the credentials by those of `other`. Further handshakes use them, and open conns
    /// are closed if the new authorities do not accept their peers.
    pub fn replace_by(&self, other: &Self) {
        let new = other.source();
        if let (Source::Files(new), Source::Files(old)) = (&new, self.source()) {
            new.inherit_warning(&old);
        }
        let feed = new.feed();
        let mut source = self.source.write();
        *source = new;
        self.feed.send_replace(feed);
    }

    /// Returns those of a transport, if it proves names. Dials between nodes resume sessions, which would
    /// outlive a replacement.
    #[doc(hidden)]
    pub fn with_authorities(context: &Context) -> Option<&Self> {
        let trust = Trust::of(context.credentials.as_ref()?);
        context.extensions.get().filter(|_| trust == Trust::Names)
    }

    /// Returns the result of the latest change of the files, once.
    #[doc(hidden)]
    pub fn take_renewal(&self) -> Option<Result<()>> {
        let Source::Files(files) = self.source() else { return None };
        files.take_renewal()
    }

    /// Reports the expiry of the files to `monitor`, until the last clone is dropped.
    #[doc(hidden)]
    pub fn report_to(&self, monitor: &ExpiryMonitor) {
        monitor.add(&self.source);
    }

    pub(super) fn feed(&self) -> watch::Receiver<CredentialsFeed> {
        self.feed.subscribe()
    }

    pub(super) fn configure_client(&self, client: &mut ClientConfig) {
        let dialer = Arc::new(Dialer(self.clone()));
        client.dangerous().set_certificate_verifier(dialer.clone());
        client.client_auth_cert_resolver = dialer;
    }

    pub(super) async fn catch_up(&self) {
        if let Source::Files(files) = self.source() {
            files.catch_up().await;
        }
    }

    fn current(&self) -> Arc<Current> {
        match self.source() {
            Source::Files(files) => files.get(),
            Source::Memory(current) => current,
        }
    }

    fn source(&self) -> Source {
        self.source.read().clone()
    }
}

impl Source {
    fn feed(&self) -> CredentialsFeed {
        match self {
            Self::Files(files) => files.feed(),
            Self::Memory(current) => watch::channel(current.credentials.clone()).1,
        }
    }
}

impl Current {
    fn new(credentials: Credentials) -> Result<Self> {
        Ok(Self {
            resolver: super::certified(&credentials)?,
            verifier: super::client_verifier(&credentials)?,
            server_verifier: match Trust::of(&credentials) {
                Trust::Names => Some(server_verifier(&credentials.authorities)?),
                Trust::Nodes => None,
            },
            peers: None,
            credentials: credentials.into(),
        })
    }

    fn of_node(node: NodeId, read: &Credentials) -> Result<Self> {
        Self::new(Credentials {
            node,
            chain: read.chain.clone(),
            key: read.key.clone(),
            authorities: read.authorities.clone(),
        })
    }
}

impl Expiring for RwLock<Source> {
    fn check_expiry(&self) -> Option<Validity> {
        // A check may log, so the lock is released first.
        let source = self.read().clone();
        match source {
            Source::Files(files) => files.check_expiry(),
            Source::Memory(_) => None,
        }
    }
}

impl fmt::Debug for LiveCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LiveCredentials").field(&self.current().credentials).finish()
    }
}

impl ResolvesServerCert for LiveCredentials {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        ResolvesServerCert::resolve(&self.current().resolver, hello)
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
        let current = self.current();
        let verified = current.verifier.verify_client_cert(end_entity, intermediates, now)?;
        current.peers.iter().try_for_each(|peers| peers.verify_names(end_entity))?;
        Ok(verified)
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

impl ResolvesClientCert for Dialer {
    fn resolve(&self, hints: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        ResolvesClientCert::resolve(&self.0.current().resolver, hints, schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ServerCertVerifier for Dialer {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, Error> {
        let current = self.0.current();
        if let Some(peers) = &current.peers {
            peers.verify_listener(end_entity, intermediates, now)?;
            return Ok(ServerCertVerified::assertion());
        }
        // The dial reports the name as proven, so a replacement without authorities trusts no listener.
        let verifier = current.server_verifier.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        verifier.verify_server_cert(end_entity, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

fn paths(files: &PkiFiles) -> CertificatePaths {
    let PkiFiles { ca, cert, key } = files.clone();
    CertificatePaths { certificate: Some((cert, key)), ca: Some(ca) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        key_file,
        tls::{Sessions, Tls, validity},
    };

    #[test]
    fn a_transport_reports_the_expiry_of_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let key = SecretKey::generate();
        let cert = folder.path().join("cert");
        let files = PkiFiles { ca: cert.clone(), cert, key: folder.path().join("key") };
        key_file::create(&files.cert, &key.certificate_pem()).unwrap();
        key_file::create(&files.key, &key.to_pem()).unwrap();

        let monitor = ExpiryMonitor::default();
        let mut context = Context::default();
        context.extensions.insert(monitor.clone());
        LiveCredentials::from_files(&files, &key).unwrap().add_to(&mut context);
        let _tls = Tls::new(&context, b"test", Sessions::Never).unwrap();
        assert_eq!(monitor.check().unwrap(), validity(&key.credentials().chain).unwrap());
    }
}
