//! Messages over TLS 1.3 over TCP: scheme `tls`, addresses `tls://host:port`.
//!
//! Both sides always authenticate. Without authorities in the node's [`Credentials`], a peer's
//! certificate is self-signed and its key is the peer's node id
//! ([`PeerIdentity::Node`](rumormill_transport_api::PeerIdentity)). With authorities, the peer's
//! identity is the name that one of them has certified
//! ([`PeerIdentity::Name`](rumormill_transport_api::PeerIdentity)). Nodes with authorities cannot
//! talk to nodes without. Versions before TLS 1.3 and early data are not supported. Peers must
//! negotiate the protocol `rumormill/1` (ALPN), and others are refused. Messages are framed as in
//! `tcp`.
//!
//! - **Dialling** is the same as for `tcp`. Only the attempts to connect race each other, and the
//!   handshake is done with the winner. With authorities, the peer must prove the host name in the
//!   address, unless the target expects another name.
//! - **The listener decides last** about a handshake, after `dial` has resolved. If it rejects our
//!   certificate, the first `recv` or `close` returns
//!   [`Error::Refused`](rumormill_transport_api::Error), as does a `send` that comes late enough.
//! - **Listening** does many handshakes at once, in a [table](rumormill_transport_api::Handshakes)
//!   with a deadline for each.
//! - **Closing**: each direction ends by itself ([`End::Half`](rumormill_transport_api::End)). The
//!   reader returns [`Cut`](rumormill_transport_api::Error) if the writer was dropped without
//!   `close`, or if an attacker on the path has cut the connection.
//! - **Trust ends with the certificate**: with authorities, a conn is cut about two seconds after the
//!   peer's certificate has expired or lost its authority. Before that, the dialer gets a
//!   [`Renewal`](rumormill_transport_api::Renewal).
//! - **Sessions** are resumed: a further handshake with the same peer costs one signature less and
//!   proves the same key. With authorities every handshake is a full one, because a resumed one
//!   would not notice that a certificate has expired.
//! - **`close` of a dialer waits for the listener's session ticket**, a TLS message that our
//!   listeners always send right after the handshake, even if they resume nothing. Until then the
//!   listener has not accepted the connection. Besides, a ticket that arrives at a closed socket makes
//!   the kernel reset the connection, which would destroy messages in flight to the listener. The wait is
//!   a round trip at most, and none if anything was received before. With a listener of another
//!   implementation that sends no tickets, `close` waits until it sends something or closes.
//! - **Read to the peer's end before you drop a connection**. This matters more than with `tcp`: the
//!   peer's close_notify is input, too, and unread or late input makes the kernel reset the connection.
//!
//! The fields of [`Settings`] document all settings and their defaults. The same names are options
//! in addresses and configuration.

mod dial;
mod listen;
mod settings;

pub use listen::TlsListener;
pub use rumormill_tcp_socket::tls::{ReadHalf, WriteHalf};
pub use settings::Settings;

use std::{num::NonZeroUsize, sync::Arc};

use rumormill_identity::tls::{CertificateWatch, Sessions};
use rumormill_tcp_socket::{ProxyProtocol, tls::TlsSocket};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Context, Counters, Credentials,
    EventLoop, EventLoops, Factory, FrameReader, FrameWriter, Info, IpProtocol, PathFault, Result,
    Target, Transport, inventory,
};
use rustls::ServerConfig;
use tokio_rustls::{TlsConnector, TlsStream};

/// The half of a TLS conn that receives.
pub type TlsReader = FrameReader<ReadHalf>;
/// The half of a TLS conn that sends.
pub type TlsWriter = FrameWriter<WriteHalf>;
/// A TLS conn.
pub type TlsConn = Conn<TlsReader, TlsWriter>;

/// Registers this module under the scheme `tls`.
pub const FACTORY: Factory = Factory {
    scheme: "tls",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps { secure: true, post_quantum: true, tells_cuts: true, ..Caps::STREAM },
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Tls::build(settings, context)?))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

/// The TLS transport.
#[derive(Clone, Debug)]
pub struct Tls {
    settings: Settings,
    event_loops: Option<NonZeroUsize>,
    proxies: ProxyProtocol,
    /// With session resumption, and without.
    configs: [Arc<TlsConfig>; 2],
    counters: Arc<Counters>,
}

impl Tls {
    /// Creates a transport for the node with these credentials. Options in an address override the
    /// settings.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error) if TLS cannot use the credentials.
    pub fn new(settings: Settings, credentials: Arc<Credentials>) -> Result<Self> {
        Self::build(settings, &Context { credentials: Some(credentials), ..Context::default() })
    }

    fn build(settings: Settings, context: &Context) -> Result<Self> {
        let configs = [
            TlsConfig::new(context, Sessions::Resumed)?.into(),
            TlsConfig::new(context, Sessions::Never)?.into(),
        ];
        let event_loops = EventLoops::count(&context.options)?.flatten();
        let proxies = ProxyProtocol::default().overridden(&context.options)?;
        Ok(Self { settings, event_loops, proxies, configs, counters: context.counters.clone() })
    }

    /// Does the same as [`Tcp::with_event_loops`](crate::Tcp::with_event_loops). Handshakes are done
    /// in the runtime that accepts the conns.
    #[must_use]
    pub fn with_event_loops(self, count: Option<NonZeroUsize>) -> Self {
        Self { event_loops: count, ..self }
    }

    /// Does the same as [`Tcp::with_proxy_protocol`](crate::Tcp::with_proxy_protocol).
    #[must_use]
    pub fn with_proxy_protocol(self, proxies: ProxyProtocol) -> Self {
        Self { proxies, ..self }
    }

    fn config(&self, settings: &Settings) -> Arc<TlsConfig> {
        let [with_resumption, without_resumption] = &self.configs;
        if settings.resumption { with_resumption.clone() } else { without_resumption.clone() }
    }

    async fn open(&self, target: &Target, fault: Option<PathFault>) -> Result<TlsConn> {
        target.refuse_from()?;
        let settings = self.settings.with(target.addr.options())?;
        SYNTAX.parse(&target.addr, AddrUse::Dial)?;
        dial::dial(target, &self.config(&settings), settings, fault).await
    }
}

/// Returns the conn over a TLS stream.
fn conn(
    tls: impl Into<TlsStream<TlsSocket>>,
    info: Info,
    watch: CertificateWatch,
    settings: &Settings,
    event_loop: Option<EventLoop>,
) -> TlsConn {
    let (reader, writer) = rumormill_tcp_socket::tls::split(tls, false);
    TlsConn {
        info: Info { renewal: reader.watch(watch), ..info },
        reader: FrameReader::new(reader, settings.tcp.framing).in_event_loop(event_loop.clone()),
        writer: FrameWriter::new(writer, settings.tcp.framing).in_event_loop(event_loop),
    }
}

impl Transport for Tls {
    type Reader = TlsReader;
    type Writer = TlsWriter;
    type Listener = TlsListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<TlsConn> {
        self.open(target, None).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<TlsConn> {
        self.open(target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<TlsListener> {
        let settings = self.settings.with(addr.options())?;
        SYNTAX.parse(addr, AddrUse::Listen)?;
        let event_loops = EventLoops::count(addr.options())?.unwrap_or(self.event_loops);
        let config = self.config(&settings);
        let counters = self.counters.clone();
        let proxies = self.proxies.overridden(addr.options())?;
        TlsListener::bind(addr, config, settings, event_loops, proxies, counters).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        let remedy = self.configs[0].tls.proves_nodes().then_some(AddrInfo::USE_AUTHORITY);
        let info = SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Tcp);
        Ok(info.with_unverified(remedy).with_mutual_tls(true))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }
}

/// The configuration that dials and listeners of a node share.
struct TlsConfig {
    tls: rumormill_identity::tls::Tls,
    connector: TlsConnector,
    server: Arc<ServerConfig>,
}

impl TlsConfig {
    fn new(context: &Context, sessions: Sessions) -> Result<Self> {
        let tls = rumormill_identity::tls::Tls::new(context, PROTOCOL, sessions)?;
        let connector = tls.client().clone().into();
        let server = tls.server().clone();
        Ok(Self { connector, tls, server })
    }
}

impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TlsConfig").field(&self.tls).finish()
    }
}

/// The protocol that both sides must negotiate (ALPN, RFC 7301).
const PROTOCOL: &[u8] = b"rumormill/1";
