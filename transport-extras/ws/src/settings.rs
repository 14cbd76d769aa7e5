//! Settings of WebSocket conns and listeners.

use std::{num::NonZeroUsize, ops::RangeInclusive, time::Duration};

use rumormill_tcp_socket::{self as tcp, ProxyProtocol};
use rumormill_transport_api::{
    Addr, Caps, End, Error, EventLoops, Options, Result,
    option_table::{Time, TimeOrNever, capacity, parsed},
};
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

rumormill_transport_api::option_table! {
    Settings {
        event_loops: None,
        proxy_protocol: ProxyProtocol::default(),
        tcp: tcp::Settings::default(),
        ..
    }

    pub(crate) const OPTIONS = [
        ..tcp::Settings::OPTIONS;
        handshake = "5s", Time(HANDSHAKE), "how long a dialer's handshake may take, 1ms to 1h";
        handshakes = "1024", capacity, "handshakes that may be pending, 1 to 65535";
        health = HEALTH, paths, "paths at which a listener answers health checks";
        origins = "", parsed,
            "web pages that may connect, as https://a.example,https://b.example; *: all";
        path = "/", parsed, "path in the URL, the same for both sides";
        ping = "4s", TimeOrNever(PING), "interval of pings while nothing arrives; 0s: never";
        proxy = "env", parsed, "proxy of a dialer: env (HTTPS_PROXY), off or http://host:port";
    ];
}

impl Settings {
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
        Ok(Self {
            event_loops: EventLoops::count(options)?.unwrap_or(self.event_loops),
            proxy_protocol: self.proxy_protocol.overridden(options)?,
            tcp: self.tcp.overridden(options)?,
            ..self.clone().with_rows(options)?
        })
    }

    pub(crate) fn caps(&self) -> Caps {
        CAPS.with_max_message(self.tcp.framing.max_message)
    }
}

fn paths(options: &Options, key: &str) -> Result<Option<Vec<UrlPath>>> {
    let Some(list) = options.get(key) else { return Ok(None) };
    let paths = list.split(',').filter(|path| !path.is_empty()).map(str::parse);
    let wrong = |_| Error::option(key, format!("is no list of paths; write it as {HEALTH}"));
    paths.collect::<Result<_>>().map(Some).map_err(wrong)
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
