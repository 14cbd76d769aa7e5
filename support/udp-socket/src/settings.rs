//! Settings of UDP sockets and conns.

use std::ops::RangeInclusive;

use rumormill_transport_api::{
    Caps, Error, Options, Result,
    option_table::{Number, Parser, Size},
};

/// Settings of a transport over UDP, or of one listener or dial.
///
/// The same names are options, in configuration and in addresses. The address of a dial accepts
/// only those that concern one conn: [`max_message`](Self::max_message),
/// [`conn_messages`](Self::conn_messages) and [`conn_bytes`](Self::conn_bytes). A number out of
/// range is refused in an option. In a field it counts as the nearest value in range.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Conns at a listener that may wait to be accepted, 1 to 65,536. A further one evicts the one
    /// that has waited longest.
    pub backlog: usize,
    /// Bytes that may wait for the reader of one conn, 128 KiB to 1 GiB. Each message counts 64
    /// bytes more than its length. A message that does not fit is dropped.
    pub conn_bytes: usize,
    /// Messages that may wait for the reader of one conn, 1 to 1,048,576. Further ones are dropped.
    pub conn_messages: usize,
    /// The maximum length of a message in both directions, in bytes, 1 to 65,507. A longer one that
    /// arrives is dropped and counted as rejected.
    pub max_message: usize,
    /// Whether many datagrams are sent and received in one system call where the system can (GSO
    /// and GRO on Linux), which is many times as fast. It does not change the messages.
    pub offload: bool,
    /// Bytes that cross all paths in one packet, 640 to 65,507. `None`: 1,200, or more if a probe passes.
    pub packet: Option<usize>,
    /// Conns of one socket, dialled and accepted, 1 to 1,048,576. A further one evicts the accepted
    /// conn that was heard from least recently. An idle conn takes about two kilobytes.
    pub peers: usize,
    /// Size of the kernel's receive buffer in bytes. `None`: the default of the kernel. The kernel
    /// silently uses less if its limit is lower (`net.core.rmem_max` on Linux).
    pub recv_buffer: Option<u32>,
    /// Size of the kernel's send buffer in bytes, likewise.
    pub send_buffer: Option<u32>,
    /// Bytes that may wait for the readers of all conns of one socket together, 128 KiB to 1 GiB,
    /// counted like [`conn_bytes`](Self::conn_bytes). Beyond it a message is dropped unless it is
    /// within the first 4 KiB of its conn, which every conn has in addition.
    pub socket_bytes: usize,
}

rumormill_transport_api::option_table! {
    Settings { .. }

    /// The options that set the fields of the same names.
    pub const OPTIONS = [
        backlog = "128", Number(1..=65_536), "newcomers that may wait to be accepted, 1 to 65536";
        conn_bytes = "1MiB", Size(BYTES), "bytes that may wait for one reader, 128KiB to 1GiB";
        conn_messages = "1024", Number(1..=1 << 20),
            "messages that may wait for one reader, 1 to 1048576";
        max_message = "65507", Size(1..=MAX_MESSAGE),
            "the longest message, both ways, 1 to 65507 bytes";
        offload = "true", Options::flag, "give the system many datagrams in one piece";
        packet = "auto", PacketSize,
            "bytes that cross all paths in one packet, 640 to 65507; auto: 1200, or more if a probe passes";
        peers = "4096", Number(1..=1 << 20),
            "conns of one socket, 1 to 1048576; one more evicts another";
        recv_buffer = "1MiB", Options::kernel_buffer,
            "bytes that the kernel keeps for a socket; 0: its default";
        send_buffer = "0", Options::kernel_buffer,
            "bytes that the kernel takes ahead of the network, likewise";
        socket_bytes = "32MiB", Size(BYTES), "bytes that may wait for all readers, 128KiB to 1GiB";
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
        self.overridden(options)
    }

    /// Like [`with`](Self::with), but ignores unknown keys, which the caller has checked.
    ///
    /// # Errors
    /// [`Error::Option`] for a value that is malformed or out of range.
    pub fn overridden(self, options: &Options) -> Result<Self> {
        self.with_rows(options)
    }

    /// Returns these settings, with the nearest value in range for each field.
    #[must_use]
    pub fn in_range(self) -> Self {
        self.clamped()
    }

    /// Returns the capabilities of the best possible conn: within this machine even the longest
    /// message is one packet.
    pub fn caps(&self) -> Caps {
        self.caps_of(MAX_MESSAGE)
    }

    /// Returns the capabilities of a conn whose path supports packets with messages of `packet`
    /// bytes.
    pub(crate) fn caps_of(&self, packet: usize) -> Caps {
        Caps { packet, ..Caps::DATAGRAM }.with_max_message(self.max_message)
    }
}

/// Refuses options of the socket in the address of a dial, since the socket may have other conns.
///
/// # Errors
/// [`Error::Option`], also for unknown keys.
pub fn check_dialled(options: &Options) -> Result<()> {
    options.check(Settings::OPTIONS)?;
    match options.iter().find(|(key, _)| !CONN_OPTIONS.contains(key)) {
        Some((key, _)) => Err(Error::option(
            key,
            format!(
                "concerns a socket, which dials share; a dial takes {}",
                CONN_OPTIONS.join(", ")
            ),
        )),
        None => Ok(()),
    }
}

/// A number of bytes, or `auto` for `None`.
struct PacketSize;

impl Parser<Option<usize>> for PacketSize {
    fn parse(self, options: &Options, key: &str) -> Result<Option<Option<usize>>> {
        match options.get(key) {
            Some("auto") => Ok(Some(None)),
            _ => Ok(Size(PACKET_BYTES).parse(options, key)?.map(Some)),
        }
    }

    fn clamp(self, value: Option<usize>) -> Option<usize> {
        value.map(|bytes| Size(PACKET_BYTES).clamp(bytes))
    }
}

/// The options that the address of a dial accepts.
const CONN_OPTIONS: &[&str] = &["conn_bytes", "conn_messages", "max_message"];

/// The maximum length of a message: what fits into an IPv4 packet beside the smallest headers
/// (65,535 − 20 − 8), and into an IPv6 packet too.
pub const MAX_MESSAGE: usize = Caps::DATAGRAM.max_message;

/// A packet has room for each message of a handshake between nodes.
const PACKET_BYTES: RangeInclusive<usize> = 640..=MAX_MESSAGE;

/// The longest message fits if nothing else waits.
const BYTES: RangeInclusive<usize> = 128 << 10..=1 << 30;

#[cfg(test)]
mod tests {
    use super::*;

    fn options(key: &str, value: &str) -> Options {
        [(key, value)].into_iter().collect()
    }

    #[test]
    fn by_default_a_message_may_fill_a_datagram() {
        assert_eq!(Settings::default().max_message, MAX_MESSAGE);
    }

    #[test]
    fn an_option_overrides_one_field() {
        let set = Settings::default().with(&options("peers", "7")).unwrap();
        assert_eq!(set, Settings { peers: 7, ..Settings::default() });
        let unset = Settings::default().with(&options("recv_buffer", "0")).unwrap();
        assert_eq!(unset.recv_buffer, None);
        let fixed = Settings::default().with(&options("packet", "1400")).unwrap();
        assert_eq!(fixed.packet, Some(1400));
        assert_eq!(fixed.with(&options("packet", "auto")).unwrap().packet, None);
    }

    #[test]
    fn values_out_of_range_are_refused_in_options_and_clamped_in_fields() {
        for (key, value) in [
            ("backlog", "0"),
            ("conn_bytes", "1KiB"),
            ("conn_messages", "0"),
            ("max_message", "65508"),
            ("max_message", "0"),
            ("packet", "639"),
            ("peers", "0"),
            ("peers", "2000000"),
            ("recv_buffer", "4GiB"),
            ("socket_bytes", "64KiB"),
        ] {
            let refused = Settings::default().with(&options(key, value));
            assert!(matches!(refused, Err(Error::Option { .. })), "{key}={value}");
        }
        let out_of_range = Settings { max_message: 1 << 20, peers: 0, ..Settings::default() };
        let clamped = Settings { max_message: MAX_MESSAGE, peers: 1, ..Settings::default() };
        assert_eq!(out_of_range.in_range(), clamped);
    }

    #[test]
    fn a_dial_takes_options_of_conns_only() {
        assert!(check_dialled(&options("max_message", "1200")).is_ok());
        for key in ["packet", "peers", "per"] {
            let error = check_dialled(&options(key, "1")).unwrap_err();
            assert!(matches!(error, Error::Option { .. }), "{error}");
        }
    }
}
