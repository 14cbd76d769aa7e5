//! Messages over WebTransport (HTTP/3): scheme `wt`, addresses `wt://host:port/path`.
//!
//! Web pages can connect, as they can over `ws`. WebTransport runs on QUIC, so a lost packet delays
//! only the connection that it belongs to, and messages can be datagrams. Between nodes, `quic` is
//! the better choice, since it authenticates both sides, and shares one QUIC connection among many
//! dials. Over `wt`, only the listener presents a certificate, and a connection has no
//! [identity](rumormill_transport_api::Info::proof), unless you use mutual TLS.
//!
//! - **Each connection is one WebTransport session** on its own QUIC connection, with one
//!   bidirectional stream. Messages are framed on it as `rumormill-transport-api` defines it: the
//!   length in four big-endian bytes, then the payload. A dialer cannot open further streams.
//! - **`datagrams=true`** on both sides makes each message a datagram, which arrives whole or not at
//!   all, with at most 1,149 bytes. The session has no stream then. An empty message to a web page is
//!   dropped, since Chromium delivers no datagram after an empty one.
//! - **Pages of other sites are refused**, as over `ws`: see [`Origins`]. Clients other than
//!   browsers send no origin, and are accepted.
//! - **Other requests get an answer** with a status: 403 for a page that may not connect, 404 for
//!   another path, 409 if the two sides disagree about the option `datagrams`, 501 for requests
//!   that are not for WebTransport.
//! - **Closing**: each direction of a stream closes independently. With datagrams, the session ends
//!   as a whole.
//!
//! # Certificates
//!
//! By default, a listener generates self-signed certificates, and its
//! [address](rumormill_transport_api::Listener::addr) contains their hashes in the option
//! `cert_hash`. Browsers accept such a certificate for at most 14 days, so the listener replaces it
//! every 11 days. The address also contains the hash of the next certificate, so it stays valid for
//! 11 to 22 days, or until the program exits. Your page should therefore fetch the current address
//! each time it connects. If the system clock is changed, the listener notices at the next
//! handshake.
//!
//! An address without the hash can be dialled, too, but not by browsers. Such a dial accepts any
//! certificate, so an attacker on the path can read the messages, and the connection does not count
//! as [secure](rumormill_transport_api::Caps::secure). Nodes dial each other without the hash,
//! because they add their own encryption. A pool and a broker's client dial without verification
//! only on the loopback.
//!
//! If the transport has the key of a node, that key vouches for these certificates. So a dial without the hash
//! can [expect](rumormill_transport_api::Expect::Node) the node, which remains valid after a restart.
//!
//! With the options `cert` and `key`, a listener presents a certificate from a certificate
//! authority, and reloads it when the files change. The listener's address then needs no hash, and
//! does not expire. Clients other than browsers dial it with the option `ca`, which names a file or
//! `system`. An address without a port, such as `wt://example.com/events`, is verified by the
//! authorities of the system. So is a dial without these options that expects the
//! [name](rumormill_transport_api::Expect::Name) of its host.
//!
//! With the mutual TLS of a node (`tls.cert`), each side presents its node's certificate instead,
//! and the identity of the connection is the peer's name.
//!
//! # Limits
//!
//! Handshakes run concurrently, within limits on their number and their time, and one host can use
//! at most half of the slots ([`Handshakes`](rumormill_transport_api::Handshakes)). While more than
//! 64 handshakes are pending, dialers must first validate their address. Headers of HTTP have at
//! most 16 KiB. A peer can make this side hold at most 2 MiB that no reader has taken, 4 MiB that
//! it does not acknowledge, 1 MiB of datagrams in each direction, and the buffers of the framing.
//! The number of connections is limited by the caller.
//!
//! Dials share one socket per address family. A redial, which needs a new source port, opens
//! another socket only if every open socket has been used for that address within the last three
//! minutes.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod dial;
mod incoming;
mod listen;

mod conn;
mod settings;

mod datagrams;
mod session;
mod streams;

mod http3;
mod request;

mod cert_hashes;
mod config;
mod mutual_tls;
mod own_certificates;
mod sockets;
mod verifier;

pub use cert_hashes::CertHashes;
pub use conn::{WtReader, WtWriter};
pub use listen::WtListener;
pub use rumormill_quic_socket::CongestionControl;
pub use rumormill_web_listener::{Origins, UrlPath, WebFiles};
pub use settings::Settings;

use std::{fmt, sync::Arc};

use rumormill_identity::{
    ExpiryMonitor, SecretKey,
    tls::{AuthorityFiles, MutualTls, Sessions, Tls, web_verifier},
};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Context, Counters, Factory,
    IpProtocol, PathFault, Result, Target, Transport, inventory,
};
use rumormill_web_listener::WebCertificate;

use crate::{own_certificates::OwnCertificates, sockets::DialSockets, verifier::Verifier};

/// A conn over WebTransport.
pub type WtConn = Conn<WtReader, WtWriter>;

/// Registers this crate under the scheme `wt`.
pub const FACTORY: Factory = Factory {
    scheme: "wt",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        let mutual = context.extensions.get::<MutualTls>();
        let mutual =
            mutual.map(|_| Tls::new(context, config::HTTP3, Sessions::Never)).transpose()?;
        Ok(AnyTransport::new(WebTransport::build(settings, context, mutual)))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::Url { default_port: 443 };
/// How a client verifies a listener whose id it does not know.
const NAME_CERTIFICATE: &str = "the hash that it prints with its address (?cert_hash=HASH), \
     or its authority (?ca=FILE or ?ca=system)";

/// The transport over WebTransport.
///
/// ```
/// use rumormill_transport_api::{Listener, Reader, Transport, Writer};
/// use rumormill_transport_webtransport::WebTransport;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> rumormill_transport_api::Result<()> {
/// let wt = WebTransport::default();
/// let mut listener = wt.listen(&"wt://127.0.0.1:0".parse()?).await?;
/// let mut there = wt.dial(&listener.addr().clone().into()).await?;
/// there.writer.send(&mut ["hello"].into_iter().collect()).await?;
///
/// let mut here = listener.accept().await?;
/// let mut messages = Vec::new();
/// here.reader.recv(&mut messages).await?;
/// assert_eq!(messages, ["hello"]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct WebTransport {
    inner: Arc<Inner>,
}

/// What the dials and listeners of a transport share.
#[derive(Default)]
struct Inner {
    settings: Settings,
    counters: Arc<Counters>,
    ca_files: AuthorityFiles,
    certificates: OwnCertificates,
    expiry: ExpiryMonitor,
    sockets: DialSockets,
    /// The mutual TLS of a node. It replaces all other certificates of listeners.
    mutual: Option<Tls>,
}

impl WebTransport {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self::build(settings, &Context::default(), None)
    }

    fn build(settings: Settings, context: &Context, mutual: Option<Tls>) -> Self {
        let counters = context.counters.clone();
        let expiry = ExpiryMonitor::of(context);
        let key = context.credentials.as_deref().and_then(SecretKey::from_credentials);
        let certificates = OwnCertificates::new(key);
        let inner = Inner { settings, counters, certificates, expiry, mutual, ..Inner::default() };
        Self { inner: Arc::new(inner) }
    }
}

impl Default for WebTransport {
    fn default() -> Self {
        Self::new(Settings::default())
    }
}

impl Transport for WebTransport {
    type Reader = WtReader;
    type Writer = WtWriter;
    type Listener = WtListener;

    fn caps(&self) -> Caps {
        self.inner.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<WtConn> {
        dial::dial(&self.inner, target, None).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<WtConn> {
        dial::dial(&self.inner, target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<WtListener> {
        let addr = &addr.with_scheme(FACTORY.scheme)?;
        let settings = self.inner.settings.for_addr(addr)?;
        WtListener::bind(addr, settings, self.inner.clone()).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        let info = SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Udp);
        let accepts_any = self.inner.settings.for_addr(addr).is_ok_and(|settings| {
            settings.cert_hash.is_none() && Verifier::ca(addr, &settings).is_none()
        });
        let has_no_trust = self.inner.settings.for_addr(addr).is_ok_and(|it| !it.caps().secure);
        let info = info.with_mutual_tls(has_no_trust);
        let accepts_any = accepts_any && self.inner.mutual.is_none();
        // A listener reports `cert_hash` for browsers. Nodes dial without it.
        Ok(info.with_needs_options(false).with_unverified(accepts_any.then_some(NAME_CERTIFICATE)))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.inner.settings.for_addr(addr)?;
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.check_addr(addr, purpose)?;
        let settings = self.inner.settings.for_addr(addr)?;
        if purpose == AddrUse::Listen {
            settings
                .web
                .map_or(Ok(()), |files| WebCertificate::load(files, config::HTTP3).map(drop))
        } else {
            Verifier::ca(addr, &settings).map_or(Ok(()), |ca| web_verifier(ca).map(drop))
        }
    }
}

impl fmt::Debug for WebTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebTransport")
            .field("settings", &self.inner.settings)
            .finish_non_exhaustive()
    }
}
