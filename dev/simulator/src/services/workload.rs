//! What each process does until it stops: operations of each kind, at random times.

pub(super) mod calls;
pub(super) mod flood;
pub(super) mod items;
pub(super) mod service_calls;
pub(super) mod state;
pub(super) mod store;
pub(super) mod streams;
pub(super) mod topics;

use std::{
    sync::{Arc, OnceLock, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use rand::{RngExt, rngs::StdRng};
use rumormill::{
    Client, Member, Node, Owners, Topic,
    gossip::MemberStatus,
    protocol::Protocols,
    state::{ClusterState, Shared},
};
use rumormill_kv::Store;

use crate::{
    nodes::NodeIndex,
    services::{
        history::{Lane, Open, TOPICS},
        random::{fork, pause},
        recorder::Recorder,
    },
};

/// The handles with which a process works. They do not keep its node running.
#[derive(Clone)]
pub(super) struct Workload {
    pub(super) recorder: Recorder,
    pub(super) node: Weak<Node>,
    pub(super) protocols: Protocols,
    /// A client beside the node, which makes some of the calls.
    pub(super) client: Arc<OnceLock<Client>>,
    pub(super) state: ClusterState,
    pub(super) owners: Owners,
    pub(super) topics: [Topic; TOPICS.len()],
    pub(super) shared: Shared<state::Items>,
    pub(super) store: Store,
}

#[derive(Clone, Copy)]
enum Operation {
    Call,
    Stream,
    Publish,
    Update,
    Merge,
    Put,
    ServiceCall,
}

impl Workload {
    /// Starts a task for each kind of operation.
    pub(super) fn start(&self, rng: &mut StdRng) {
        for (operation, in_small, in_large) in RATES {
            let per_second = match operation {
                // Their bytes would hide what the other operations waste.
                Operation::Stream if self.recorder.run.is_loaded => 1,
                _ if self.is_large() => in_large,
                _ => in_small,
            };
            tokio::spawn(self.clone().repeat(operation, per_second, fork(rng)));
        }
    }

    /// Makes the operations that show that all works again. `running` are the nodes that run.
    pub(super) async fn finish(&self, running: &[NodeIndex], rng: &mut StdRng) {
        for topic in 0..TOPICS.len() {
            topics::publish(self, topic, 0).await;
        }
        // The first node queries all, and each other one a few.
        let is_first = running.first() == Some(&self.recorder.process.node_index);
        let share = if is_first { 1.0 } else { (6.0 / running.len() as f64).min(1.0) };
        let targets = running.iter().copied().filter(|_| rng.random_bool(share)).collect();
        calls::call(self, targets, rng);
        streams::open(self, running[rng.random_range(0..running.len())], fork(rng));
        store::put(self);
        service_calls::call(self, rng);
    }

    /// Whether an operation on a node has to succeed, if it begins now.
    fn must_succeed(&self, to: NodeIndex) -> bool {
        let run = &self.recorder.run;
        let has_agreed = run.history().calm_at.is_some();
        let is_ready = || self.state.view().get(run.id(to)).is_some_and(Member::is_ready);
        has_agreed || (run.is_calm() && is_ready())
    }

    /// Records that a stream is opened now. Returns its number.
    fn record_open(&self, to: NodeIndex, protocol: u8) -> usize {
        let Recorder { run, process } = &self.recorder;
        let open = Open {
            from: *process,
            lane: Lane { from: process.node_index, to, protocol },
            begun_at: run.now(),
            must_succeed: self.must_succeed(to),
            error: None,
            is_complete: false,
            ended_at: None,
        };
        let mut history = run.history();
        history.opens.push(open);
        history.opens.len() - 1
    }

    /// Whether this node lists the newest process of another one as left. `forget` ends that.
    fn knows_leave(&self, to: NodeIndex) -> bool {
        let Recorder { run, process } = &self.recorder;
        let has_seen_leave = run.history().has_seen_leave(*process, to);
        let Some(node) = self.node.upgrade().filter(|_| has_seen_leave) else { return false };
        let mut members = node.gossip().members().into_iter();
        members.any(|member| member.node == run.id(to) && member.status() == MemberStatus::Left)
    }

    /// Whether this node is still running, and has no conn to another one.
    fn lacks_conn(&self, to: NodeIndex) -> bool {
        let to = self.recorder.run.id(to);
        let lacks =
            |node: &Node| node.id() != to && node.endpoint().internals().live_session(to).is_none();
        self.node.upgrade().as_deref().is_some_and(lacks)
    }

    fn nodes(&self) -> NodeIndex {
        self.recorder.run.ids.len() as NodeIndex
    }

    fn is_large(&self) -> bool {
        self.nodes() > MAX_SMALL_CLUSTER
    }

    /// Repeats an operation so often that all nodes together make it `per_second` times.
    async fn repeat(self, operation: Operation, per_second: u64, mut rng: StdRng) {
        let max_pause_ms = 2000 * u64::from(self.nodes()) / per_second;
        loop {
            pause(Duration::from_millis(rng.random_range(1..=max_pause_ms))).await;
            let has_stopped = self.recorder.with(|lifetime| lifetime.stopped_at.is_some());
            if has_stopped || self.recorder.run.is_idle.load(Relaxed) {
                return;
            }
            if !self.recorder.with(|lifetime| lifetime.is_suspended) {
                self.make(operation, &mut rng).await;
            }
        }
    }

    async fn make(&self, operation: Operation, rng: &mut StdRng) {
        let max_burst = if self.is_large() { 8 } else { 30 };
        let burst = 0..if rng.random_bool(0.05) { rng.random_range(2..=max_burst) } else { 1 };
        let to = rng.random_range(0..self.nodes());
        match operation {
            Operation::Call if rng.random_bool(0.1) => {
                let share = (4.0 / f64::from(self.nodes())).min(0.8);
                let targets = (0..self.nodes()).filter(|_| rng.random_bool(share)).collect();
                calls::call(self, targets, rng);
            }
            Operation::Call => burst.for_each(|_| calls::call(self, vec![to], rng)),
            Operation::Stream if self.recorder.run.history().opens.len() % 4 == 3 => {
                items::call(self, to, fork(rng));
            }
            Operation::Stream => streams::open(self, to, fork(rng)),
            Operation::Publish => {
                let run = &self.recorder.run;
                let must_fit_datagram = run.is_calm() && !run.has_streams;
                let max_len = if self.is_large() || must_fit_datagram { 10_000 } else { 100_000 };
                for _ in burst {
                    let len = if rng.random_bool(0.02) { rng.random_range(0..max_len) } else { 9 };
                    topics::publish(self, rng.random_range(0..TOPICS.len()), len).await;
                }
            }
            Operation::Update => burst.for_each(|_| state::update(self, rng)),
            Operation::Merge => state::merge(self),
            Operation::Put => store::put(self),
            Operation::ServiceCall => burst.for_each(|_| service_calls::call(self, rng)),
        }
    }
}

/// How often a small and a large cluster make each operation in a second.
const RATES: [(Operation, u64, u64); 7] = [
    (Operation::Call, 12, 12),
    (Operation::Stream, 5, 5),
    (Operation::Publish, 8, 3),
    (Operation::Update, 5, 3),
    (Operation::Merge, 3, 1),
    (Operation::Put, 3, 1),
    (Operation::ServiceCall, 3, 3),
];
const MAX_SMALL_CLUSTER: NodeIndex = 14;
