//! The workloads: the length of a message, its subject, and its subscribers.

use std::fmt;

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Workload {
    /// The length of a message in bytes.
    pub(crate) size: usize,
    pub(crate) subscribers: Subscribers,
    pub(crate) envelope: Envelope,
}

/// What a message has beside its payload. All but the first are measured with NATS clients only.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Envelope {
    /// The same subject as all others.
    Plain,
    /// The same subject, and a header.
    Headers,
    /// The same subject, and a new one for replies.
    Request,
    /// A new subject.
    Reply,
    /// The next of 1,000 subjects.
    Subjects,
}

/// The subscribers that receive a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subscribers {
    /// Each of this many subscribers.
    Fanout(usize),
    /// One of this many subscribers.
    Queue(usize),
}

/// A server, and the transport to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rival {
    /// nats-server over TCP.
    Nats,
    /// rumormill's broker, with the same client as nats-server.
    OursNats,
    /// rumormill's broker over TCP.
    Tcp,
    /// rumormill's broker over a Unix socket.
    Unix,
    /// rumormill's broker over TCP, with clients that publish and receive batches.
    TcpBatch,
    /// The same over a Unix socket.
    UnixBatch,
    /// A bare relay over TCP.
    BareTcp,
    /// A bare relay over a Unix socket.
    BareUnix,
}

impl Workload {
    pub(crate) fn all() -> Vec<Self> {
        let of_size = |size| Subscribers::ALL.map(|subscribers| Self::plain(size, subscribers));
        let envelopes = [Envelope::Headers, Envelope::Request, Envelope::Reply, Envelope::Subjects];
        let others =
            envelopes.map(|envelope| Self { envelope, ..Self::plain(64, Subscribers::Fanout(1)) });
        [64, 1 << 10, 16 << 10].into_iter().flat_map(of_size).chain(others).collect()
    }

    pub(crate) const fn plain(size: usize, subscribers: Subscribers) -> Self {
        Self { size, subscribers, envelope: Envelope::Plain }
    }

    pub(crate) fn is_plain(self) -> bool {
        self.envelope == Envelope::Plain
    }

    /// Returns the number of messages that are published at once, which is 64 KiB.
    pub(crate) fn chunk(self) -> u64 {
        (CHUNK / self.size) as u64
    }

    /// Returns how many messages the publisher may be ahead of the slowest subscriber.
    pub(crate) fn window(self) -> u64 {
        ((WINDOW / self.size) as u64).min(MAX_AHEAD)
    }
}

impl Subscribers {
    pub(crate) const ALL: [Self; 4] =
        [Self::Fanout(1), Self::Fanout(8), Self::Fanout(32), Self::Queue(4)];

    pub(crate) fn count(self) -> usize {
        match self {
            Self::Fanout(count) | Self::Queue(count) => count,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.size {
            size if size.is_multiple_of(1 << 10) => write!(f, "{}KiB/", size >> 10)?,
            size => write!(f, "{size}B/")?,
        }
        match (self.envelope, self.subscribers) {
            (Envelope::Plain, Subscribers::Fanout(count)) => write!(f, "1-to-{count}"),
            (Envelope::Plain, Subscribers::Queue(count)) => write!(f, "queue-of-{count}"),
            (Envelope::Headers, _) => f.write_str("headers"),
            (Envelope::Request, _) => f.write_str("requests"),
            (Envelope::Reply, _) => f.write_str("replies"),
            (Envelope::Subjects, _) => f.write_str("1000-subjects"),
        }
    }
}

impl Rival {
    pub(crate) const ALL: [Self; 8] = [
        Self::Nats,
        Self::OursNats,
        Self::Tcp,
        Self::Unix,
        Self::TcpBatch,
        Self::UnixBatch,
        Self::BareTcp,
        Self::BareUnix,
    ];

    /// Returns the bare relay over the same transport.
    pub(crate) fn bare(self) -> Self {
        match self {
            Self::Nats | Self::OursNats | Self::Tcp | Self::TcpBatch | Self::BareTcp => {
                Self::BareTcp
            }
            Self::Unix | Self::UnixBatch | Self::BareUnix => Self::BareUnix,
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|rival| rival.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Nats => "nats",
            Self::OursNats => "ours-nats",
            Self::Tcp => "tcp",
            Self::Unix => "unix",
            Self::TcpBatch => "tcp-batch",
            Self::UnixBatch => "unix-batch",
            Self::BareTcp => "bare-tcp",
            Self::BareUnix => "bare-unix",
        }
    }

    /// Returns its name in a table.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Nats => "nats-server",
            Self::OursNats => "broker, NATS clients",
            Self::Tcp => "broker, own clients over tcp",
            Self::Unix => "broker, own clients over unix",
            Self::TcpBatch => "broker, batches over tcp",
            Self::UnixBatch => "broker, batches over unix",
            Self::BareTcp => "bare relay over tcp",
            Self::BareUnix => "bare relay over unix",
        }
    }
}

/// The bytes that are published before other tasks run.
const CHUNK: usize = 64 << 10;
/// The payload bytes that the publisher may be ahead.
const WINDOW: usize = 4 << 20;
/// The maximum number of messages that the publisher may be ahead.
const MAX_AHEAD: u64 = 32 << 10;
