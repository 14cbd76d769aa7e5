//! The cases of the benchmark: a transport and a workload.

use std::fmt;

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Case {
    pub(crate) transport: Transport,
    pub(crate) work: Work,
    pub(crate) payloads: Payloads,
}

/// What the messages of [`Work::Stream`] consist of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Payloads {
    /// All messages share the bytes of one, which costs nothing.
    Shared,
    /// The sender makes each message, and the receiver reads it, as in most programs.
    Own,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Tcp,
    Tls,
    Unix,
    Udp,
    Quic,
    Ws,
    Wt,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Messages of this many bytes in one direction, as fast as possible.
    Stream(usize),
    /// A message of [`PING_LEN`] bytes there and back, one at a time.
    RoundTrip,
    /// A new conn for each round trip, with a full handshake where the transport has one.
    Connect,
    /// The same with resumed handshakes.
    Resume,
    /// The same as [`Connect`](Self::Connect), with [`CONCURRENT_HANDSHAKES`] at a time.
    Handshakes,
    /// A new conn for each round trip, to a peer with which there is already a conn.
    Another,
}

impl Case {
    pub(crate) fn all() -> Vec<Self> {
        let cases = |transport, work: &[Work]| -> Vec<Self> {
            work.iter().map(|&work| Self { transport, work, payloads: Payloads::Shared }).collect()
        };
        let own = |transport, work: &[Work]| -> Vec<Self> {
            work.iter().map(|&work| Self { transport, work, payloads: Payloads::Own }).collect()
        };
        let sizes = [Work::Stream(64), Work::Stream(1 << 10), Work::Stream(64 << 10)];
        let round_trips = [Work::RoundTrip, Work::Connect];
        let streams = [sizes.as_slice(), &round_trips].concat();
        let handshakes = [Work::Resume, Work::Handshakes];
        let secure = [streams.as_slice(), &handshakes].concat();
        let shared = [secure.as_slice(), &[Work::Another]].concat();
        let packets = [64, 1 << 10, 1200].map(Work::Stream);
        let packets = [&packets[..], &[Work::RoundTrip]].concat();
        [
            own(Transport::Tcp, &sizes),
            own(Transport::Unix, &sizes),
            cases(Transport::Tcp, &streams),
            cases(Transport::Tls, &secure),
            cases(Transport::Unix, &streams),
            cases(Transport::Udp, &packets),
            cases(Transport::Quic, &shared),
            cases(Transport::Ws, &[sizes.as_slice(), &[Work::RoundTrip]].concat()),
            cases(Transport::Wt, &streams),
        ]
        .concat()
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::all().into_iter().find(|case| case.to_string() == name)
    }

    /// Returns the length of a message.
    pub(crate) fn size(self) -> usize {
        match self.work {
            Work::Stream(size) => size,
            _ => PING_LEN,
        }
    }

    /// Returns the rivals of the case: the bare one first, then rumormill's transport, then those
    /// that sign.
    pub(crate) fn rivals(self) -> impl Iterator<Item = Rival> {
        [self.first(), Rival::Ours].into_iter().chain(self.signed().iter().copied())
    }

    /// Returns the rival that does only what is necessary.
    pub(crate) fn first(self) -> Rival {
        match self.payloads {
            Payloads::Shared => Rival::Bare,
            Payloads::Own => Rival::Buffered,
        }
    }

    /// Returns the rivals that prove the sender, by signatures or by the transport.
    fn signed(self) -> &'static [Rival] {
        match (self.work, self.transport) {
            _ if self.payloads == Payloads::Own => &[Rival::SendTo, Rival::Endpoint],
            (_, Transport::Ws | Transport::Wt) => &[],
            (Work::Stream(64 | 1024), _) => &[Rival::Single, Rival::Signed, Rival::Endpoint],
            (Work::RoundTrip | Work::Connect, _) => &[Rival::Signed, Rival::Endpoint],
            (_, _) => &[],
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/", self.transport.scheme())?;
        if self.payloads == Payloads::Own {
            f.write_str("own-")?;
        }
        match self.work {
            Work::Stream(size) if size.is_multiple_of(1 << 10) => write!(f, "{}KiB", size >> 10),
            Work::Stream(size) => write!(f, "{size}B"),
            Work::RoundTrip => f.write_str("round-trip"),
            Work::Connect => f.write_str("connect"),
            Work::Resume => f.write_str("resume"),
            Work::Handshakes => f.write_str("handshakes"),
            Work::Another => f.write_str("another-conn"),
        }
    }
}

impl Transport {
    pub(crate) fn scheme(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::Unix => "unix",
            Self::Udp => "udp",
            Self::Quic => "quic",
            Self::Ws => "ws",
            Self::Wt => "wt",
        }
    }
}

/// An implementation that is measured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rival {
    /// Plain sockets.
    Bare,
    /// tokio's sockets with buffers that are written for speed.
    Buffered,
    /// rumormill's endpoint as it is by default: encrypted, unless the transport encrypts and has
    /// proven the peer.
    Endpoint,
    /// rumormill, through the erased handles of the registry.
    Ours,
    /// rumormill's endpoint as the README uses it, with `send_to` and `recv` for each message.
    SendTo,
    /// rumormill's endpoint with `signing = "always"`, which signs many messages at a time.
    Signed,
    /// The same with a signature for each message.
    Single,
}

impl Rival {
    pub(crate) const ALL: [Self; 7] = [
        Self::Bare,
        Self::Buffered,
        Self::Endpoint,
        Self::Ours,
        Self::SendTo,
        Self::Signed,
        Self::Single,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Bare => "bare",
            Self::Buffered => "buffered",
            Self::Endpoint => "endpoint",
            Self::Ours => "ours",
            Self::SendTo => "send-to",
            Self::Signed => "signed",
            Self::Single => "single",
        }
    }

    /// Whether it is rumormill's endpoint.
    pub(crate) fn is_endpoint(self) -> bool {
        matches!(self, Self::Endpoint | Self::SendTo | Self::Signed | Self::Single)
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|rival| rival.name() == name)
    }
}

/// The number of concurrent handshakes in [`Work::Handshakes`].
pub(crate) const CONCURRENT_HANDSHAKES: usize = 16;
/// The length of a message in a round trip.
pub(crate) const PING_LEN: usize = 64;

/// Returns the number of messages in a batch, the same for each rival.
pub(crate) fn per_batch(size: usize) -> usize {
    (BATCH / size).clamp(4, 1024)
}

const BATCH: usize = 256 << 10;
