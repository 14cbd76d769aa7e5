//! Settings of WebSocket conns and listeners.

use std::{num::NonZeroUsize, ops::RangeInclusive, time::Duration};

use rumormill_tcp_socket::{self as tcp, ProxyProtocol};
use rumormill_transport_api::{Addr, Caps, End, Error, EventLoops, OptionSpec, Options, Result};
use rumormill_web_listener::{Origins, UrlPath};

use crate::HttpProxy;

/// Settings of a [`Ws`](crate::Ws) transport, or of one listener or dial.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The number of [event loops](EventLoops) of a listener, in which its conns run. `None`: they run
    /// in the runtime that accepts them.
    pub event_loops: Option<NonZeroUsize>,
    /// The timeout of a handshake at a listener, 1 ms to 1 h. The timeout of a dial is up to the
    /// caller.
    pub handshake: Duration,
    /// Handshakes that may be pending at one listener, up to 65,535. If the table is full, a new
    /// one replaces another: see [`Handshakes`](rumormill_transport_api::Handshakes).
    pub handshakes: NonZeroUsize,
    /// The paths at which a listener answers a request without an upgrade with 200, for the health checks
    /// of load balancers.
    pub health: Vec<UrlPath>,
    /// The web pages that may connect to a listener, besides those of the listener's own host and
    /// port. Programs that are no browsers may always connect.
    pub origins: Origins,
    /// The path in the URL of a listener. Dialers need the same path.
    pub path: UrlPath,
    /// The interval of pings while nothing arrives, 10 ms to 1 h. The longest silence is twice as long.
    /// `None`: no pings are sent.
    pub ping: Option<Duration>,
    /// The proxy through which a dialer connects.
    pub proxy: HttpProxy,
    /// The proxies from which a listener reads the PROXY protocol.
    pub proxy_protocol: ProxyProtocol,
    /// Settings of the TCP conn below, and the limits of messages.
    pub tcp: tcp::Settings,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            event_loops: None,
            handshake: Duration::from_secs(5),
            handshakes: const { NonZeroUsize::new(1024).unwrap() },
            health: paths(HEALTH).expect("invariant: the default is valid"),
            origins: Origins::default(),
            path: UrlPath::default(),
            ping: Some(Duration::from_secs(4)),
            proxy: HttpProxy::default(),
            proxy_protocol: ProxyProtocol::default(),
            tcp: tcp::Settings::default(),
        }
    }
}

impl Settings {
    pub(crate) const OPTIONS: &[OptionSpec] = &{
        const TCP: &[OptionSpec] = tcp::Settings::OPTIONS;
        const OWN: &[OptionSpec] = &[
            OptionSpec::new("handshake", "5s", "how long a dialer's handshake may take, 1ms to 1h"),
            OptionSpec::new("handshakes", "1024", "handshakes that may be pending, 1 to 65535"),
            OptionSpec::new("health", HEALTH, "paths at which a listener answers health checks"),
            OptionSpec::new(
                "origins",
                "",
                "web pages that may connect, as https://a.example,https://b.example; *: all",
            ),
            OptionSpec::new("path", "/", "path in the URL, the same for both sides"),
            OptionSpec::new("ping", "4s", "interval of pings while nothing arrives; 0s: never"),
            OptionSpec::new(
                "proxy",
                "env",
                "proxy of a dialer: env (HTTPS_PROXY), off or http://host:port",
            ),
        ];
        let mut all = [OWN[0]; TCP.len() + OWN.len()];
        let mut at = 0;
        while at < all.len() {
            all[at] = if at < TCP.len() { TCP[at] } else { OWN[at - TCP.len()] };
            at += 1;
        }
        all
    };

    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`] for an unknown key, or a value that
    /// is malformed or out of range.
    pub fn with(&self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self.clone());
        }
        options.check(Self::OPTIONS)?;
        self.overridden(options)
    }

    /// Returns these settings, overridden by the options and the path of `addr`.
    pub(crate) fn for_addr(&self, addr: &Addr) -> Result<Self> {
        let settings = self.with(addr.options())?;
        Ok(Self { path: UrlPath::of(addr)?.unwrap_or(settings.path), ..settings })
    }

    /// Like [`with`](Self::with), but ignores unknown keys, which the caller has checked.
    pub(crate) fn overridden(&self, options: &Options) -> Result<Self> {
        let handshakes = options.number("handshakes", 1..=65_535)?.and_then(NonZeroUsize::new);
        let origins = options.get("origins").map(str::parse).transpose()?;
        let path = options.get("path").map(str::parse).transpose()?;
        let health = options.get("health").map(paths).transpose()?;
        let proxy = options.get("proxy").map(str::parse).transpose()?;
        let ping = match options.duration("ping")? {
            Some(Duration::ZERO) => None,
            _ => options.duration_within("ping", PING)?.or(self.ping),
        };
        Ok(Self {
            event_loops: EventLoops::count(options)?.unwrap_or(self.event_loops),
            handshake: options.duration_within("handshake", HANDSHAKE)?.unwrap_or(self.handshake),
            handshakes: handshakes.unwrap_or(self.handshakes),
            health: health.unwrap_or_else(|| self.health.clone()),
            origins: origins.unwrap_or_else(|| self.origins.clone()),
            path: path.unwrap_or_else(|| self.path.clone()),
            ping,
            proxy: proxy.unwrap_or_else(|| self.proxy.clone()),
            proxy_protocol: self.proxy_protocol.overridden(options)?,
            tcp: self.tcp.overridden(options)?,
        })
    }

    pub(crate) fn caps(&self) -> Caps {
        CAPS.with_max_message(self.tcp.framing.max_message)
    }
}

fn paths(list: &str) -> Result<Vec<UrlPath>> {
    let paths = list.split(',').filter(|path| !path.is_empty()).map(str::parse);
    let wrong = |_| Error::option("health", format!("is no list of paths; write it as {HEALTH}"));
    paths.collect::<Result<_>>().map_err(wrong)
}

const HEALTH: &str = "/health,/healthz";
const PING: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(3600);
/// What a conn can do. A close frame ends both directions, and without one the conn was cut.
pub(crate) const CAPS: Caps = Caps { end: End::Whole, tells_cuts: true, ..Caps::STREAM };
/// How long a handshake may take.
const HANDSHAKE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    fn with(options: &[(&str, &str)]) -> Result<Settings> {
        Settings::default().with(&options.iter().copied().collect())
    }

    #[test]
    fn options_override_settings() {
        let all = with(&[
            ("handshake", "250ms"),
            ("handshakes", "7"),
            ("loops", "3"),
            ("max_message", "1KiB"),
            ("nodelay", "false"),
            ("origins", "https://a.example"),
            ("path", "/gossip"),
        ]);
        let mut tcp = tcp::Settings { nodelay: false, ..Default::default() };
        tcp.framing.max_message = 1024;
        let expected = Settings {
            event_loops: NonZeroUsize::new(3),
            handshake: Duration::from_millis(250),
            handshakes: NonZeroUsize::new(7).unwrap(),
            origins: "https://a.example".parse().unwrap(),
            path: "/gossip".parse().unwrap(),
            tcp,
            ..Settings::default()
        };
        assert_eq!(all.unwrap(), expected);
        assert_eq!(with(&[]).unwrap(), Settings::default());
    }

    #[test]
    fn documented_defaults_are_the_defaults() {
        let documented: Options =
            Settings::OPTIONS.iter().map(|option| (option.name, option.default)).collect();
        assert_eq!(documented.iter().count(), Settings::OPTIONS.len());
        assert_eq!(Settings::default().with(&documented).unwrap(), Settings::default());
    }

    #[test]
    fn invalid_options_are_refused_with_a_hint() {
        for (key, value, hint) in [
            ("handshakes", "0", "not within 1 and 65535"),
            ("handshake", "2h", "write a duration from 1ms to 1h"),
            ("origin", "*", "did you mean 'origins'?"),
            ("origins", "a.example", "write https://a.example"),
            ("path", "gossip", "write /gossip"),
            ("health", "up", "write it as /health,/healthz"),
            ("ping", "1ms", "from 10ms to 1h"),
            ("proxy", "socks5://a:1", "http://host:port"),
            ("proxy", "http://a:b@c:1", "put them into HTTPS_PROXY"),
            ("proxy_protocol", "true", "write ADDRESS/BITS"),
            ("keepalive", "10ms", "use 0s, or 1s to 32767s"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(hint), "{message}");
        }
    }
}
