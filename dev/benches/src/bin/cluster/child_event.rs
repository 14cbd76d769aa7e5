//! Events that a child process prints, one per line: microseconds since 1970, the kind, and its
//! data.

use std::fmt;

use rumormill_endpoint::SystemClock;
use rumormill_gossip::Event;
use rumormill_transport_api::NodeId;

/// An event of a child process.
pub(crate) struct ChildEvent {
    /// The number of the node.
    pub(crate) by: usize,
    /// The time in microseconds since 1970.
    pub(crate) at: u64,
    pub(crate) kind: EventKind,
}

/// The kind of an event.
pub(crate) enum EventKind {
    /// The node listens at these addresses.
    Listening(NodeId, Vec<String>),
    /// The node has joined its contact.
    Met,
    /// The node could not join.
    Unmet(String),
    /// A member has joined or returned.
    Here(NodeId),
    /// A member is suspected, by the second one.
    Suspected(NodeId, NodeId),
    /// A member has failed.
    Failed(NodeId),
    /// A member has left.
    Left(NodeId),
    /// The output of the process has ended.
    Ended,
}

impl ChildEvent {
    pub(crate) fn parse(by: usize, line: &str) -> Option<Self> {
        let (at, rest) = line.split_once(' ')?;
        let (word, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let node = || rest.parse().ok();
        let kind = match word {
            "listening" => {
                let (node, addrs) = rest.split_once(' ')?;
                EventKind::Listening(node.parse().ok()?, addrs.split(' ').map(Into::into).collect())
            }
            "met" => EventKind::Met,
            "unmet" => EventKind::Unmet(rest.into()),
            "here" => EventKind::Here(node()?),
            "suspected" => {
                let (node, accuser) = rest.split_once(' ')?;
                EventKind::Suspected(node.parse().ok()?, accuser.parse().ok()?)
            }
            "failed" => EventKind::Failed(node()?),
            "left" => EventKind::Left(node()?),
            _ => return None,
        };
        Some(Self { by, at: at.parse().ok()?, kind })
    }
}

impl EventKind {
    /// Converts an event of gossip; `None` if it is not printed.
    pub(crate) fn of(event: Event) -> Option<Self> {
        match event {
            Event::Joined(node) | Event::Returned(node) => Some(Self::Here(node)),
            Event::Suspected { node, by } => Some(Self::Suspected(node, by)),
            Event::Failed { node, .. } => Some(Self::Failed(node)),
            Event::Left(node) => Some(Self::Left(node)),
            _ => None,
        }
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Listening(node, addrs) => write!(f, "listening {node} {}", addrs.join(" ")),
            Self::Met => f.write_str("met"),
            Self::Unmet(why) => write!(f, "unmet {why}"),
            Self::Here(node) => write!(f, "here {node}"),
            Self::Suspected(node, by) => write!(f, "suspected {node} {by}"),
            Self::Failed(node) => write!(f, "failed {node}"),
            Self::Left(node) => write!(f, "left {node}"),
            Self::Ended => f.write_str("ended"),
        }
    }
}

/// Returns the microseconds since 1970, which are the same in all processes of a machine.
pub(crate) fn now() -> u64 {
    SystemClock.nanos() / 1000
}
