//! Scenarios: the steps of a run, as data.

use std::{num::NonZeroU64, time::Duration};

use rumormill::{Preset, testing::Transports};
use rumormill_transport_mem::Link;

/// Steps for a cluster of whole nodes. The scenario with its seed determines the run.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// Its name.
    pub name: Box<str>,
    /// The seed of all randomness.
    pub seed: u64,
    /// The number of nodes at the start, at least 1. Their indexes begin at 0.
    pub nodes: NodeIndex,
    /// The transports by which nodes are reached.
    pub transports: Transports,
    /// The preset of the nodes.
    pub preset: Preset,
    /// The properties of all links at the start.
    pub link: Link,
    /// The steps in order of time. A step that is not possible at its time, such as the crash of a
    /// node that is down, is skipped.
    pub steps: Vec<(Duration, Step)>,
}

/// The index of a node. A node that restarts keeps it; a process with a copied key has its own.
pub type NodeIndex = u16;

/// A step of a scenario. Only [`services`](crate::services) carries out those from `Block` on.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// These nodes are partitioned from all others, in both directions.
    Partition(Vec<NodeIndex>),
    /// Nothing passes from one node to the other. The opposite direction stays open.
    PartitionOneWay {
        /// The node whose messages do not arrive.
        from: NodeIndex,
        /// The node that does not receive them.
        to: NodeIndex,
    },
    /// All partitions end, also one-way ones.
    Heal,
    /// Nothing passes to or from a node for a while, while its own timers go on.
    Pause(NodeIndex),
    /// The pause of a node ends.
    Resume(NodeIndex),
    /// A node ends without a leave.
    Crash(NodeIndex, CrashKind),
    /// A node that has ended starts again with its key.
    Restart(NodeIndex, RestartAddr),
    /// A node leaves and ends.
    Leave(NodeIndex),
    /// A new node joins. It has the next free index.
    Join,
    /// A node changes its profile.
    UpdateProfile(NodeIndex),
    /// A node takes the name of another one.
    Rename {
        /// The node that takes the name.
        rival: NodeIndex,
        /// The node that has the name.
        holder: NodeIndex,
    },
    /// The system clock of a node is set. If the node runs it goes on, and its next start begins with
    /// this clock.
    SetClock {
        /// The node.
        node: NodeIndex,
        /// By how many seconds it is set forward.
        by_seconds: i64,
    },
    /// Another process starts with the key of a running node. It has the next free index.
    Clone(NodeIndex),
    /// A node of another cluster starts at the address of a node that has ended, and tries to join
    /// this cluster. It has the next free index.
    StartForeignNode(NodeIndex),
    /// A node sends messages to another one.
    Send {
        /// The sender.
        from: NodeIndex,
        /// The recipient.
        to: NodeIndex,
        /// The number of messages.
        count: u8,
    },
    /// A node sends a request to another one.
    Request {
        /// The sender.
        from: NodeIndex,
        /// The recipient.
        to: NodeIndex,
    },
    /// A node broadcasts rumors.
    Broadcast {
        /// The origin.
        from: NodeIndex,
        /// The number of rumors.
        count: u8,
        /// The length of each rumor in bytes.
        len: u16,
    },
    /// All links have these properties from now on.
    SetLinks(Link),
    /// Nothing passes from the first node of each pair to the second one.
    Block(Vec<(NodeIndex, NodeIndex)>),
    /// The block of these pairs ends, and other partitions go on.
    Unblock(Vec<(NodeIndex, NodeIndex)>),
    /// The links of one node have these properties, or with `None` those of all links again.
    SetLinksOf(NodeIndex, Option<Link>),
    /// The tasks of a node stop until it is resumed, as after SIGSTOP.
    Suspend(NodeIndex),
    /// A node hands the data of its store over, and then leaves.
    Drain(NodeIndex),
    /// A new node joins with the name of this one, as a process with a fresh key does. It has the next
    /// free index.
    Replace(NodeIndex),
    /// A node forgets all members that have failed or left.
    Forget(NodeIndex),
    /// All conns of a node share this uplink and downlink from now on.
    SetBandwidth(NodeIndex, Bandwidth),
    /// A node begins to offer more work than can be done.
    Flood(Flood),
    /// The nodes begin no further operation.
    Idle,
}

/// The bytes per second that a node can send and receive. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bandwidth {
    /// Of its uplink.
    pub up: Option<NonZeroU64>,
    /// Of its downlink.
    pub down: Option<NonZeroU64>,
}

/// Operations at a fixed rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flood {
    /// The node that makes them.
    pub from: NodeIndex,
    /// The node that it calls.
    pub to: NodeIndex,
    /// The operation.
    pub kind: FloodKind,
    /// The time between two operations.
    pub interval: Duration,
    /// How long they go on.
    pub duration: Duration,
}

/// What a flood consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FloodKind {
    /// Short calls whose handlers wait.
    Handlers,
    /// Calls with requests of so many bytes.
    Requests(usize),
    /// Calls with replies of so many bytes.
    Replies(usize),
    /// Topic messages of so many bytes.
    Topic(usize),
}

/// How a node crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CrashKind {
    /// Its process ends: its conns are cut, and dials to it are refused.
    Process,
    /// Its machine ends: its conns are not closed, so peers notice it only by timeouts.
    Machine,
}

/// The address of a node that restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RestartAddr {
    /// The address that it had.
    Same,
    /// An address that no node has had.
    New,
}

impl Scenario {
    /// Returns the time of the last step.
    #[must_use]
    pub fn last_step(&self) -> Duration {
        self.steps.iter().map(|(at, _)| *at).max().unwrap_or_default()
    }

    /// Returns the scenario with another seed.
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// Adds a step at a time in milliseconds.
    #[must_use]
    pub fn then(mut self, at_ms: u64, step: Step) -> Self {
        self.steps.push((Duration::from_millis(at_ms), step));
        self
    }
}
