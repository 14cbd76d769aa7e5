//! Settings of WebTransport conns and listeners.

use std::{num::NonZeroUsize, ops::RangeInclusive, path::PathBuf, time::Duration};

use rumormill_quic_socket::{CONGESTION, CongestionControl, congestion_control};
use rumormill_transport_api::{
    Addr, Caps, End, Framing, OptionSpec, Options, Result,
    option_table::{Time, capacity, optional_path, parsed},
};
use rumormill_web_listener::{Origins, UrlPath, WebFiles};

use crate::CertHashes;

/// Settings of a [`WebTransport`](crate::WebTransport) transport, or of one listener or dial.
///
/// The same names are options, in configuration and in addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The authorities of web servers, in PEM, for dialing. One of them must have certified the host
    /// name in the address.
    pub ca: Option<PathBuf>,
    /// The hashes of the certificates that the listener may show, for dialing.
    /// [`Listener::addr`](rumormill_transport_api::Listener::addr) has them. Without them and without
    /// [`ca`](Self::ca), any certificate is accepted.
    pub cert_hash: Option<CertHashes>,
    /// The congestion control for what this side sends.
    pub congestion: CongestionControl,
    /// Whether messages are datagrams. Otherwise, they are on a stream. Both sides need the same.
    pub datagrams: bool,
    /// The maximum length of a message, and how many bytes are read or gathered at a time. Datagrams
    /// have at most 1,149 bytes.
    pub framing: Framing,
    /// The timeout of a handshake at a listener, 100 ms to 1 minute. A dial waits three times as long,
    /// since a busy listener lets dialers queue, and is then
    /// [`Unreachable`](rumormill_transport_api::Error::Unreachable).
    pub handshake: Duration,
    /// Handshakes that may be pending at one listener, up to 65,535. If the table is full, a new
    /// one replaces another: see [`Handshakes`](rumormill_transport_api::Handshakes).
    pub handshakes: NonZeroUsize,
    /// Silence after which a conn is cut, 1 second to 1 hour. The smaller value of both ends holds.
    /// Each side sends keep-alives after a third of it.
    pub idle: Duration,
    /// The web pages that may connect to a listener, besides those of the listener's own host and
    /// port. Programs that are no browsers may always connect.
    pub origins: Origins,
    /// The path in the URL of a listener. Dialers need the same path.
    pub path: UrlPath,
    /// The certificate of an authority, which a listener shows, and its secret key. `None`: the
    /// listener makes certificates, and dialers need their hashes.
    pub web: Option<WebFiles>,
}

rumormill_transport_api::option_table! {
    Settings { congestion: CongestionControl::default(), framing: Framing::default(), web: None, .. }

    pub(crate) const OPTIONS = [
        ..[Framing::BUFFER];
        ca = "", optional_path, "file of authorities, or system, to dial a web server by its name";
        ..[OptionSpec::new("cert", "", "file of the certificate that a listener shows")];
        cert_hash = "", cert_hashes, "SHA-256 of the certificates that a listener may show";
        ..[CONGESTION];
        datagrams = "false", Options::flag, "whether messages are datagrams, on both sides";
        handshake = "5s", Time(HANDSHAKE), "how long a handshake may take, 100ms to 1m";
        handshakes = "1024", capacity, "handshakes that may be pending, 1 to 65535";
        idle = "30s", Time(IDLE), "silence that cuts a conn, 1s to 1h";
        ..[OptionSpec::new("key", "", "file of the secret key of cert")];
        ..[Framing::MAX_MESSAGE];
        origins = "", parsed,
            "web pages that may connect, as https://a.example,https://b.example; *: all";
        path = "/", parsed, "path in the URL, the same for both sides";
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for an unknown key, or a value that
    /// is malformed or out of range.
    pub fn with(&self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self.clone());
        }
        options.check(Self::OPTIONS)?;
        Ok(Self {
            congestion: congestion_control(options)?.unwrap_or(self.congestion),
            framing: self.framing.with(options)?,
            web: WebFiles::overridden(self.web.as_ref(), options)?,
            ..self.clone().with_rows(options)?
        })
    }

    /// Returns these settings, overridden by the options and the path of `addr`.
    pub(crate) fn for_addr(&self, addr: &Addr) -> Result<Self> {
        let settings = self.with(addr.options())?;
        Ok(Self { path: UrlPath::of(addr)?.unwrap_or(settings.path), ..settings })
    }

    /// Returns the capabilities of a conn. It counts as secure only at a dialer that verifies the
    /// listener.
    pub(crate) fn caps(&self) -> Caps {
        let secure = self.cert_hash.is_some() || self.ca.is_some();
        let (caps, max_message) = if self.datagrams {
            (DATAGRAM_CAPS, self.framing.max_message.min(MAX_DATAGRAM))
        } else {
            (CAPS, self.framing.max_message)
        };
        Caps { secure, ..caps }.with_max_message(max_message)
    }
}

fn cert_hashes(options: &Options, key: &str) -> Result<Option<Option<CertHashes>>> {
    match options.get(key) {
        Some("") => Ok(Some(None)),
        _ => Ok(parsed(options, key)?.map(Some)),
    }
}

/// The capabilities of a conn with the default settings.
pub(crate) const CAPS: Caps = Caps { post_quantum: true, tells_cuts: true, ..Caps::STREAM };
/// The capabilities of a conn whose messages are datagrams. The session ends as a whole.
const DATAGRAM_CAPS: Caps =
    Caps { end: End::Whole, post_quantum: true, tells_cuts: true, ..Caps::DATAGRAM };
/// The longest datagram, in bytes: what fits into a packet of 1,200 bytes, which every path supports,
/// with the longest headers.
pub(crate) const MAX_DATAGRAM: usize = 1149;
const HANDSHAKE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(60);
const IDLE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    fn with(options: &[(&str, &str)]) -> Result<Settings> {
        Settings::default().with(&options.iter().copied().collect())
    }

    #[test]
    fn options_override_settings() {
        let hash = "ab".repeat(32);
        let all = with(&[
            ("ca", "a.pem"),
            ("cert", "b.pem"),
            ("cert_hash", &hash),
            ("congestion", "bbr"),
            ("datagrams", "true"),
            ("handshake", "250ms"),
            ("handshakes", "7"),
            ("idle", "9s"),
            ("key", "c.pem"),
            ("max_message", "1KiB"),
            ("origins", "https://a.example"),
            ("path", "/gossip"),
        ]);
        let expected = Settings {
            ca: Some("a.pem".into()),
            cert_hash: Some(hash.parse().unwrap()),
            congestion: CongestionControl::Bbr,
            datagrams: true,
            framing: Framing { max_message: 1024, ..Framing::default() },
            handshake: Duration::from_millis(250),
            handshakes: NonZeroUsize::new(7).unwrap(),
            idle: Duration::from_secs(9),
            origins: "https://a.example".parse().unwrap(),
            path: "/gossip".parse().unwrap(),
            web: Some(WebFiles { cert: "b.pem".into(), key: "c.pem".into() }),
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
            ("cert", "a.pem", "option 'key' is missing"),
            ("cert_hash", "sha256", "64 hexadecimal digits"),
            ("congestion", "reno", "write cubic or bbr"),
            ("handshake", "2h", "write a duration from 100ms to 1m"),
            ("idle", "0s", "1s to 1h"),
            ("origins", "a.example", "write https://a.example"),
            ("path", "gossip", "write /gossip"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(hint), "{message}");
        }
    }

    #[test]
    fn datagrams_fit_into_a_packet() {
        let caps = with(&[("datagrams", "true")]).unwrap().caps();
        assert_eq!((caps.max_message, caps.packet), (MAX_DATAGRAM, MAX_DATAGRAM));
    }

    #[test]
    fn only_a_verified_listener_is_secure() {
        assert!(!Settings::default().caps().secure);
        assert!(with(&[("cert_hash", &"ab".repeat(32))]).unwrap().caps().secure);
        assert!(with(&[("ca", "a.pem")]).unwrap().caps().secure);
    }
}
