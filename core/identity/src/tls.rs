//! Mutual authentication of two nodes by TLS 1.3 (RFC 8446), over TCP and in QUIC.
//!
//! Both sides always present a certificate. With [`Credentials`] without authorities, a peer's
//! certificate is self-signed, and its key is the peer's node id. With authorities, one of them
//! must have issued the certificate, for a name.
//!
//! There is one cryptography provider, [`provider()`], which is passed explicitly everywhere. The key
//! exchange is X25519MLKEM768 whenever the peer has it.
//!
//! Both sides keep sessions in memory, so there is no ticket key to rotate or to leak.

mod algorithms;
mod authority_files;
mod authority_verifier;
mod certificate_files;
mod chain;
mod dates;
mod dtls_credentials;
mod ecdsa_certificate;
mod error;
#[cfg(feature = "ring")]
mod hybrid_group;
mod live_credentials;
mod live_dtls_credentials;
mod mutual;
mod named_server;
mod node_endorsement;
mod node_verifier;
mod provider;
mod server_name;
mod session_certificate;
mod watch;
mod web_verifier;

use std::{io, net::SocketAddr, sync::Arc};

use rumormill_transport_api::{
    Addr, Context, Credentials, Error, Expect, NodeId, PeerIdentity, Result, Target, excerpt,
};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::{Resumption, WebPkiServerVerifier, danger::ServerCertVerifier},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
    server::{
        ResolvesServerCert, ServerSessionMemoryCache, StoresServerSessions, WebPkiClientVerifier,
        danger::ClientCertVerifier,
    },
    sign::{CertifiedKey, SingleCertAndKey},
};

pub use dates::check_dates;
pub use error::{alert_error, handshake_error};
pub use live_credentials::LiveCredentials;
pub use named_server::NamedServer;
pub use provider::provider;
pub use watch::{CertificateWatch, WatchGuard};
pub use web_verifier::web_verifier;

// For the other crates of rumormill.
#[doc(hidden)]
pub use self::{
    algorithms::check_key_algorithm,
    authority_files::AuthorityFiles,
    certificate_files::{CertificateFiles, CertificatePaths},
    dates::validity,
    dtls_credentials::DtlsCredentials,
    ecdsa_certificate::EcdsaCertificate,
    error::{CERTIFICATE_NEEDED, UNKNOWN_AUTHORITY, quic_alert, quic_check_error},
    live_dtls_credentials::LiveDtlsCredentials,
    mutual::MutualTls,
    node_endorsement::endorser_of,
    provider::listener_provider,
    web_verifier::verifier_of,
};

use self::{
    authority_verifier::{AuthorityVerifier, DialerVerifier},
    node_verifier::NodeVerifier,
    provider::BothKeyShares,
};

/// The TLS configuration of a node, for dialing and accepting.
///
/// Without authorities it also keeps sessions, so that a later handshake with the same peer needs
/// one signature less. They are bounded in number, kept in memory only, and never shared between
/// peers. A resumed session proves the same key as the handshake that began it.
///
/// With authorities every handshake is a full one. TLS checks no certificate when it resumes a
/// session, and then begins a new session that can be resumed: a peer could go on after its
/// certificate has expired. For the same reason a listener with [`LiveCredentials`] resumes none: it
/// could go on with credentials that were replaced.
#[derive(Clone, Debug)]
pub struct Tls {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    trust: Trust,
    live: Option<LiveCredentials>,
    mutual: Option<MutualTls>,
    watch: CertificateWatch,
}

/// What a peer's certificate proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    /// A node, by its key.
    Nodes,
    /// A name, by an authority.
    Names,
}

/// Whether handshakes may resume earlier sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sessions {
    /// Every handshake is a full one.
    Never,
    /// Sessions are kept, and resumed within their lifetime, unless the credentials have
    /// authorities.
    Resumed,
}

impl Tls {
    /// Creates the configuration from the credentials of `context`. `protocol` is the name that
    /// both sides agree on (ALPN, RFC 7301).
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the context has no credentials, [`Error::Option`] if TLS cannot
    /// use them.
    pub fn new(context: &Context, protocol: &[u8], sessions: Sessions) -> Result<Self> {
        if let Some(mutual) = context.extensions.get::<MutualTls>() {
            let tls = Self::new(&mutual.context(context), protocol, Sessions::Never)?;
            return Ok(Self { mutual: Some(mutual.clone()), ..tls });
        }
        let credentials = credentials(context)?;
        let mut client = client(credentials)?;
        let live = context.extensions.get::<LiveCredentials>();
        if let Some((live, monitor)) = live.zip(context.extensions.get()) {
            live.report_to(monitor);
        }
        let mut server = match live {
            Some(live) => server(Arc::new(live.clone()), Arc::new(live.clone()))?,
            None => server(client_verifier(credentials)?, Arc::new(certified(credentials)?))?,
        };
        if let Some(live) = LiveCredentials::with_authorities(context) {
            live.configure_client(&mut client);
        }
        client.alpn_protocols = vec![protocol.to_vec()];
        server.alpn_protocols = vec![protocol.to_vec()];
        let trust = Trust::of(credentials);
        if sessions == Sessions::Resumed && trust == Trust::Nodes {
            client.resumption = Resumption::in_memory_sessions(MAX_SESSIONS * TICKETS_PER_SERVER);
        } else {
            client.resumption = Resumption::disabled();
        }
        server.session_storage =
            if sessions == Sessions::Resumed && trust == Trust::Nodes && live.is_none() {
                ServerSessionMemoryCache::new(MAX_SESSIONS)
            } else {
                Arc::new(NoSessionStorage)
            };
        // Dialers over TCP wait for a ticket before they close, even if they cannot use it.
        server.send_tls13_tickets = 1;
        let live = live.cloned();
        let watch = CertificateWatch::of(context, credentials);
        Ok(Self { client: client.into(), server: server.into(), trust, live, mutual: None, watch })
    }

    /// Whether this is the mutual TLS of a node, which its settings `tls.*` configure.
    pub fn is_mutual(&self) -> bool {
        self.mutual.is_some()
    }

    /// Returns what closes a conn when its peer's certificate expires or loses its authority. Call it before
    /// each handshake.
    pub fn watch(&self) -> CertificateWatch {
        self.watch.restart()
    }

    /// Counts a failed handshake with the dialer at `from` if this side has refused its certificate. With
    /// mutual TLS, it also warns of the refusals of both sides.
    pub fn log_refusal(&self, from: &Addr, error: &Error) {
        if matches!(error, Error::Unproven { .. }) {
            self.watch.count_refusal();
        }
        self.mutual.iter().for_each(|mutual| mutual.log_refusal(from, error));
    }

    /// Does the same for the error of a stream.
    pub fn log_stream_refusal(&self, from: &Addr, error: &io::Error) {
        if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            self.log_refusal(from, &handshake_error(from, error));
        }
    }

    /// Waits briefly for a check of the files of [`LiveCredentials`], if there are any. A transport calls
    /// this before it dials. Otherwise a renewal takes about a second to reach its dials.
    pub async fn catch_up(&self) {
        if let Some(live) = &self.live {
            live.catch_up().await;
        }
    }

    /// The configuration for dialing.
    pub fn client(&self) -> &Arc<ClientConfig> {
        &self.client
    }

    /// Returns a configuration for dialing a host that may be a node or a web server. It sends the real
    /// name of the host, and accepts the certificate of any [node](node_of), or one that an authority of
    /// the system has issued for that name. The caller checks which node it is.
    pub fn client_of_nodes_and_web(&self) -> ClientConfig {
        let mut client = ClientConfig::clone(&self.client);
        client
            .dangerous()
            .set_certificate_verifier(Arc::new(web_verifier::NodeOrWebVerifier::default()));
        client.enable_sni = true;
        // A resumed handshake checks no certificate, and that of a web server expires.
        client.resumption = Resumption::disabled();
        client
    }

    /// The configuration for accepting.
    pub fn server(&self) -> &Arc<ServerConfig> {
        &self.server
    }

    /// Returns the server name to pass to the TLS library for `target`, which is dialed at
    /// `remote`.
    ///
    /// With authorities, it is the name that the peer must prove, and it is sent to the peer;
    /// `host` is the name in the address. Without authorities, it tells our own verifier which node
    /// to expect, keeps the sessions of different peers apart, and never leaves the process.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for an expectation that the credentials cannot prove.
    pub fn server_name(&self, target: &Target, host: &str, remote: SocketAddr) -> Result<String> {
        if self.is_mutual() && matches!(target.expect, Expect::Name(_)) {
            // That name may be a URI, and is checked after the handshake.
            return checked_name(host);
        }
        expected_name(self.trust, target, host, remote)
    }

    /// Returns the identity that a dialed peer has proven. Call it after the handshake, with the
    /// certificates that the peer presented.
    ///
    /// # Errors
    /// [`Error::Unproven`] if it is not the peer that `target` expects.
    pub fn listener_identity(
        &self,
        target: &Target,
        server_name: &str,
        certificates: &[CertificateDer<'_>],
    ) -> Result<PeerIdentity> {
        let unproven =
            |problem: &str| Error::Unproven { addr: target.addr.clone(), problem: problem.into() };
        if self.is_mutual() {
            let expected =
                if let Expect::Name(name) = &target.expect { Some(&**name) } else { None };
            let identity = mutual::identity(certificates, expected);
            return identity.ok_or_else(|| unproven("its certificate lacks the expected name"));
        }
        if self.trust == Trust::Names {
            return Ok(PeerIdentity::Name(server_name.into()));
        }
        // A dial always has the verifier of these credentials, while a listener may have got others.
        let node = certificates.first().and_then(node_verifier::verified_node);
        let node = node.ok_or_else(|| unproven("it showed no node's certificate"))?;
        match target.expect {
            Expect::Any => Ok(PeerIdentity::Node(node)),
            Expect::Node(expected) if expected == node => Ok(PeerIdentity::Node(node)),
            _ => Err(unproven(&format!("it proved to be {node}"))),
        }
    }

    /// Returns the identity that an accepted peer has proven. Call it after the handshake, with the
    /// certificates that the peer presented.
    ///
    /// # Errors
    /// [`Error::Protocol`] if it has proven none.
    pub fn dialer_identity(&self, certificates: &[CertificateDer<'_>]) -> Result<PeerIdentity> {
        let first = certificates.first();
        match self.trust {
            Trust::Nodes => first.and_then(node_verifier::node).map(PeerIdentity::Node),
            Trust::Names if self.is_mutual() => mutual::identity(certificates, None),
            Trust::Names => first.and_then(authority_verifier::dns_name).map(PeerIdentity::Name),
        }
        .ok_or_else(|| Error::protocol("a dialer shows a certificate that proves who it is"))
    }

    /// Whether certificates prove nodes, not names.
    pub fn proves_nodes(&self) -> bool {
        self.trust == Trust::Nodes
    }
}

impl Trust {
    fn of(credentials: &Credentials) -> Self {
        if credentials.authorities.is_empty() { Self::Nodes } else { Self::Names }
    }
}

/// Returns the credentials of a transport that encrypts.
fn credentials(context: &Context) -> Result<&Arc<Credentials>> {
    context
        .credentials
        .as_ref()
        .ok_or_else(|| Error::unsupported("encrypting without a key", "give the node an identity"))
}

/// Does what [`Tls::server_name`] describes.
fn expected_name(trust: Trust, target: &Target, host: &str, remote: SocketAddr) -> Result<String> {
    match (trust, &target.expect) {
        (Trust::Nodes, Expect::Any) => Ok(server_name::encode(None, remote)),
        (Trust::Nodes, Expect::Node(node)) => Ok(server_name::encode(Some(*node), remote)),
        (Trust::Nodes, _) => Err(Error::unsupported(
            format!("proving anything but a node's key at {}://", target.addr.scheme()),
            "expect a node, or configure authorities",
        )),
        (Trust::Names, Expect::Any) => checked_name(host),
        (Trust::Names, Expect::Name(name)) => checked_name(name),
        (Trust::Names, _) => Err(Error::unsupported(
            format!("proving anything but a name at {}://, by an authority", target.addr.scheme()),
            "expect a name, or configure no authorities",
        )),
    }
}

/// Returns `name`, if a certificate can have such a name.
fn checked_name(name: &str) -> Result<String> {
    match ServerName::try_from(name) {
        Ok(_) => Ok(name.into()),
        Err(_) => Err(Error::unsupported(
            format!("proving the name '{}'", excerpt(name)),
            "use a DNS name or an IP address, as certificates have them",
        )),
    }
}

/// Returns the node id that a certificate proves, if it is the certificate of a node.
pub fn node_of(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    node_verifier::node(certificate)
}

fn client(credentials: &Credentials) -> Result<ClientConfig> {
    let verifier: Arc<dyn ServerCertVerifier> = match Trust::of(credentials) {
        Trust::Nodes => Arc::new(NodeVerifier::new(provider())),
        Trust::Names => Arc::new(server_verifier(&credentials.authorities)?),
    };
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| unusable("provider", &e))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(certified(credentials)?));
    client.enable_sni = Trust::of(credentials) == Trust::Names;
    client.kx_selector = &BothKeyShares;
    Ok(client)
}

fn server_verifier(authorities: &[Vec<u8>]) -> Result<AuthorityVerifier> {
    let builder = WebPkiServerVerifier::builder_with_provider(roots(authorities)?, provider());
    let inner = builder.build().map_err(|e| unusable("authorities", &e))?;
    Ok(AuthorityVerifier { inner, authorities: authorities.into() })
}

fn dialer_verifier(authorities: &[Vec<u8>]) -> Result<DialerVerifier> {
    let builder = WebPkiClientVerifier::builder_with_provider(roots(authorities)?, provider());
    let inner = builder.build().map_err(|e| unusable("authorities", &e))?;
    Ok(DialerVerifier { inner, authorities: authorities.into(), needs_name: true })
}

fn client_verifier(credentials: &Credentials) -> Result<Arc<dyn ClientCertVerifier>> {
    match Trust::of(credentials) {
        Trust::Nodes => Ok(Arc::new(NodeVerifier::new(provider()))),
        Trust::Names => Ok(Arc::new(dialer_verifier(&credentials.authorities)?)),
    }
}

fn server(
    verifier: Arc<dyn ClientCertVerifier>,
    resolver: Arc<dyn ResolvesServerCert>,
) -> Result<ServerConfig> {
    Ok(ServerConfig::builder_with_provider(listener_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| unusable("provider", &e))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(resolver))
}

fn certified(credentials: &Credentials) -> Result<SingleCertAndKey> {
    check_key_algorithm(&credentials.key)?;
    let chain = credentials.chain.iter().map(|der| CertificateDer::from(der.clone())).collect();
    let key = PrivateKeyDer::try_from(credentials.key.as_slice());
    let key = key.map_err(|problem| Error::option("key", problem))?.clone_key();
    let key = provider().key_provider.load_private_key(key);
    let certified = CertifiedKey::new(chain, key.map_err(|_| unusable("key", &UNUSABLE_KEY))?);
    let problem = match certified.keys_match() {
        Ok(()) => return Ok(certified.into()),
        // The errors of rustls are worded for the certificates of a peer.
        Err(rustls::Error::InconsistentKeys(_)) if credentials.chain.len() > 1 => {
            "it is the certificate of another key, or the chain is in the wrong order; the certificate of \
             the key comes first"
        }
        Err(rustls::Error::InconsistentKeys(_)) => "it is the certificate of another key",
        Err(_) => {
            "it is no X.509 certificate of version 3; `openssl x509 -req` needs -extfile to make one"
        }
    };
    Err(unusable("cert", &problem))
}

/// Returns the authorities that TLS can use, at least one. Large bundles have some that it cannot.
fn roots(authorities: &[Vec<u8>]) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    let mut failure = None;
    for authority in authorities {
        failure = roots.add(CertificateDer::from(authority.as_slice())).err().or(failure);
    }
    match failure {
        Some(error) if roots.is_empty() => Err(unusable("ca", &error)),
        _ => Ok(roots.into()),
    }
}

fn unusable(key: &str, problem: &dyn std::fmt::Display) -> Error {
    Error::option(key, format!("cannot be used: {problem}"))
}

/// Accepts every session and stores none. So the listener sends tickets, which no dialer can use.
#[derive(Debug)]
struct NoSessionStorage;

impl StoresServerSessions for NoSessionStorage {
    fn put(&self, _: Vec<u8>, _: Vec<u8>) -> bool {
        true
    }

    fn get(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn take(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn can_cache(&self) -> bool {
        true
    }
}

const UNUSABLE_KEY: &str = "use ECDSA on P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits; the file of an \
    ECDSA key needs its public half, too, and has to name its curve";
/// The maximum number of peers whose sessions are kept for dialing, and of sessions that are kept
/// for accepting. Beyond it, the oldest are dropped. Each takes about 2 KiB.
const MAX_SESSIONS: usize = 1024;
/// How many tickets rustls counts for each server in the size of a store for dialing.
const TICKETS_PER_SERVER: usize = 8;
