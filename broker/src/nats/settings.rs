//! The options of an address at which a broker listens for NATS clients.

use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

use rumormill_tcp_socket::Settings as TcpSettings;
use rumormill_transport_api::{Error, EventLoops, OptionSpec, Options, Result};

/// The scheme of such addresses.
pub const SCHEME: &str = "nats";

/// The options of such addresses.
pub const OPTIONS: &[OptionSpec] = &[
    OptionSpec::new("auth", "", "file of the tokens, users and nkeys that may connect"),
    OptionSpec::new("backlog", "1024", "conns that may wait to be accepted, 1 to 65535"),
    OptionSpec::new("ca", "", "file of the authorities whose certificates clients have to show"),
    OptionSpec::new("cert", "", "file of the certificate; with it, clients have to use TLS"),
    OptionSpec::new("keepalive", "30s", "silence after which the kernel probes the client"),
    OptionSpec::new("key", "", "file of the certificate's secret key"),
    EventLoops::OPTION,
    OptionSpec::new("ping_interval", "2m", "silence after which a client gets a PING"),
];

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) auth: Option<PathBuf>,
    pub(super) tls: Option<TlsFiles>,
    pub(super) ping_interval: Duration,
    pub(super) event_loops: Option<NonZeroUsize>,
    pub(super) tcp: TcpSettings,
}

#[derive(Clone, Debug)]
pub(super) struct TlsFiles {
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
    pub(super) ca: Option<PathBuf>,
}

impl Settings {
    pub(super) fn of(options: &Options) -> Result<Self> {
        options.check(OPTIONS)?;
        let ping_interval = options.duration_within("ping_interval", MIN_PING..=MAX_PING)?;
        Ok(Self {
            auth: path(options, "auth")?,
            tls: TlsFiles::of(options)?,
            ping_interval: ping_interval.unwrap_or(Duration::from_secs(120)),
            event_loops: EventLoops::count(options)?.flatten(),
            tcp: TcpSettings::default().overridden(options)?,
        })
    }

    /// Returns all files that are named.
    pub(super) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let of_tls =
            self.tls.iter().flat_map(|tls| [&tls.cert, &tls.key].into_iter().chain(&tls.ca));
        self.auth.iter().chain(of_tls)
    }
}

impl TlsFiles {
    fn of(options: &Options) -> Result<Option<Self>> {
        match (path(options, "cert")?, path(options, "key")?, path(options, "ca")?) {
            (Some(cert), Some(key), ca) => Ok(Some(Self { cert, key, ca })),
            (None, None, None) => Ok(None),
            (Some(_), None, _) => Err(Error::option("key", "is missing; cert needs it")),
            (None, ..) => Err(Error::option("cert", "is missing; key and ca need it")),
        }
    }
}

/// An empty path is an error: a variable that is not set must not open a listener to all clients.
fn path(options: &Options, key: &str) -> Result<Option<PathBuf>> {
    match options.get(key) {
        Some("") => Err(Error::option(key, "is empty; name a file, or leave it out")),
        path => Ok(path.map(PathBuf::from)),
    }
}

const MIN_PING: Duration = Duration::from_millis(10);
const MAX_PING: Duration = Duration::from_secs(24 * 60 * 60);
