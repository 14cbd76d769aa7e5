//! Messages over QUIC: scheme `quic`, addresses `quic://host:port`.
//!
//! TLS 1.3 encrypts everything, and both sides always authenticate. On this page, a *conn* is what
//! `dial` and `accept` return, and a *connection* is a QUIC connection. Each conn is one
//! bidirectional stream of a connection. Messages are framed in both directions as
//! `rumormill-transport-api` defines it: the length in four big-endian bytes, then the payload.
//! Peers must negotiate the protocol `rumormill/1` (ALPN). The transport uses QUIC version 1
//! (RFC 9000) without datagrams and unidirectional streams.
//!
//! - **Conns share a connection** if they are dialled from the same socket to the same address, and
//!   expect the same identity ([`Target::expect`]). The first dial does a handshake, which takes
//!   one round trip, or two if the listener is busy. Later dials need no round trip, except that
//!   the 112th may have to wait until the listener allows more streams, about 10 ms after the
//!   handshake. A connection that was dialled without an expectation is never used for a dial with
//!   one, and an accepted connection is never used for dials. Simultaneous dials share one
//!   handshake, which is aborted if all of them are dropped. If a connection fails, the next dial
//!   opens a new one, and the conns of the failed one return
//!   [`Cut`](rumormill_transport_api::Error::Cut). A dial also opens a new connection if the peer
//!   has acknowledged nothing for four round trips after a message, and at least for half a second.
//!   The conns of the old connection stay open.
//! - **The dialer sends first**: the listener does not see a conn before its first message.
//! - **Sockets**: a listener has one. [`Target::from`] names a listener to dial from. All other
//!   dials of an instance share one socket per address family, which the first dial opens. A
//!   redial, which needs a new source port, opens another socket only if every open socket has been
//!   used for that address within the last three minutes.
//! - **Closing**: each direction closes independently
//!   ([`End::Half`](rumormill_transport_api::End)), and the reader returns `Cut` if the writer was
//!   dropped without `close`. `close` waits until the peer's QUIC stack has acknowledged
//!   everything, whatever the peer's program does. A dialled connection is closed when the last
//!   half of its conns is dropped.
//! - **Dropping a listener** cuts off dialers that have not been accepted. Accepted conns stay
//!   open, and keep the listener's address in use. New conns on the same connections are cut at
//!   once. After the last half is dropped, the address becomes free after three times the probe
//!   timeout of QUIC, about a tenth of a second. During this time the close is repeated to a peer
//!   that has missed it.
//! - **Migration**: if the address of a peer changes, its conns stay open.
//!   [`Info::remote`](rumormill_transport_api::Info) keeps the old address.
//! - **Listening** on `quic://[::]:port` accepts IPv6 only, whatever the system's default. Names
//!   are dialled as with TCP, by Happy Eyeballs (RFC 8305).
//! - **A dial without a listener** gets no reply. It fails after [`Settings::handshake`], 5 s by
//!   default.
//!
//! # Identity
//!
//! A peer proves its node's key, or a name if you configure certificate authorities. See the crate
//! `rumormill-identity`. If another peer answers at the dialled address, the dial fails with
//! [`Unproven`](rumormill_transport_api::Error::Unproven), and no conn is opened. A listener can
//! refuse the dialer only after `dial` has returned, so the first `recv` or `send` may return
//! [`Refused`](rumormill_transport_api::Error::Refused). Sessions are resumed, which saves some of
//! the work when a peer is dialled again. A resumed session keeps the identity that was proven in
//! its first handshake.
//!
//! With authorities, a connection is closed about two seconds after the peer's certificate has expired or lost its
//! authority. Before that, its dialled conns get a [`Renewal`](rumormill_transport_api::Renewal), and further dials
//! open a new connection.
//!
//! If a program dies and its listener starts again with the same key and address, all peers that had
//! dialled it learn of it with the next packet that they send: their conns are cut, and they can dial
//! again at once. Conns that the program had dialled itself are cut after the idle timeout.
//!
//! # Early requests
//!
//! A dial to a peer that you have connected to before can carry a request as 0-RTT data, with
//! [`dial_with_request`](rumormill_transport_api::Transport::dial_with_request). The reply then
//! takes one round trip instead of two. This is off by default: the dialer sets [`Target::early`],
//! and the listener has the option `early`, as in `quic://0.0.0.0:7000?early=1MiB`. The example
//! `early` of this crate measures it.
//!
//! - **Nothing else is early.** Only an [`Idempotent`] request can be sent before the handshake is done,
//!   since the conn is returned after it.
//! - **The receiver knows**: [`Info::early`](rumormill_transport_api::Info::early) of the accepted conn is set,
//!   and its `proof` is `None`, as long as the conn lasts. An attacker may have recorded the packets.
//! - **Each session ticket carries at most one request.** The listener keeps its sessions in memory
//!   and uses each once, so recorded packets have no effect. If it does not know the session,
//!   because it was restarted or is one of several behind an address, the dialer sends the same
//!   bytes again after the handshake.
//! - **Limits**: the option `early` limits the total size of the early requests of all pending
//!   handshakes. Each request counts as 16 KiB, which is its maximum size, and one source may use
//!   half of the total. A request beyond the limit waits for its handshake, and is counted in
//!   [`EarlyCounters`]. Dialers of such a listener may send no more than 16 KiB in all before they
//!   learn of `peer_window`, a round trip after the handshake.
//! - **With certificate authorities, no request is early**, since each handshake has to check the
//!   certificates.
//!
//! # Network errors
//!
//! If the system does not send packets, for example because the network is unreachable, the
//! transport logs a warning with the address and the reason. Later failures are logged as
//! summaries, at growing intervals. The packets count as lost. If the network returns before the
//! idle timeout, the conns stay open.
//!
//! # Limits
//!
//! Any host can send packets from any address. So everything is bounded by [`Settings`], and
//! counted in [`Counters`]:
//!
//! | limit | when it is reached | counted as |
//! |---|---|---|
//! | `retry` pending handshakes | a dialer must validate its address; until then it costs nothing | |
//! | `handshakes`, or half of it from one source | a new handshake replaces one of the busiest source, or of its own, that has used half of its time; if there is none, the dialer is ignored and tries again | `conns_evicted`, `conns_refused` |
//! | `handshake` | the handshake is aborted | `conns_vanished` |
//! | `connections`, `source_connections` | a dialer is refused; its dial is [`Busy`](rumormill_transport_api::Error::Busy) | `conns_refused` |
//! | `conns` | the peer's dial is `Busy` | |
//! | `backlog` | conns wait in their connections | |
//! | `conn_window`, `peer_window`, `send_window` | writers wait | |
//!
//! A handshake that fails is counted in `conns_vanished`. A connection without conns is closed
//! after [`Settings::idle`], even if its peer keeps it alive.
//!
//! # Memory
//!
//! A peer without conns takes about 75 KiB at the side that accepted it, most of it for `conns`,
//! and less at the other side. Beyond that, a peer can make this side hold at most `peer_window`
//! bytes that no reader has taken (64 MiB), which all conns of the connection share, `send_window`
//! bytes that it does not acknowledge (8 MiB), and the buffers of the framing for each conn. A conn
//! whose reader has stopped takes up to `conn_window` (3.5 MiB) of `peer_window`, so 19 of them
//! block the others of the same connection. Conns that are read need little of this. All peers
//! together are bounded by `connections` times these values. A program that serves untrusted peers
//! should lower `peer_window`, `connections`, or both. Each socket has a buffer of 3 MiB, but the
//! OS allocates only the part that is used.
//!
//! # Implementation
//!
//! The crate `quinn` implements QUIC. It runs tasks for each socket and connection in the runtime
//! in which the transport is used, and they end with that runtime. A conn does not work in another
//! runtime.
//!
//! A short write that follows a read on its connection is encrypted and sent by the task that
//! writes, so requests and replies pass through fewer tasks. Other writes only queue their bytes,
//! and share packets.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod dial;
mod listener;

mod settings;
mod streams;

mod closed_port;
mod config;
mod failure;
mod full_mtu_hosts;
mod initial_conns;
mod runtime;
mod socket;
mod sockets;
mod stateless_reset;

mod conn_cache;
mod early_request;
mod shared_connection;
mod silence;

mod admission;
mod connection_driver;
mod early_conn;
mod incoming;

pub use early_conn::EarlyCounters;
pub use listener::QuicListener;
pub use settings::Settings;
pub use streams::{ByteReader, ByteWriter};

use std::{fmt, sync::Arc};

use rumormill_identity::tls::{Sessions, Tls};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Context, Counters, Factory,
    FrameReader, FrameWriter, Idempotent, IpProtocol, PathFault, Result, Target, Transport,
    inventory,
};

use crate::{
    config::ClientConfigs, full_mtu_hosts::FullMtuHosts, settings::ExtraSettings, sockets::Sockets,
    stateless_reset::ResetSecret,
};

/// The half of a QUIC conn that receives.
pub type QuicReader = FrameReader<ByteReader>;
/// The half of a QUIC conn that sends.
pub type QuicWriter = FrameWriter<ByteWriter>;
/// A QUIC conn.
pub type QuicConn = Conn<QuicReader, QuicWriter>;

/// Registers this crate under the scheme `quic`.
pub const FACTORY: Factory = Factory {
    scheme: "quic",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        let extra = ExtraSettings::default().with(&context.options)?;
        Ok(AnyTransport::new(Quic::build(settings, extra, context)?))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

/// The QUIC transport.
///
/// ```
/// # use std::sync::Arc;
/// use rumormill_identity::SecretKey;
/// use rumormill_transport_api::{Context, Listener, PeerIdentity, Reader, Transport, Writer};
/// use rumormill_transport_quic::{Quic, Settings};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> rumormill_transport_api::Result<()> {
/// let key = SecretKey::generate();
/// let context =
///     Context { credentials: Some(Arc::new(key.credentials())), ..Context::default() };
/// let quic = Quic::new(Settings::default(), &context)?;
/// let mut listener = quic.listen(&"quic://127.0.0.1:0".parse()?).await?;
/// let mut there = quic.dial(&listener.addr().clone().into()).await?;
/// assert_eq!(there.info.proof, Some(PeerIdentity::Node(key.node())));
/// there.writer.send(&mut ["hello"].into_iter().collect()).await?;
///
/// let mut here = listener.accept().await?;
/// let mut messages = Vec::new();
/// here.reader.recv(&mut messages).await?;
/// assert_eq!(messages, ["hello"]);
/// # Ok(())
/// # }
/// ```
pub struct Quic {
    inner: Arc<Inner>,
}

struct Inner {
    settings: Settings,
    extra: ExtraSettings,
    counters: Arc<Counters>,
    early_counters: Arc<EarlyCounters>,
    tls: Tls,
    clients: ClientConfigs,
    /// The hosts that were dialled.
    full_mtu_hosts: Arc<FullMtuHosts>,
    resets: ResetSecret,
    sockets: Sockets,
}

impl Quic {
    /// Creates a transport with these settings for the node whose credentials are in `context`.
    /// Options in an address override the settings. The options in `context` are ignored.
    ///
    /// # Errors
    /// [`Error::Unsupported`](rumormill_transport_api::Error::Unsupported) without credentials,
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for credentials that TLS cannot
    /// use.
    pub fn new(settings: Settings, context: &Context) -> Result<Self> {
        Self::build(settings, ExtraSettings::default(), context)
    }

    /// The counters of early requests at all listeners of this transport.
    pub fn early_counters(&self) -> &EarlyCounters {
        &self.inner.early_counters
    }

    fn build(settings: Settings, extra: ExtraSettings, context: &Context) -> Result<Self> {
        let settings = settings.in_range();
        let sessions = if settings.resumption { Sessions::Resumed } else { Sessions::Never };
        let tls = Tls::new(context, config::PROTOCOL, sessions)?;
        let clients = ClientConfigs::new(&tls, &settings, extra.congestion)?;
        let inner = Inner {
            settings,
            extra,
            counters: context.counters.clone(),
            early_counters: Arc::default(),
            tls,
            clients,
            full_mtu_hosts: Arc::default(),
            resets: ResetSecret::new(context)?,
            sockets: Sockets::default(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }
}

impl Transport for Quic {
    type Reader = QuicReader;
    type Writer = QuicWriter;
    type Listener = QuicListener;

    fn caps(&self) -> Caps {
        self.inner.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<QuicConn> {
        dial::dial(&self.inner, target, None).await
    }

    async fn dial_with_request(&self, target: &Target, request: Idempotent) -> Result<QuicConn> {
        dial::dial_with_request(&self.inner, target, request).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<QuicConn> {
        dial::dial(&self.inner, target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<QuicListener> {
        let settings = self.inner.settings.with(addr.options())?;
        let listener = QuicListener::bind(addr, settings, &self.inner).await?;
        self.inner.sockets.add_listener(listener.socket());
        Ok(listener)
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        let remedy = self.inner.tls.proves_nodes().then_some(AddrInfo::USE_AUTHORITY);
        let info = SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Udp);
        Ok(info.with_unverified(remedy).with_mutual_tls(true))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        if purpose != AddrUse::Listen {
            self.inner.settings.with_dialled(addr.options())?;
        } else {
            self.inner.settings.with(addr.options())?;
            self.inner.extra.with(addr.options())?;
        }
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }
}

impl fmt::Debug for Quic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quic").field("settings", &self.inner.settings).finish_non_exhaustive()
    }
}
