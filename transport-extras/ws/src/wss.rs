//! Messages over WebSocket over TLS 1.3: scheme `wss`, addresses `wss://host:port/path`.
//!
//! - **Between nodes** both sides authenticate as over `tls`, with the node's
//!   [`Credentials`]: by node id, or by a name that an authority has certified.
//! - **Browsers and other clients** have no such certificate. A listener admits them if the options
//!   `cert` and `key` name a certificate that they accept. It is read again when its files have changed.
//!   Such a client proves no identity.
//! - **A dialer that reaches a web server**, such as a reverse proxy that decrypts, verifies the host name
//!   in the address by the authorities of the system, or by those in the option `ca`. A node whose
//!   credentials have authorities trusts only these, unless it has the option.
//! - **An address without a port**, such as `wss://example.com/events`, has to lead to a web server, as in a
//!   browser. With a port, the listener may also be any node, unless the target expects a certain one.
//!   `ca=system` rules that out, and so do a pool and a broker's client, except on the loopback.
//!
//! Everything else is as for `ws`: see [the crate](crate). The fields of [`Settings`] document all
//! settings. The same names are options in addresses and configuration.

mod dial;
mod listen;
mod settings;

pub use listen::WssListener;
pub use rumormill_web_listener::WebFiles;
pub use settings::Settings;

use std::sync::Arc;

use rumormill_identity::{
    ExpiryMonitor,
    tls::{AuthorityFiles, LiveCredentials, Sessions, Tls, web_verifier},
};
use rumormill_tcp_socket::tls::{ReadHalf, WriteHalf};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Context, Counters, Credentials,
    Error, Factory, IpProtocol, PathFault, Result, Target, Transport, inventory,
};
use rumormill_web_listener::WebCertificate;
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::TlsConnector;

use crate::{WsReader, WsWriter, settings::CAPS};

/// A WebSocket conn over TLS.
pub type WssConn = Conn<WsReader<ReadHalf, WriteHalf>, WsWriter<WriteHalf>>;

/// Registers this module under the scheme `wss`.
pub const FACTORY: Factory = Factory {
    scheme: "wss",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps { secure: true, post_quantum: true, ..CAPS },
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Wss::build(settings, context)?))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::Url { default_port: 443 };

/// The transport of WebSocket over TLS.
#[derive(Clone, Debug)]
pub struct Wss {
    settings: Settings,
    config: Arc<TlsConfig>,
    counters: Arc<Counters>,
}

impl Wss {
    /// Creates a transport for the node with these credentials. Options in an address override the
    /// settings.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error) if TLS cannot use the credentials.
    pub fn new(settings: Settings, credentials: Arc<Credentials>) -> Result<Self> {
        Self::build(settings, &Context { credentials: Some(credentials), ..Context::default() })
    }

    fn build(settings: Settings, context: &Context) -> Result<Self> {
        let config = TlsConfig::new(context)?.into();
        Ok(Self { settings, config, counters: context.counters.clone() })
    }

    async fn open(&self, target: &Target, fault: Option<PathFault>) -> Result<WssConn> {
        target.refuse_from()?;
        // The shared socket code takes the default port from the scheme, and a program may register another one.
        let target = &Target { addr: target.addr.with_scheme(FACTORY.scheme)?, ..target.clone() };
        let settings = self.settings.for_addr(&target.addr)?;
        dial::dial(target, &self.config, &settings, fault).await
    }
}

impl Transport for Wss {
    type Reader = WsReader<ReadHalf, WriteHalf>;
    type Writer = WsWriter<WriteHalf>;
    type Listener = WssListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<WssConn> {
        self.open(target, None).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<WssConn> {
        self.open(target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<WssListener> {
        let addr = &addr.with_scheme(FACTORY.scheme)?;
        let settings = self.settings.for_addr(addr)?;
        WssListener::bind(addr, self.config.clone(), settings, self.counters.clone()).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        let has_no_ca = self.settings.for_addr(addr).is_ok_and(|settings| settings.ca.is_none());
        let remedy = (has_no_ca && self.config.nodes.tls.proves_nodes()).then_some(NAME_AUTHORITY);
        let info = SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Tcp);
        Ok(info.with_unverified(remedy).with_mutual_tls(has_no_ca))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.for_addr(addr)?;
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        let Settings { ca, web, .. } = self.settings.for_addr(addr)?;
        if purpose == AddrUse::Listen {
            web.map_or(Ok(()), |files| WebCertificate::load(files, HTTP).map(drop))
        } else {
            ca.map_or(Ok(()), |ca| web_verifier(&ca).map(drop))
        }
    }
}

/// The configuration that dials and listeners of a node share.
///
/// ALPN distinguishes nodes from browsers. A node offers a name of its own before `http/1.1`, and is
/// asked for its certificate. Browsers are not, since they would prompt their users.
struct TlsConfig {
    /// Between nodes, as over `tls`.
    nodes: Dialing,
    /// For a host that may be a node or a web server. `None` if the credentials have authorities, which
    /// are then the only ones to trust.
    nodes_and_web: Option<TlsConnector>,
    server: Arc<ServerConfig>,
    credentials: Arc<Credentials>,
    /// Takes the place of `credentials`, if they are renewed.
    live: Option<LiveCredentials>,
    expiry: ExpiryMonitor,
    ca_files: AuthorityFiles,
}

/// The configuration of a dial.
struct Dialing {
    tls: Tls,
    connector: TlsConnector,
}

impl TlsConfig {
    fn new(context: &Context) -> Result<Self> {
        let tls = Tls::new(context, HTTP, Sessions::Resumed)?;
        let mut server = ServerConfig::clone(tls.server());
        server.alpn_protocols = vec![NODES.to_vec(), HTTP.to_vec()];
        let credentials = context.credentials.clone().ok_or_else(|| {
            Error::unsupported("encrypting without a key", "give the node an identity")
        })?;
        let nodes_and_web =
            tls.proves_nodes().then(|| connector(tls.client_of_nodes_and_web(), &[NODES, HTTP]));
        let nodes = Dialing::new(tls, &[NODES, HTTP]);
        let live = LiveCredentials::with_authorities(context).cloned();
        let expiry = ExpiryMonitor::of(context);
        let ca_files = AuthorityFiles::default();
        Ok(Self {
            nodes,
            nodes_and_web,
            server: server.into(),
            credentials,
            live,
            expiry,
            ca_files,
        })
    }

    /// Returns the configuration to dial web servers that one of these authorities has certified.
    fn web_servers(&self, authorities: Vec<Vec<u8>>) -> Result<Dialing> {
        let renewed = self.live.as_ref().map(LiveCredentials::credentials);
        let Credentials { node, chain, key, .. } = renewed.as_deref().unwrap_or(&self.credentials);
        let credentials =
            Credentials { node: *node, chain: chain.clone(), key: key.clone(), authorities };
        let context = Context { credentials: Some(credentials.into()), ..Context::default() };
        Ok(Dialing::new(Tls::new(&context, HTTP, Sessions::Never)?, &[HTTP]))
    }
}

impl Dialing {
    fn new(tls: Tls, protocols: &[&[u8]]) -> Self {
        Self { connector: connector(ClientConfig::clone(tls.client()), protocols), tls }
    }
}

fn connector(mut client: ClientConfig, protocols: &[&[u8]]) -> TlsConnector {
    client.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    Arc::new(client).into()
}

impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TlsConfig").field(&self.nodes.tls).finish()
    }
}

/// How a client verifies a listener whose id it does not know.
const NAME_AUTHORITY: &str = "name the authority of its certificate (?ca=FILE)";
/// The protocol that a node offers first (ALPN, RFC 7301). It shows a listener that the dialer has the
/// certificate of a node.
const NODES: &[u8] = b"rumormill/ws";
/// The protocol that browsers offer, and reverse proxies select.
const HTTP: &[u8] = b"http/1.1";
