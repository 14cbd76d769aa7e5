//! The addresses at which a broker listens for NATS clients, and their options.

use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

use rumormill_tcp_socket::Settings as TcpSettings;
use rumormill_transport_api::{Addr, Error, EventLoops, OptionSpec, Options, Result};
use rumormill_web_listener::Origins;

/// The scheme of addresses for clients over TCP.
pub const SCHEME: &str = "nats";

/// The options of addresses for clients over TCP.
pub const OPTIONS: &[OptionSpec] = &[
    OptionSpec::new("allow_non_tls", "false", "with cert: clients may choose whether they use TLS"),
    AUTH,
    BACKLOG,
    CA,
    CERT,
    KEEPALIVE,
    KEY,
    EventLoops::OPTION,
    PING_INTERVAL,
    SERVER_NAME,
    OptionSpec::new("tls_first", "false", "TLS before INFO: true, or how long to wait for it"),
    TLS_MIN,
];

/// What a listener speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// The client protocol over TCP.
    Tcp,
    /// The client protocol over WebSocket.
    WebSocket,
    /// The monitoring routes over HTTP.
    Monitor,
}

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) protocol: Protocol,
    pub(super) server_name: Box<str>,
    pub(super) auth: Option<PathBuf>,
    /// Whether all clients may request `/connz`.
    pub(super) is_open: bool,
    pub(super) tls: Option<TlsSettings>,
    pub(super) origins: Origins,
    pub(super) ping_interval: Duration,
    pub(super) event_loops: Option<NonZeroUsize>,
    pub(super) tcp: TcpSettings,
}

#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "nats-tls"), expect(dead_code, reason = "this build has no TLS"))]
pub(super) struct TlsSettings {
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
    pub(super) ca: Option<PathBuf>,
    pub(super) start: TlsStart,
    /// Whether clients may do without it.
    pub(super) is_optional: bool,
    pub(super) allows_tls12: bool,
}

/// When a client over TCP begins TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsStart {
    AfterInfo,
    First,
    /// A client that has sent nothing for so long gets the `INFO` first.
    FirstWithin(Duration),
}

impl Protocol {
    /// Returns `None` for the address of a transport.
    pub(crate) fn of(addr: &Addr) -> Option<Self> {
        let mut all = [Self::Tcp, Self::WebSocket, Self::Monitor].into_iter();
        all.find(|protocol| protocol.scheme() == addr.scheme())
    }

    pub(super) fn scheme(self) -> &'static str {
        match self {
            Self::Tcp => SCHEME,
            Self::WebSocket => "nats+ws",
            Self::Monitor => "nats+http",
        }
    }

    fn options(self) -> &'static [OptionSpec] {
        match self {
            Self::Tcp => OPTIONS,
            Self::WebSocket => WEBSOCKET_OPTIONS,
            Self::Monitor => MONITOR_OPTIONS,
        }
    }
}

impl Settings {
    pub(super) fn of(addr: &Addr) -> Result<Self> {
        if addr.rest().contains('/') {
            return Err(addr.malformed("has a '/' behind its host; write only HOST:PORT"));
        }
        let protocol = Protocol::of(addr).unwrap_or(Protocol::Tcp);
        let options = addr.options();
        options.check(protocol.options())?;
        let ping_interval = options.duration_within("ping_interval", MIN_PING..=MAX_PING)?;
        Ok(Self {
            protocol,
            server_name: options
                .get("server_name")
                .filter(|it| !it.is_empty())
                .unwrap_or(DEFAULT_NAME)
                .into(),
            auth: path(options, "auth")?,
            is_open: options.flag("open")?.unwrap_or(false),
            tls: TlsSettings::of(options)?,
            origins: options.get("origins").unwrap_or_default().parse()?,
            ping_interval: ping_interval.unwrap_or(Duration::from_secs(120)),
            event_loops: EventLoops::count(options)?.flatten(),
            tcp: TcpSettings::default().overridden(options)?,
        })
    }

    /// Returns whether clients may choose between TLS and none.
    pub(super) fn has_optional_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_optional)
    }
}

impl TlsSettings {
    fn of(options: &Options) -> Result<Option<Self>> {
        let start = TlsStart::of(options)?;
        let allows_tls12 = match options.get("tls_min") {
            None | Some("1.3") => false,
            Some("1.2") => true,
            Some(_) => return Err(Error::option("tls_min", "is neither 1.2 nor 1.3")),
        };
        let is_optional = options.flag("allow_non_tls")?.unwrap_or(false);
        if is_optional && (start == TlsStart::First || options.get("ca").is_some()) {
            let problem = "contradicts ca and tls_first=true, with which all clients need TLS";
            return Err(Error::option("allow_non_tls", problem));
        }
        match (path(options, "cert")?, path(options, "key")?, path(options, "ca")?) {
            (Some(cert), Some(key), ca) => {
                Ok(Some(Self { cert, key, ca, start, is_optional, allows_tls12 }))
            }
            (None, None, None) if start == TlsStart::AfterInfo && !allows_tls12 => Ok(None),
            (None, None, None) => {
                Err(Error::option("cert", "is missing; tls_first and tls_min need it"))
            }
            (Some(_), None, _) => Err(Error::option("key", "is missing; cert needs it")),
            (None, ..) => Err(Error::option("cert", "is missing; key and ca need it")),
        }
    }
}

impl TlsStart {
    fn of(options: &Options) -> Result<Self> {
        let wait = || options.duration_within("tls_first", MIN_TLS_WAIT..=MAX_TLS_WAIT);
        match options.flag("tls_first") {
            Ok(Some(true)) => Ok(Self::First),
            Ok(_) => Ok(Self::AfterInfo),
            Err(_) => wait().ok().flatten().map(Self::FirstWithin).ok_or_else(|| {
                Error::option("tls_first", "is neither true, false nor a duration from 1ms to 2s")
            }),
        }
    }
}

/// An empty path is an error: a variable that is not set must not open a listener to all clients.
pub(super) fn path(options: &Options, key: &str) -> Result<Option<PathBuf>> {
    match options.get(key) {
        Some("") => Err(Error::option(key, "is empty; name a file, or leave it out")),
        path => Ok(path.map(PathBuf::from)),
    }
}

const WEBSOCKET_OPTIONS: &[OptionSpec] = &[
    AUTH,
    BACKLOG,
    CA,
    CERT,
    KEEPALIVE,
    KEY,
    EventLoops::OPTION,
    OptionSpec::new("origins", "", "web pages that may connect, separated by commas, or *"),
    PING_INTERVAL,
    SERVER_NAME,
    TLS_MIN,
];
const MONITOR_OPTIONS: &[OptionSpec] = &[BACKLOG, CA, CERT, KEY, OPEN, SERVER_NAME, TLS_MIN];

const AUTH: OptionSpec =
    OptionSpec::new("auth", "", "file of the tokens, users and nkeys that may connect");
const BACKLOG: OptionSpec =
    OptionSpec::new("backlog", "1024", "conns that may wait to be accepted, 1 to 65535");
const CA: OptionSpec =
    OptionSpec::new("ca", "", "file of the authorities whose certificates clients have to show");
const CERT: OptionSpec =
    OptionSpec::new("cert", "", "file of the certificate; with it, clients have to use TLS");
const KEEPALIVE: OptionSpec =
    OptionSpec::new("keepalive", "30s", "silence after which the kernel probes the client");
const KEY: OptionSpec = OptionSpec::new("key", "", "file of the certificate's secret key");
const OPEN: OptionSpec = OptionSpec::new("open", "false", "other machines may request /connz, too");
const PING_INTERVAL: OptionSpec =
    OptionSpec::new("ping_interval", "2m", "silence after which a client gets a PING");
const SERVER_NAME: OptionSpec = OptionSpec::new(
    "server_name",
    "",
    "the name that clients are told; by default rumormill-VERSION",
);
const TLS_MIN: OptionSpec =
    OptionSpec::new("tls_min", "1.3", "the oldest version of TLS that clients may use: 1.2 or 1.3");

const DEFAULT_NAME: &str = concat!("rumormill-", env!("CARGO_PKG_VERSION"));
const MIN_PING: Duration = Duration::from_millis(10);
const MAX_PING: Duration = Duration::from_secs(24 * 60 * 60);
const MIN_TLS_WAIT: Duration = Duration::from_millis(1);
/// Clients give up after 2 s without an `INFO`.
const MAX_TLS_WAIT: Duration = Duration::from_secs(2);
