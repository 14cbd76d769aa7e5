//! Settings of TLS conns and listeners.

use std::{num::NonZeroUsize, ops::RangeInclusive, time::Duration};

use rumormill_transport_api::{
    Caps, Options, Result,
    option_table::{Time, capacity},
};

use super::FACTORY;

/// Settings of a [`Tls`](super::Tls) transport, or of one listener or dial.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The timeout of a handshake at a listener, 1 ms to 1 h. The timeout of a dial is up to the
    /// caller.
    pub handshake: Duration,
    /// Handshakes that may be pending at one listener, up to 65,535. If the table is full, a new
    /// one replaces another: see [`Handshakes`](rumormill_transport_api::Handshakes).
    pub handshakes: NonZeroUsize,
    /// Whether sessions are kept in memory and resumed. A handshake with a known peer then costs
    /// one signature less on either side. It proves the key that the peer has proven before. With
    /// authorities no session is resumed, whatever this says.
    pub resumption: bool,
    /// Settings of the TCP conn below, and of the framing.
    pub tcp: crate::Settings,
}

rumormill_transport_api::option_table! {
    Settings { tcp: crate::Settings::default(), .. }

    pub(crate) const OPTIONS = [
        ..crate::Settings::OPTIONS;
        handshake = "5s", Time(HANDSHAKE), "how long a dialer's handshake may take, 1ms to 1h";
        handshakes = "1024", capacity, "handshakes that may be pending, 1 to 65535";
        resumption = "true", Options::flag, "whether sessions are kept and resumed";
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for an unknown key, or a value that
    /// is malformed or out of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self);
        }
        options.check(Self::OPTIONS)?;
        Ok(Self { tcp: self.tcp.overridden(options)?, ..self.with_rows(options)? })
    }

    pub(super) fn caps(&self) -> Caps {
        FACTORY.caps.with_max_message(self.tcp.framing.max_message)
    }
}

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
            ("max_message", "1KiB"),
            ("nodelay", "false"),
            ("resumption", "false"),
        ]);
        let mut tcp = crate::Settings { nodelay: false, ..Default::default() };
        tcp.framing.max_message = 1024;
        let expected = Settings {
            handshake: Duration::from_millis(250),
            handshakes: NonZeroUsize::new(7).unwrap(),
            resumption: false,
            tcp,
        };
        assert_eq!(all.unwrap(), expected);
        assert_eq!(with(&[]).unwrap(), Settings::default());
    }

    #[test]
    fn no_option_of_tcp_is_listed_again() {
        let documented: Options =
            Settings::OPTIONS.iter().map(|option| (option.name, option.default)).collect();
        assert_eq!(documented.iter().count(), Settings::OPTIONS.len());
    }

    #[test]
    fn invalid_options_are_refused_with_a_hint() {
        for (key, value, hint) in [
            ("handshakes", "0", "not within 1 and 65535"),
            ("handshake", "0s", "write a duration from 1ms to 1h"),
            ("handshake", "2h", "write a duration from 1ms to 1h"),
            ("resumtion", "true", "did you mean 'resumption'?"),
            ("keepalive", "10ms", "use 0s, or 1s to 32767s"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(hint), "{message}");
        }
    }
}
