//! The systems that are compared, and the messages of a run.

use std::{fmt, time::Duration};

use rumormill_benches::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Rumors,
    Gossipsub,
    Topics,
    Nats,
    /// The topics of another commit.
    Baseline,
}

/// The messages of a run. The origins are the first nodes, and take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) nodes: usize,
    pub(crate) origins: usize,
    pub(crate) len: usize,
    pub(crate) per_second: usize,
    pub(crate) duration: Duration,
    /// How long deliveries are waited for after the last message was due.
    pub(crate) drain_timeout: Duration,
}

impl System {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Rumors => "rumors",
            Self::Gossipsub => "gossipsub",
            Self::Topics => "topics",
            Self::Nats => "nats-server",
            Self::Baseline => "baseline",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        let all = [Self::Rumors, Self::Gossipsub, Self::Topics, Self::Nats, Self::Baseline];
        all.into_iter().find(|system| system.name() == name)
    }

    /// How long a new cluster rests. gossipsub builds its mesh with a heartbeat each second.
    pub(crate) fn settle_time(self) -> Duration {
        Duration::from_millis(match self {
            Self::Rumors | Self::Gossipsub => 2500,
            Self::Topics | Self::Baseline => 1000,
            Self::Nats => 100,
        })
    }
}

impl Load {
    pub(crate) const ALL_OF_32: Self = Self {
        nodes: 32,
        origins: 32,
        len: 256,
        per_second: 200,
        duration: Duration::from_millis(1500),
        drain_timeout: Duration::from_secs(3),
    };

    /// Returns the number of messages.
    pub(crate) fn messages(self) -> usize {
        self.per_second * self.duration.as_millis() as usize / 1000
    }

    /// Returns the numbers of the messages that a node publishes.
    pub(crate) fn messages_of(self, node: usize) -> impl ExactSizeIterator<Item = usize> {
        let end = if node < self.origins { self.messages() } else { 0 };
        (node..end).step_by(self.origins)
    }

    /// Says which nodes publish.
    pub(crate) fn publishers(self) -> String {
        match self.origins {
            1 => format!("one of {} nodes publishes", self.nodes),
            origins if origins == self.nodes => format!("all of {origins} nodes publish"),
            origins => format!("{origins} of {} nodes publish", self.nodes),
        }
    }

    /// Returns the line that orders a host to run this load at `begin`, a time of [`crate::run::now`].
    pub(crate) fn encode(self, begin: Duration) -> String {
        let Self { nodes, origins, len, per_second, duration, drain_timeout } = self;
        let [duration, drain_timeout, begin] =
            [duration, drain_timeout, begin].map(|time| time.as_micros());
        format!("{nodes} {origins} {len} {per_second} {duration} {drain_timeout} {begin}")
    }

    /// The opposite of [`encode`](Self::encode).
    pub(crate) fn decode(line: &str) -> Outcome<(Self, Duration)> {
        let numbers: Vec<usize> = line.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        let [nodes, origins, len, per_second, duration, drain_timeout, begin] = numbers[..] else {
            return Err(format!("'{line}' is no load").into());
        };
        let [duration, drain_timeout, begin] =
            [duration, drain_timeout, begin].map(|micros| Duration::from_micros(micros as u64));
        Ok((Self { nodes, origins, len, per_second, duration, drain_timeout }, begin))
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} a second", self.publishers(), self.per_second)
    }
}
