//! The history of a run in progress, shared by all tasks that write it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::testing::Transports;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::{
    nodes::{NodeIndex, ProcessId, node::key},
    services::history::{History, Lane, Lifetime},
};

/// What all tasks of a run share.
pub(super) struct Run {
    /// The ids of all nodes that start at some time, by index.
    pub(super) ids: Vec<NodeId>,
    /// Their names. A node that replaces another one has its name.
    pub(super) names: Vec<String>,
    /// Whether all nodes listen for streams. Without one, a long message cannot be sent.
    pub(super) has_streams: bool,
    pub(super) is_loaded: bool,
    pub(super) is_idle: AtomicBool,
    history: Mutex<History>,
    began: Instant,
    numbers: AtomicU64,
}

/// What a scenario does to its nodes, which decides what they have to achieve.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Faulty,
    Loaded,
    Orderly,
}

/// Writes the history for one process.
#[derive(Clone)]
pub(super) struct Recorder {
    pub(super) run: Arc<Run>,
    pub(super) process: ProcessId,
}

impl Run {
    pub(super) fn new(names: Vec<String>, transports: &[Transports], kind: Kind) -> Self {
        let is_orderly = kind == Kind::Orderly;
        let ids = (0..names.len()).map(|index| key(index as NodeIndex).node()).collect();
        let history = Mutex::new(History { is_orderly, ..History::default() });
        Self {
            ids,
            names,
            has_streams: !transports.contains(&Transports::Datagram),
            is_loaded: kind == Kind::Loaded,
            is_idle: false.into(),
            history,
            began: Instant::now(),
            numbers: 0.into(),
        }
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns a number that is unique in the run.
    pub(super) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }

    pub(super) fn id(&self, index: NodeIndex) -> NodeId {
        self.ids[usize::from(index)]
    }

    pub(super) fn index(&self, node: NodeId) -> NodeIndex {
        let index = self.ids.iter().position(|id| *id == node);
        index.expect("invariant: only the nodes of the run are on its network") as NodeIndex
    }

    /// Whether operations have to succeed now, so that they must not be cut or be given too little time.
    pub(super) fn is_calm(&self) -> bool {
        let history = self.history();
        history.is_orderly || history.calm_at.is_some()
    }
}

impl Recorder {
    /// Reads or changes what is recorded of this process.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Lifetime) -> T) -> T {
        change(self.run.history().processes.entry(self.process).or_default())
    }

    /// Counts a run of a handler of streams.
    pub(super) fn count_accept(&self, from: NodeId, protocol: u8) -> u64 {
        let lane = Lane { from: self.run.index(from), to: self.process.node_index, protocol };
        let mut history = self.run.history();
        let count = history.accepts.entry(lane).or_default();
        *count += 1;
        u64::from(lane.from) << 48 | u64::from(protocol) << 32 | *count as u64
    }
}
