//! The history of a run: all that the checks know of it. Times count from the beginning of the run.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use rumormill::{protocol::ErrorKind, state::Removal};

use crate::{
    Counts,
    fault_log::FaultLog,
    nodes::{Bandwidth, Flood, NodeIndex, ProcessId},
};

/// What the processes of a run did and saw.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    pub(super) is_orderly: bool,
    pub(super) faults: FaultLog,
    /// `None` unless the scenario is loaded.
    pub(super) load: Option<Load>,
    /// The traffic of the running nodes up to the last operations.
    pub(super) traffic: BTreeMap<NodeIndex, Traffic>,
    pub(super) recoveries: Vec<Recovery>,
    /// The nodes whose clock was set back.
    pub(super) set_back: BTreeSet<NodeIndex>,
    pub(super) processes: BTreeMap<ProcessId, Lifetime>,
    /// By the number of a call or query, and its target.
    pub(super) calls: BTreeMap<(u64, NodeIndex), Call>,
    pub(super) service_calls: Vec<ServiceCall>,
    pub(super) opens: Vec<Open>,
    /// How often a handler of streams has run.
    pub(super) accepts: BTreeMap<Lane, usize>,
    pub(super) flows: Vec<Flow>,
    pub(super) reads: Vec<Read>,
    /// The writes to the store, each of a key of its own.
    pub(super) puts: Vec<Put>,
    /// Since when all nodes have listed each other as alive, after the faults.
    pub(super) joined_at: Option<Duration>,
    /// When all nodes had agreed on everything. No operation may fail from then on.
    pub(super) calm_at: Option<Duration>,
    /// When the last snapshots were taken.
    pub(super) observed_at: Duration,
    pub(super) tasks_left: usize,
    pub(super) panics: usize,
    /// The name of a span that had too many ancestors.
    pub(super) nested_span: Option<&'static str>,
}

/// The links of a loaded run, and what its work has needed on quick ones.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Load {
    /// Whether all nodes listen for streams.
    pub(super) is_reliable: bool,
    pub(super) bandwidths: BTreeMap<NodeIndex, Bandwidth>,
    pub(super) quick_traffic: BTreeMap<NodeIndex, Traffic>,
    pub(super) quick_calm_at: Duration,
}

/// The bytes of one node on all transports.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Traffic {
    pub(super) sent: u64,
    pub(super) received: u64,
    /// The padding of the topic messages that its subscribers have got.
    pub(super) delivered: u64,
}

/// The short call that follows a flood.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Recovery {
    pub(super) flood: Flood,
    pub(super) at: Duration,
    pub(super) error: Option<ErrorKind>,
}

/// What one process did and saw.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Lifetime {
    pub(super) started_at: Duration,
    /// When `ready` returned.
    pub(super) ready_at: Option<Duration>,
    /// Whether `synced` of its shared value has returned.
    pub(super) is_synced: bool,
    pub(super) is_suspended: bool,
    /// When it crashed, or began to drain or leave.
    pub(super) stopped_at: Option<Duration>,
    pub(super) ending: Option<Ending>,
    /// For each topic, when its messages were published.
    pub(super) published: [Vec<Duration>; TOPICS.len()],
    /// When it has published the messages of floods. Their topic has no subscriber, but gaps count them.
    pub(super) flooded: Vec<Duration>,
    pub(super) received: [Vec<(Duration, Received)>; TOPICS.len()],
    /// The bytes of padding in those messages.
    pub(super) received_padding: u64,
    /// The digests of the versions of its state.
    pub(super) states: Vec<Digest>,
    pub(super) changes: Vec<Change>,
    /// The changes in a watch whose selector all nodes match.
    pub(super) selected_changes: Vec<Change>,
    /// What follows from the changes of keys, and from those of the owners.
    pub(super) keys: Keys,
    pub(super) partitions: BTreeSet<u32>,
    /// The items that it has added to the shared value.
    pub(super) merged: Vec<u64>,
    /// The numbers of the writes that its store has, or had at its end.
    pub(super) stored: BTreeSet<usize>,
    /// What it shows, if it still runs.
    pub(super) snapshot: Option<Snapshot>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Ending {
    Crashed,
    /// It left with the data of its store.
    Left,
    /// It left after its store had reported that all data was handed over.
    Drained,
}

/// What a running process shows at one moment.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Snapshot {
    /// The live members and itself, each with whether it is under suspicion.
    pub(super) live: BTreeMap<NodeIndex, bool>,
    pub(super) view: BTreeMap<NodeIndex, Shown>,
    /// The epochs of the members that its client lists as ready, if it has a client.
    pub(super) ready_at_client: Option<BTreeMap<NodeIndex, u64>>,
    pub(super) keys: Keys,
    pub(super) shared: BTreeSet<u64>,
    /// The fingerprint of the owners that it follows, and of those that its view gives.
    pub(super) owners: u64,
    pub(super) owners_of_view: u64,
    pub(super) partitions: BTreeSet<u32>,
    /// The numbers of the writes whose keys its store owns.
    pub(super) owned: BTreeSet<usize>,
    /// The protocols with handlers that run or are queued.
    pub(super) busy: Vec<String>,
}

/// A call, or the part of a query for one target.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Call {
    pub(super) from: ProcessId,
    pub(super) deadline: Duration,
    pub(super) must_succeed: bool,
    /// Whether the caller knew that the newest process of the target had left.
    pub(super) is_to_leaver: bool,
    /// Whether it was a short call, and the caller had no conn to the target during it.
    pub(super) is_unconnected: bool,
    /// When the handler began.
    pub(super) runs: Vec<Duration>,
    /// Whether the request or the reply had other bytes than were sent.
    pub(super) is_garbled: bool,
    pub(super) results: Vec<(Duration, Result<(), ErrorKind>)>,
}

/// A call to any member of a service, or to the owner of a key.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ServiceCall {
    pub(super) from: ProcessId,
    pub(super) deadline: Duration,
    pub(super) is_idempotent: bool,
    pub(super) must_succeed: bool,
    /// The nodes at which the handler began.
    pub(super) runs: Vec<NodeIndex>,
    /// When it ended, and the node that has replied.
    pub(super) result: Option<(Duration, Result<NodeIndex, ErrorKind>)>,
    /// The member that the error names, if that is `Lost`.
    pub(super) lost_to: Option<NodeIndex>,
}

/// The opens that a handler cannot tell apart, since it runs before any byte has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    pub(super) from: NodeIndex,
    pub(super) to: NodeIndex,
    pub(super) protocol: u8,
}

/// A stream as its opener saw it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Open {
    pub(super) from: ProcessId,
    pub(super) lane: Lane,
    pub(super) begun_at: Duration,
    pub(super) must_succeed: bool,
    pub(super) error: Option<ErrorKind>,
    /// Whether both directions have reached their ends.
    pub(super) is_complete: bool,
    pub(super) ended_at: Option<Duration>,
}

/// One direction of a stream, as its writer saw it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Flow {
    pub(super) len: usize,
    pub(super) has_begun_shutdown: bool,
    pub(super) is_shut_down: bool,
}

/// One direction of a stream, as its reader saw it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Read {
    pub(super) reader: ProcessId,
    pub(super) at: Duration,
    /// The number of the flow, if that has arrived.
    pub(super) flow: Option<usize>,
    pub(super) len: usize,
    pub(super) is_garbled: bool,
    pub(super) error: Option<std::io::ErrorKind>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Received {
    Message {
        origin: ProcessId,
        number: usize,
    },
    Gap {
        origin: Option<NodeIndex>,
        /// `None` if the number of the missing messages is not known.
        count: Option<usize>,
    },
    Garbled,
}

/// A change that a watch of the members has reported.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) at: Duration,
    pub(super) node: NodeIndex,
    pub(super) old: Option<Shown>,
    pub(super) new: Option<Shown>,
    pub(super) is_restart: bool,
    pub(super) removal: Option<Removal>,
}

/// A member as a view shows it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Shown {
    pub(super) epoch: u64,
    /// `None` until its state has arrived.
    pub(super) digest: Option<Digest>,
    /// The process that has written the state, and the number of that write.
    pub(super) version: Option<(ProcessId, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Put {
    pub(super) begun_at: Duration,
    pub(super) must_succeed: bool,
    /// Whether two owners of its key had one name.
    pub(super) has_twins: bool,
    /// `None` until it has ended.
    pub(super) is_acked: Option<bool>,
}

pub(super) type Digest = [u8; 8];
pub(super) type Keys = BTreeMap<(NodeIndex, Box<str>), Digest>;

pub(super) const TOPICS: [&str; 2] = ["one", "two"];

impl History {
    /// Returns how often things happened, which shows what a run has tested.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        let mut add = |name, count: usize| counts.add(name, count as u64);
        for (_, result) in self.calls.values().flat_map(|call| &call.results) {
            add(if result.is_ok() { "calls" } else { "failed calls" }, 1);
        }
        add("calls to leavers", self.calls.values().filter(|call| call.is_to_leaver).count());
        add("calls without a conn", self.calls.values().filter(|call| call.is_unconnected).count());
        for open in &self.opens {
            add(if open.is_complete { "streams" } else { "failed streams" }, 1);
        }
        for put in &self.puts {
            add(if put.is_acked == Some(true) { "writes" } else { "failed writes" }, 1);
        }
        add("service calls", self.service_calls.len());
        for (process, lifetime) in &self.processes {
            add("restarts", usize::from(process.start > 0));
            add("crashes", usize::from(lifetime.ending == Some(Ending::Crashed)));
            add("leaves", usize::from(lifetime.ending == Some(Ending::Left)));
            add("drains", usize::from(lifetime.ending == Some(Ending::Drained)));
            add("changes of members", lifetime.changes.len());
            add("changes of the shared value", lifetime.merged.len());
            for (_, received) in lifetime.received.iter().flatten() {
                add(if matches!(received, Received::Gap { .. }) { "gaps" } else { "messages" }, 1);
            }
        }
        add("floods", self.recoveries.len());
        add("loaded runs", usize::from(self.load.is_some()));
        add("seconds", self.observed_at.as_secs() as usize);
        counts
    }

    /// Returns the processes that ran at the last observation.
    pub(super) fn running(&self) -> impl Iterator<Item = (ProcessId, &Lifetime, &Snapshot)> {
        let processes = self.processes.iter();
        processes.filter_map(|(id, lifetime)| Some((*id, lifetime, lifetime.snapshot.as_ref()?)))
    }

    /// Whether the last that a process has seen of a node is that its newest process has left.
    pub(super) fn has_seen_leave(&self, process: ProcessId, node: NodeIndex) -> bool {
        let newest = self.processes.keys().rfind(|other| other.node_index == node);
        let last = self.processes[&process].changes.iter().rfind(|change| change.node == node);
        let leave = last.filter(|change| change.removal == Some(Removal::Left));
        leave.and_then(|change| change.old?.version).is_some_and(|(left, _)| Some(&left) == newest)
    }

    /// Whether this is a `Lost` that no fault between the two nodes explains.
    pub(super) fn is_needless_loss(
        &self,
        from: ProcessId,
        to: NodeIndex,
        at: Duration,
        error: Option<ErrorKind>,
    ) -> bool {
        error == Some(ErrorKind::Lost) && !self.faults.allows_loss([from.node_index, to], at..at)
    }

    /// Whether a process had crashed or begun to leave at that time.
    pub(super) fn has_stopped(&self, process: ProcessId, at: Duration) -> bool {
        self.processes[&process].stopped_at.is_some_and(|stopped_at| stopped_at <= at)
    }
}

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}.{}", self.node_index, self.start)
    }
}
