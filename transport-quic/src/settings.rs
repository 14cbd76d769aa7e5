//! Settings of QUIC connections, and of the conns over them.

use std::{ops::RangeInclusive, time::Duration};

use rumormill_quic_socket::{CONGESTION, CongestionControl, congestion_control};
use rumormill_transport_api::{
    Caps, Error, Framing, OptionSpec, Options, Result,
    option_table::{Number, Size, Time, TimeOrNever},
};

/// Settings of a [`Quic`](crate::Quic) transport, or of one listener or dial.
///
/// The same names are options, in configuration and in addresses. The address of a dial accepts
/// only those that concern one conn, `buffer` and `max_message`, since its connection may have
/// other conns. A value out of range is refused in an option. In a field it counts as the nearest
/// value in range.
///
/// The options `congestion` and `early` have no field. Set them in the configuration, or in the
/// address of a listener.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Conns at a listener that may wait to be accepted, 1 to 65,536. Further ones wait in their
    /// connections.
    pub backlog: usize,
    /// Bytes that a peer may send on one conn before they are read, 16 KiB to 1 GiB. A conn
    /// transfers at most this much per round trip.
    pub conn_window: u32,
    /// Connections that one listener may have open, 1 to 1,048,576. Further ones are refused.
    pub connections: usize,
    /// Conns that a peer may have open on one connection that it dialled, 1 to 65,536. Its further
    /// dials are [`Busy`](Error::Busy). Every accepted connection needs about 40 bytes for each,
    /// open or not.
    pub conns: u32,
    /// The maximum length of a message, and how many bytes are read or gathered at a time.
    pub framing: Framing,
    /// The timeout of a handshake, 100 ms to 1 minute. After it a dial without reply is
    /// [`Unreachable`](Error::Unreachable), and a listener aborts the handshake. A handshake also ends
    /// if the peer is silent for [`idle`](Self::idle), and at least for 3 s.
    pub handshake: Duration,
    /// Handshakes that may be pending at one listener, 2 to 65,536, at most half of them from one
    /// source. A further one replaces one that has used half of its time. If there is none, it is
    /// ignored, and the dialer tries again.
    pub handshakes: usize,
    /// Silence after which a connection is closed, 1 second to 1 hour. The smaller value of both
    /// ends holds. An accepted connection that has no conn for so long is closed even if it is not
    /// silent.
    pub idle: Duration,
    /// Silence after which a keep-alive is sent, at least 100 ms. More than a third of
    /// [`idle`](Self::idle) counts as a third, so that keep-alives prevent the timeout. Each side sends
    /// them, so this holds for the shorter timeout of both sides. `None`: this side sends none. If its
    /// timeout is the shorter one, connections whose conns are silent for so long are cut.
    ///
    /// Its option is `keepalive`, as for other transports.
    pub keep_alive: Option<Duration>,
    /// The largest UDP payload in bytes that the discovery of the path MTU tries, 1,200 to 9,000.
    /// At 1,200 there is no discovery.
    pub mtu: u16,
    /// Bytes that a peer may send on all conns of one connection together before they are read, 64
    /// KiB to 4 GiB − 1. If conns that are not read use it up, the others wait.
    pub peer_window: u32,
    /// Size of the kernel's receive buffer in bytes. `None`: the default of the kernel. The kernel
    /// silently uses less if its limit is lower (`net.core.rmem_max` on Linux).
    pub recv_buffer: Option<u32>,
    /// Whether sessions are resumed, which saves a signature and its verification on each side. A
    /// resumed session proves the same identity as the first handshake.
    pub resumption: bool,
    /// The number of pending handshakes beyond which a dialer must first validate its address,
    /// which takes a round trip. 0: always.
    pub retry: usize,
    /// Size of the kernel's send buffer in bytes, likewise.
    pub send_buffer: Option<u32>,
    /// Bytes on one connection that may be sent and not yet acknowledged, 64 KiB to 1 GiB. Beyond
    /// it writers wait.
    pub send_window: u32,
    /// Connections that one source may have open at one listener, 1 to 1,048,576. Further ones are
    /// refused. A source is an IPv4 address, or the first 64 bits of an IPv6 address.
    pub source_connections: usize,
}

rumormill_transport_api::option_table! {
    Settings { framing: Framing::default(), .. }

    pub(crate) const OPTIONS = [
        backlog = "128", Number(1..=65_536), "conns that may wait to be accepted, 1 to 65536";
        ..[Framing::BUFFER, CONGESTION];
        conn_window = "3584KiB", Size(16 << 10..=1 << 30),
            "bytes that a conn brings ahead of its reader";
        connections = "4096", Number(1..=1 << 20),
            "accepted connections, 1 to 1048576; more are refused";
        conns = "1536", Number(1..=65_536), "conns on one accepted connection, 1 to 65536";
        ..[EARLY];
        handshake = "5s", Time(HANDSHAKE), "how long a handshake may take, 100ms to 1m";
        handshakes = "1024", Number(2..=65_536), "handshakes under way at a listener, 2 to 65536";
        idle = "30s", Time(IDLE), "silence that ends a connection, 1s to 1h";
        keep_alive as "keepalive" = "10s", TimeOrNever(KEEP_ALIVE),
            "silence before a keep-alive, at most idle / 3; 0s: none";
        ..[Framing::MAX_MESSAGE];
        mtu = "1452", Number(MTU), "the largest UDP payload to try, 1200 to 9000 bytes";
        peer_window = "64MiB", Size(64 << 10..=u32::MAX),
            "bytes that all conns of a connection bring ahead";
        recv_buffer = "2MiB", Options::kernel_buffer, "bytes that the kernel keeps; 0: its default";
        resumption = "true", Options::flag, "whether handshakes may build on earlier ones";
        retry = "64", Number(0..=usize::MAX), "handshakes beyond which addresses have to be proven";
        send_buffer = "2MiB", Options::kernel_buffer,
            "bytes that the kernel takes ahead; 0: its default";
        send_window = "8MiB", Size(64 << 10..=1 << 30),
            "bytes on a connection that are not acknowledged";
        source_connections = "2048", Number(1..=1 << 20),
            "accepted connections of one source address";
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
        Ok(Self { framing: self.framing.with(options)?, ..self.with_rows(options)? })
    }

    /// Returns these settings, overridden by the options in the address of a dial.
    ///
    /// # Errors
    /// [`Error::Option`], also for options of the connection, since it may have other conns.
    pub(crate) fn with_dialled(self, options: &Options) -> Result<Self> {
        options.check(Self::OPTIONS)?;
        match options.iter().find(|(key, _)| !CONN_OPTIONS.contains(key)) {
            None => self.with(options),
            Some((key, _)) => Err(Error::option(
                key,
                format!(
                    "concerns a connection, which dials share; a dial takes {}",
                    CONN_OPTIONS.join(", ")
                ),
            )),
        }
    }

    pub(crate) fn in_range(self) -> Self {
        self.clamped()
    }

    /// Returns how often keep-alives are sent: early enough for two of them to get lost before the
    /// connection is closed.
    pub(crate) fn keep_alive_interval(&self) -> Option<Duration> {
        self.keep_alive.map(|interval| interval.min(self.idle / 3))
    }

    pub(crate) fn caps(&self) -> Caps {
        CAPS.with_max_message(self.framing.max_message)
    }
}

/// The capabilities of a conn with the default settings.
pub(crate) const CAPS: Caps =
    Caps { secure: true, post_quantum: true, tells_cuts: true, ..Caps::STREAM };

/// The options that have no field in [`Settings`], since a new field would break programs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExtraSettings {
    pub(crate) congestion: CongestionControl,
    /// The bytes of requests that a listener accepts before the handshakes of their dialers are done.
    pub(crate) early_bytes: usize,
}

impl ExtraSettings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`] for a value that is malformed or out of range.
    pub(crate) fn with(self, options: &Options) -> Result<Self> {
        Ok(Self {
            congestion: congestion_control(options)?.unwrap_or(self.congestion),
            early_bytes: options.size(EARLY.name, EARLY_BYTES)?.unwrap_or(self.early_bytes),
        })
    }
}

/// The bytes that a dialer may send before its handshake is done: about as many as QUIC sends at once.
pub(crate) const MAX_EARLY_BYTES: u32 = 16 << 10;

/// The options that the address of a dial accepts.
const CONN_OPTIONS: &[&str] = &["buffer", "max_message"];

const EARLY: OptionSpec =
    OptionSpec::new("early", "0", "bytes of requests that handshakes may bring; 0: none");

const EARLY_BYTES: RangeInclusive<usize> = 0..=1 << 30;
const HANDSHAKE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(60);
const IDLE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);
const KEEP_ALIVE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(3600);
/// From the length that every path supports (RFC 9000, section 14) to jumbo frames.
const MTU: RangeInclusive<u16> = 1200..=9000;

#[cfg(test)]
mod tests {
    use super::*;

    fn options(key: &str, value: &str) -> Options {
        [(key, value)].into_iter().collect()
    }

    #[test]
    fn options_override_settings() {
        let set = |key, value| Settings::default().with(&options(key, value)).unwrap();
        let default = Settings::default;
        assert_eq!(set("conns", "7"), Settings { conns: 7, ..default() });
        assert_eq!(set("keep_alive", "0s"), Settings { keep_alive: None, ..default() });
        assert_eq!(set("recv_buffer", "0"), Settings { recv_buffer: None, ..default() });
        assert_eq!(set("peer_window", "1GiB"), Settings { peer_window: 1 << 30, ..default() });
        assert_eq!(set("retry", "0"), Settings { retry: 0, ..default() });
        let short = Duration::from_millis(250);
        assert_eq!(set("handshake", "250ms"), Settings { handshake: short, ..default() });
        assert_eq!(set("max_message", "9").caps().max_message, 9);
    }

    #[test]
    fn values_out_of_range_are_refused_in_options_and_clamped_in_fields() {
        for (key, value) in [
            ("backlog", "0"),
            ("conn_window", "1KiB"),
            ("connections", "0"),
            ("conns", "0"),
            ("conns", "70000"),
            ("handshake", "2m"),
            ("handshakes", "1"),
            ("idle", "0s"),
            ("keep_alive", "1ms"),
            ("max_message", "5GiB"),
            ("mtu", "1100"),
            ("mtu", "65535"),
            ("peer_window", "4GiB"),
            ("send_window", "1"),
            ("source_connections", "-1"),
        ] {
            let refused = Settings::default().with(&options(key, value));
            assert!(matches!(refused, Err(Error::Option { .. })), "{key}={value}");
        }
        let out_of_range =
            Settings { conns: 0, mtu: 0, idle: Duration::ZERO, ..Settings::default() };
        let clamped = Settings { conns: 1, mtu: 1200, idle: *IDLE.start(), ..Settings::default() };
        assert_eq!(out_of_range.in_range(), clamped);
    }

    #[test]
    fn keep_alives_are_sent_before_the_idle_timeout() {
        let interval = |idle: &str, keep_alive: &str| {
            let options = [("idle", idle), ("keep_alive", keep_alive)].into_iter().collect();
            Settings::default().with(&options).unwrap().keep_alive_interval()
        };
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        assert_eq!(Settings::default().keep_alive_interval(), seconds(10));
        assert_eq!(interval("6s", "10s"), seconds(2));
        assert_eq!(interval("6s", "6s"), seconds(2));
        assert_eq!(interval("1h", "5s"), seconds(5));
        assert_eq!(interval("6s", "0s"), None);
    }

    #[test]
    fn a_dial_takes_options_of_conns_only() {
        let dialled = |key, value| Settings::default().with_dialled(&options(key, value));
        assert_eq!(dialled("max_message", "1200").unwrap().framing.max_message, 1200);
        for key in ["conns", "colour"] {
            let error = dialled(key, "1").unwrap_err();
            assert!(matches!(error, Error::Option { .. }), "{error}");
        }
    }
}
