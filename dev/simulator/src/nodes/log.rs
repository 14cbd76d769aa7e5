//! The log of a run: all that checks and summaries know of it.

use std::time::Duration;

use rumormill_endpoint::Snapshot;
use rumormill_gossip::{Event, Gap, LeaveReport, MemberInfo, MemberStatus, RumorId, Version};
use rumormill_transport_api::NodeId;

use crate::nodes::scenario::{CrashKind, NodeIndex, Step};

/// One process of a node: from one start to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId {
    /// The index of the node.
    pub node_index: NodeIndex,
    /// The number of this start, from 0.
    pub start: u16,
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogEntry {
    /// The time since the beginning of the run.
    pub at: Duration,
    /// The event.
    pub event: LogEvent,
}

/// An event in a run.
#[derive(Clone, Debug, PartialEq)]
pub enum LogEvent {
    /// A step was carried out.
    StepDone(Step),
    /// A step was not possible any more and was skipped.
    StepSkipped(Step),
    /// A process was started.
    Started {
        /// The process.
        process: ProcessId,
        /// The id of its key.
        node: NodeId,
        /// Its cluster.
        cluster: Cluster,
    },
    /// A process has ended.
    Ended {
        /// The process.
        process: ProcessId,
        /// How it ended.
        how: ExitReason,
    },
    /// A process received an event from gossip.
    MemberEvent {
        /// The process.
        process: ProcessId,
        /// The event.
        event: Event,
    },
    /// A process lists a new member, or a member's status or record has changed.
    MemberChanged {
        /// The process.
        process: ProcessId,
        /// What it knows of the member now.
        member: MemberView,
    },
    /// A process no longer lists a member.
    MemberRemoved {
        /// The process.
        process: ProcessId,
        /// The member.
        node: NodeId,
    },
    /// An endpoint accepted a message to send.
    Sent(MessageId),
    /// A process received a message.
    Received {
        /// The process.
        process: ProcessId,
        /// The verified sender.
        from: NodeId,
        /// The content of the message.
        label: MessageId,
    },
    /// A process has replied to a request. The reply is one more message that its endpoint
    /// accepted.
    Replied(ProcessId),
    /// A request has ended.
    RequestFinished {
        /// The process that sent it.
        process: ProcessId,
        /// Whether the reply is the right one; `None` if there is none.
        is_right: Option<bool>,
    },
    /// A process has broadcast a rumor.
    RumorSent {
        /// The process.
        process: ProcessId,
        /// The rumor.
        id: RumorId,
    },
    /// A process has received a rumor.
    RumorReceived {
        /// The process.
        process: ProcessId,
        /// The rumor.
        id: RumorId,
        /// Whether it has the content that was sent.
        is_right: bool,
    },
    /// A process was told of a gap in the rumors of an origin.
    RumorGap {
        /// The process.
        process: ProcessId,
        /// The gap.
        gap: Gap,
    },
    /// The statistics of a process were read.
    Measured {
        /// The process.
        process: ProcessId,
        /// The statistics.
        gauge: NodeStats,
    },
    /// A process has found itself degraded for the first time.
    Degraded(ProcessId),
    /// An endpoint was closed.
    Closed {
        /// Its process.
        process: ProcessId,
        /// Its final counters.
        snapshot: Box<Snapshot>,
    },
    /// How often the runtime's only thread has parked since the last of these entries, which come
    /// once a second.
    Wakes(u64),
    /// The observation has ended. All later entries belong to the shutdown.
    ObservationEnded,
    /// The tasks that are left when all nodes have ended.
    TasksLeft {
        /// The number of tasks.
        tasks: usize,
    },
}

/// The cluster of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cluster {
    /// The cluster that the scenario is about.
    Ours,
    /// Another cluster, whose nodes contact ours by mistake.
    Other,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ExitReason {
    /// It crashed.
    Crashed(CrashKind),
    /// It left, with this report; `None` if its membership had ended before.
    Left(Option<LeaveReport>),
    /// Another process has its key.
    Replaced,
    /// The run has ended.
    Closed,
}

/// What a process knows of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// The member.
    pub node: NodeId,
    /// Its status.
    pub standing: MemberStatus,
    /// The version of its record.
    pub version: Version,
    /// A hash of the record's content.
    pub content_hash: u64,
}

/// The content of a test message: its sender, its recipient and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId {
    /// The sender.
    pub from: ProcessId,
    /// The recipient.
    pub to: NodeId,
    /// The number, unique in the run.
    pub number: u32,
}

/// Statistics of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeStats {
    /// The number of members that it lists.
    pub members: u64,
    /// The number of peers of its endpoint.
    pub peers: u64,
    /// The number of conns.
    pub conns: u64,
    /// The number of messages that are queued or in flight.
    pub waiting: u64,
    /// The number of messages of all classes that were accepted since the start.
    pub sent: u64,
}

/// The beginning of each run, in milliseconds since 1970.
pub(crate) const START_MILLIS: u64 = 1_800_000_000_000;

impl MemberView {
    pub(crate) fn of(info: &MemberInfo) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(info.name.as_bytes());
        info.addresses.iter().for_each(|addr| {
            hasher.update(addr.to_string().as_bytes());
        });
        let hash = hasher.finalize().as_bytes().first_chunk().copied().map(u64::from_be_bytes);
        let MemberInfo { node, standing, version, .. } = *info;
        Self { node, standing, version, content_hash: hash.unwrap_or_default() }
    }
}

impl MessageId {
    pub(crate) fn bytes(self) -> Vec<u8> {
        let Self { from: ProcessId { node_index, start }, to, number } = self;
        let numbers = [node_index.to_be_bytes(), start.to_be_bytes()].concat();
        [&numbers[..], &number.to_be_bytes(), &to.0].concat()
    }

    /// Decodes a message; `None` if no node of a scenario has sent it.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let (node_index, rest) = bytes.split_first_chunk()?;
        let (start, rest) = rest.split_first_chunk()?;
        let (number, to) = rest.split_first_chunk()?;
        let from = ProcessId {
            node_index: u16::from_be_bytes(*node_index),
            start: u16::from_be_bytes(*start),
        };
        let to = NodeId(to.try_into().ok()?);
        Some(Self { from, to, number: u32::from_be_bytes(*number) })
    }
}
