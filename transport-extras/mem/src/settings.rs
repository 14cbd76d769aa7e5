//! The settings of the transport.

use std::{num::NonZeroUsize, ops::RangeInclusive};

use rumormill_transport_api::{
    Caps, Delivery, Error, Options, Result, excerpt,
    option_table::{Number, Size},
};

use crate::mem_addr::check_host;

/// Settings of a [`Mem`](crate::Mem) transport, or of one listener or dial.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The number of conns that may wait to be accepted. Further dialers are refused as
    /// [`Busy`](Error::Busy). A datagram that would open another conn is dropped, and the conn and
    /// the message are counted.
    pub backlog: NonZeroUsize,
    /// The mode: a reliable stream or datagrams.
    pub delivery: Delivery,
    /// The host that dials come from, and the host of addresses without one: a letter or more, no
    /// `/` and no `:`. Links connect hosts.
    pub host: String,
    /// The maximum length of a message in both directions, in bytes, and at most 65,507 for
    /// datagrams. On a stream the lower value of the two ends applies to both. A longer datagram is
    /// dropped when it arrives, and counted as rejected.
    pub max_message: usize,
    /// The maximum number of bytes in flight or unread in the incoming direction of a conn. Each
    /// message counts 64 bytes more than its length. A single message may be longer. When the
    /// window is full, a stream makes its writer wait, and a datagram is dropped and counted as
    /// overflowed.
    pub window: usize,
}

rumormill_transport_api::option_table! {
    Settings { .. }

    pub(crate) const OPTIONS = [
        backlog = "1024", Number(BACKLOG), "conns that may wait to be accepted, at least 1";
        delivery = "stream", delivery, "stream or datagram";
        host = "local", host, "the host that dials come from; links lie between hosts";
        max_message = "10MiB", Size(ANY),
            "the longest message, both ways; of datagrams 65507 bytes";
        window = "256KiB", Size(ANY), "bytes on their way or unread, in one direction of a conn";
    ];
}

impl Settings {
    pub(crate) const CAPS: Caps = Caps { local_only: true, tells_cuts: true, ..Caps::STREAM };

    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`] for an unknown key, or a value that is malformed or out of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        options.check(Self::OPTIONS)?;
        let set = self.with_rows(options)?;
        check_host(&set.host)?;
        Ok(set)
    }

    /// Returns the settings for one dial or listener with the options of its address. They cannot
    /// exceed the transport's [`caps`](rumormill_transport_api::Transport::caps).
    pub(crate) fn for_addr(&self, options: &Options) -> Result<Self> {
        let set = self.clone().with(options)?;
        if (self.delivery, set.delivery) == (Delivery::Datagram, Delivery::Stream) {
            return Err(Error::option("delivery", "is stream, on a transport built for datagrams"));
        }
        if self.caps().max_message < set.caps().max_message {
            Err(self.exceeded(set.max_message))
        } else {
            Ok(set)
        }
    }

    fn exceeded(&self, by: usize) -> Error {
        let max = self.caps().max_message;
        Error::option("max_message", format!("is {by}, and the transport was built for {max}"))
    }

    pub(crate) fn caps(&self) -> Caps {
        match self.delivery {
            Delivery::Stream => Self::CAPS.with_max_message(self.max_message),
            Delivery::Datagram => Caps { local_only: true, ..Caps::DATAGRAM }
                .with_max_message(self.max_message.min(Caps::DATAGRAM.max_message)),
        }
    }
}

fn host(options: &Options, key: &str) -> Result<Option<String>> {
    Ok(options.get(key).map(str::to_owned))
}

fn delivery(options: &Options, key: &str) -> Result<Option<Delivery>> {
    let Some(text) = options.get(key) else { return Ok(None) };
    match &*text.trim().to_ascii_lowercase() {
        "stream" => Ok(Some(Delivery::Stream)),
        "datagram" => Ok(Some(Delivery::Datagram)),
        _ => {
            let text = excerpt(text);
            Err(Error::option(key, format!("is '{text}', not stream or datagram")))
        }
    }
}

const ANY: RangeInclusive<usize> = 0..=usize::MAX;
const BACKLOG: RangeInclusive<NonZeroUsize> = NonZeroUsize::MIN..=NonZeroUsize::MAX;

#[cfg(test)]
mod tests {
    use super::*;

    fn options(key: &str, value: &str) -> Options {
        [(key, value)].into_iter().collect()
    }

    #[test]
    fn the_factory_shows_the_default_capabilities() {
        assert_eq!(Settings::default().caps(), Settings::CAPS);
    }

    #[test]
    fn invalid_options_are_refused() {
        for (key, value) in [
            ("backlog", "0"),
            ("delivery", "streams"),
            ("host", ""),
            ("host", "a:1"),
            ("max_message", "many"),
            ("wimdow", "1"),
        ] {
            let refused = Settings::default().with(&options(key, value));
            assert!(matches!(refused, Err(Error::Option { .. })), "{key}={value}");
        }
    }

    #[test]
    fn an_address_stays_within_what_the_transport_promised() {
        let stream = Settings { max_message: 1000, ..Settings::default() };
        let datagram = Settings { delivery: Delivery::Datagram, ..Settings::default() };
        for (settings, key, value, is_fine) in [
            (&stream, "max_message", "1000", true),
            (&stream, "max_message", "1001", false),
            (&stream, "delivery", "datagram", true),
            (&datagram, "delivery", "stream", false),
            (&datagram, "max_message", "1200", true),
        ] {
            assert_eq!(settings.for_addr(&options(key, value)).is_ok(), is_fine, "{key}={value}");
        }
    }
}
