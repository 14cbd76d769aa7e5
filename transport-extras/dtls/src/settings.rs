//! Settings of DTLS conns and listeners.

use std::{num::NonZeroUsize, ops::RangeInclusive, time::Duration};

use rumormill_transport_api::{
    Caps, End, Error, OptionSpec, Options, Result,
    option_table::{Time, capacity, concat},
};
use rumormill_udp_socket::Settings as UdpSettings;

/// Settings of a [`Dtls`](crate::Dtls) transport, or of one listener or dial.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The timeout of a handshake at a listener, 1 ms to 1 h. A dial fails after 20 s without an answer,
    /// and its caller may wait for a shorter time.
    pub handshake: Duration,
    /// Handshakes that may be pending at one listener, up to 65,535. If the table is full, a new
    /// one replaces another: see [`Handshakes`](rumormill_transport_api::Handshakes).
    pub handshakes: NonZeroUsize,
    /// Settings of the socket and its conns. Its `max_message` is at most 16,384 here, which a record
    /// of DTLS can hold.
    pub udp: UdpSettings,
    /// The version to dial with. Listeners accept both.
    pub version: Version,
}

/// A version of DTLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Version {
    /// DTLS 1.2 (RFC 6347), for listeners that do not speak 1.3.
    V12,
    /// DTLS 1.3 (RFC 9147).
    #[default]
    V13,
}

rumormill_transport_api::option_table! {
    Settings { udp: UdpSettings { max_message: MAX_MESSAGE, ..UdpSettings::default() }, .. }

    pub(crate) const OPTIONS = [
        ..UDP_OPTIONS;
        handshake = "5s", Time(HANDSHAKE), "how long a dialer's handshake may take, 1ms to 1h";
        handshakes = "1024", capacity, "handshakes that may be pending, 1 to 65535";
        version = "1.3", version, "the version to dial with, 1.2 or 1.3";
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`] for an unknown key, or a value that is malformed or out of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self);
        }
        options.check(Self::OPTIONS)?;
        options.size("max_message", 1..=MAX_MESSAGE)?;
        Ok(Self { udp: self.udp.overridden(options)?, ..self.with_rows(options)? })
    }

    pub(crate) fn in_range(self) -> Self {
        let mut udp = self.udp.in_range();
        udp.max_message = udp.max_message.min(MAX_MESSAGE);
        Self { udp, ..self.clamped() }
    }

    /// The settings of the socket, whose messages are records.
    pub(crate) fn socket(&self) -> UdpSettings {
        UdpSettings { max_message: self.udp.max_message + RECORD_OVERHEAD, ..self.udp }
    }

    /// Returns the capabilities of a conn whose path supports packets with records of `packet` bytes.
    pub(crate) fn caps_of(&self, packet: usize) -> Caps {
        Caps { packet: message_in(packet), ..CAPS }.with_max_message(self.udp.max_message)
    }
}

/// Returns the length of the longest message in a record of `len` bytes.
pub(crate) fn message_in(len: usize) -> usize {
    len.saturating_sub(RECORD_OVERHEAD).max(1)
}

fn version(options: &Options, key: &str) -> Result<Option<Version>> {
    match options.get(key) {
        None => Ok(None),
        Some("1.2") => Ok(Some(Version::V12)),
        Some("1.3") => Ok(Some(Version::V13)),
        Some(_) => Err(Error::option(key, "is no version of DTLS; write 1.2 or 1.3")),
    }
}

/// The most that a conn can do.
pub(crate) const CAPS: Caps = Caps {
    max_message: MAX_MESSAGE,
    packet: MAX_MESSAGE,
    end: End::Whole,
    secure: true,
    ..Caps::DATAGRAM
};
/// The options of UDP, with the length that a record can hold.
const UDP_OPTIONS: [OptionSpec; UdpSettings::OPTIONS.len()] = {
    let mut all = concat(&[UdpSettings::OPTIONS]);
    let mut at = 0;
    while !matches!(all[at].name.as_bytes(), b"max_message") {
        at += 1;
    }
    all[at].default = "16KiB";
    all[at].doc = "the longest message, both ways, 1 to 16384 bytes";
    all
};
/// The maximum length of a message: what a record may hold (RFC 9147, section 4.1).
const MAX_MESSAGE: usize = 1 << 14;
/// The bytes that a record has beside its message, at most: a header of 13 and a tag of 16.
const RECORD_OVERHEAD: usize = 13 + 16;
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
            ("peers", "9"),
            ("version", "1.2"),
        ]);
        let default = Settings::default();
        let expected = Settings {
            handshake: Duration::from_millis(250),
            handshakes: NonZeroUsize::new(7).unwrap(),
            udp: UdpSettings { peers: 9, ..default.udp },
            version: Version::V12,
        };
        assert_eq!(all.unwrap(), expected);
        assert_eq!(with(&[]).unwrap(), default);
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
            ("handshake", "0s", "write a duration from 1ms to 1h"),
            ("max_message", "64KiB", "not within 1 and 16384"),
            ("version", "1.1", "write 1.2 or 1.3"),
            ("versoin", "1.2", "did you mean 'version'?"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(hint), "{message}");
        }
    }
}
