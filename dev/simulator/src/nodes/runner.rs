//! Runs a scenario.

use std::{
    collections::BTreeMap,
    mem,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::testing::{self, Link};
use tokio::{
    runtime::{Builder, Handle},
    task::{JoinSet, yield_now},
    time::{Instant, sleep_until},
};

use crate::{
    Counts,
    nodes::{
        check::rumor_delivery::REPAIR_TIMEOUT,
        clocks::Clocks,
        ground_truth::GroundTruth,
        log::{Cluster, ExitReason, LogEntry, LogEvent, MessageId, ProcessId},
        network_stats,
        node::{JoinAddrs, Node, NodeSetup, SharedContext, key, name},
        partitions::{Partition, Partitions},
        report::RunReport,
        scenario::{CrashKind, NodeIndex, RestartAddr, Scenario, Step},
        shared_log::SharedLog,
    },
};

/// Runs a scenario in virtual time, on a runtime of its own.
///
/// # Panics
/// If no runtime can be created, or if a node does not release its addresses.
#[must_use]
pub fn run(scenario: &Scenario) -> RunReport {
    let wakes = Arc::new(AtomicU64::new(0));
    let counter = wakes.clone();
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_park(move || _ = counter.fetch_add(1, Relaxed))
        .build()
        .expect("a runtime needs nothing but memory");
    let (log, tally) = runtime.block_on(async {
        let mut runner = Runner::new(scenario, wakes);
        runner.run_steps(scenario).await;
        runner.finish().await
    });
    RunReport { scenario: scenario.clone(), log, tally }
}

struct Runner {
    context: SharedContext,
    partitions: Partitions,
    began: Instant,
    nodes: BTreeMap<NodeIndex, Node>,
    /// The number of starts, the key and the cluster of each node.
    identities: BTreeMap<NodeIndex, (u16, NodeIndex, Cluster)>,
    clocks: Clocks,
    starts: usize,
    messages: u32,
    /// The nodes that are leaving.
    leaving: JoinSet<()>,
    link: Link,
    tally: Counts,
    wakes: Arc<AtomicU64>,
    logged_wakes: u64,
    last_tick: Instant,
    /// Whether any rumor was broadcast.
    has_rumors: bool,
}

impl Runner {
    fn new(scenario: &Scenario, wakes: Arc<AtomicU64>) -> Self {
        let hosts = testing::Cluster::new(scenario.seed).with_transports(scenario.transports);
        let network = hosts.network().clone();
        network.record(MAX_RECORDED_EVENTS);
        network.set_default_link(scenario.link);
        let (log, now) = (SharedLog::new(scenario), Instant::now());
        let context = SharedContext {
            hosts,
            seed: scenario.seed,
            preset: scenario.preset,
            log,
            join_addrs: JoinAddrs::default(),
        };
        Self {
            context,
            partitions: Partitions::new(network),
            began: now,
            nodes: BTreeMap::new(),
            identities: BTreeMap::new(),
            clocks: Clocks::new(),
            starts: 0,
            messages: 0,
            leaving: JoinSet::new(),
            link: scenario.link,
            tally: Counts::default(),
            wakes,
            has_rumors: false,
            logged_wakes: 0,
            last_tick: now,
        }
    }

    async fn run_steps(&mut self, scenario: &Scenario) {
        for index in 0..scenario.nodes {
            self.wait_until(self.began + u32::from(index) * STAGGER).await;
            self.add_node(index, Cluster::Ours, None).await;
        }
        for (at, step) in &scenario.steps {
            self.wait_until(self.began + *at).await;
            let is_done = self.run_step(step).await;
            if !is_done {
                self.write(LogEvent::StepSkipped(step.clone()));
            }
        }
        self.end_faults();
        self.settle().await;
    }

    fn write(&self, event: LogEvent) {
        self.context.log.write(event);
    }

    fn log_done(&self, step: &Step) -> bool {
        self.write(LogEvent::StepDone(step.clone()));
        true
    }

    async fn run_step(&mut self, step: &Step) -> bool {
        match step {
            Step::Partition(indexes) => {
                self.partition(step, Partition::Group(indexes.iter().copied().collect()))
            }
            Step::PartitionOneWay { from, to } => {
                self.partition(step, Partition::OneWay(*from, *to))
            }
            Step::Pause(index) => {
                self.nodes.contains_key(index) && self.partition(step, Partition::Paused(*index))
            }
            Step::Heal => {
                self.partitions.heal(|partition| {
                    matches!(partition, Partition::Group(_) | Partition::OneWay(..))
                });
                self.log_done(step)
            }
            Step::Resume(index) => {
                self.partitions.heal(|partition| *partition == Partition::Paused(*index));
                self.log_done(step)
            }
            Step::SetLinks(link) => {
                self.link = *link;
                self.context.hosts.network().set_default_link(*link);
                self.log_done(step)
            }
            Step::Crash(index, how) => self.crash(step, *index, *how).await,
            Step::Restart(index, addr) => self.restart(step, *index, *addr).await,
            Step::Leave(index) => self.leave(step, *index),
            Step::Join => self.join_new(step, None).await,
            Step::Clone(of) => self.nodes.contains_key(of) && self.join_new(step, Some(*of)).await,
            Step::StartForeignNode(at) => self.start_foreign_node(step, *at).await,
            Step::SetClock { node, by_seconds } => {
                self.clocks.set(*node, *by_seconds) && self.log_done(step)
            }
            Step::UpdateProfile(index) => self.update_profile(step, *index, None).await,
            Step::Rename { rival, holder } => {
                self.update_profile(step, *rival, Some(*holder)).await
            }
            Step::Send { from, to, count } => self.send(step, *from, *to, *count),
            Step::Request { from, to } => self.request(step, *from, *to),
            Step::Broadcast { from, count, len } => self.broadcast(step, *from, *count, *len).await,
            Step::Block(_)
            | Step::Unblock(_)
            | Step::SetLinksOf(..)
            | Step::Suspend(_)
            | Step::Drain(_)
            | Step::Replace(_)
            | Step::Forget(_)
            | Step::SetBandwidth(..)
            | Step::Flood(_)
            | Step::Idle => false,
        }
    }

    fn partition(&mut self, step: &Step, partition: Partition) -> bool {
        self.partitions.add(partition);
        self.log_done(step)
    }

    /// Adds a node, starts it for the first time and returns its index.
    async fn add_node(
        &mut self,
        key: NodeIndex,
        cluster: Cluster,
        host: Option<String>,
    ) -> NodeIndex {
        let index = self.identities.len() as NodeIndex;
        self.identities.insert(index, (0, key, cluster));
        let host = host.unwrap_or_else(|| name(index));
        self.start(index, host).await;
        index
    }

    async fn start(&mut self, index: NodeIndex, host: String) {
        let clock = self.clocks.start(index);
        let Some((start, key, cluster)) = self.identities.get_mut(&index) else { return };
        let process = ProcessId { node_index: index, start: *start };
        let setup = NodeSetup {
            process,
            key: *key,
            cluster: *cluster,
            host: host.clone(),
            serial: self.starts,
            clock,
        };
        *start += 1;
        self.starts += 1;
        self.partitions.assign_host(index, &host);
        let node = Node::start(setup, &self.context).await;
        self.nodes.insert(index, node);
    }

    async fn join_new(&mut self, step: &Step, key: Option<NodeIndex>) -> bool {
        self.log_done(step);
        let key = key.unwrap_or(self.identities.len() as NodeIndex);
        self.add_node(key, Cluster::Ours, None).await;
        true
    }

    async fn start_foreign_node(&mut self, step: &Step, at: NodeIndex) -> bool {
        let Some(host) = self.partitions.host(at).filter(|_| self.is_free(at)) else {
            return false;
        };
        let (host, key) = (host.clone(), self.identities.len() as NodeIndex);
        self.log_done(step);
        self.add_node(key, Cluster::Other, Some(host)).await;
        true
    }

    async fn crash(&mut self, step: &Step, index: NodeIndex, how: CrashKind) -> bool {
        let Some(node) = self.nodes.remove(&index) else { return false };
        self.log_done(step);
        if how == CrashKind::Machine {
            self.partitions.add(Partition::Dead(index));
        }
        self.write(LogEvent::Ended { process: node.process(), how: ExitReason::Crashed(how) });
        node.crash().await;
        // The task that held the endpoint releases it when it runs next.
        yield_now().await;
        true
    }

    /// Whether a node has ended, and no process that started later has its key.
    fn is_free(&self, index: NodeIndex) -> bool {
        let Some((starts, ..)) = self.identities.get(&index) else { return false };
        let process = ProcessId { node_index: index, start: starts - 1 };
        self.context.log.truth(|truth| {
            let state = truth.process(process).filter(|state| state.ended.is_some());
            state
                .and_then(|state| truth.latest(state.node))
                .is_some_and(|(last, _)| last == process)
        })
    }

    async fn restart(&mut self, step: &Step, index: NodeIndex, addr: RestartAddr) -> bool {
        let Some((starts, ..)) = self.identities.get(&index) else { return false };
        if !self.is_free(index) {
            return false;
        }
        let new_host = || format!("{}-{starts}", name(index));
        let host = match (addr, self.partitions.host(index)) {
            (RestartAddr::Same, Some(host)) => host.clone(),
            _ => new_host(),
        };
        self.log_done(step);
        self.start(index, host).await;
        true
    }

    fn leave(&mut self, step: &Step, index: NodeIndex) -> bool {
        let Some(node) = self.nodes.remove(&index) else { return false };
        self.log_done(step);
        let log = self.context.log.clone();
        self.leaving.spawn(async move {
            let (process, how) = (node.process(), ExitReason::Left(node.leave().await));
            node.close().await;
            log.write(LogEvent::Ended { process, how });
        });
        true
    }

    async fn update_profile(
        &mut self,
        step: &Step,
        index: NodeIndex,
        holder: Option<NodeIndex>,
    ) -> bool {
        let name = self.nodes.get(&holder.unwrap_or(index)).map(Node::name);
        let (Some(name), Some(node)) = (name, self.nodes.get_mut(&index)) else { return false };
        self.context.log.write(LogEvent::StepDone(step.clone()));
        node.update_profile(&name, &self.context).await;
        true
    }

    fn message_id(&mut self, from: NodeIndex, to: NodeIndex) -> Option<MessageId> {
        let from = self.nodes.get(&from)?.process();
        let to = key(self.identities.get(&to)?.1).node();
        self.messages += 1;
        Some(MessageId { from, to, number: self.messages })
    }

    fn send(&mut self, step: &Step, from: NodeIndex, to: NodeIndex, count: u8) -> bool {
        for _ in 0..count {
            let Some(id) = self.message_id(from, to) else { return false };
            self.nodes.get(&from).iter().for_each(|node| node.send(id));
        }
        self.log_done(step)
    }

    async fn broadcast(&mut self, step: &Step, from: NodeIndex, count: u8, len: u16) -> bool {
        let Some(node) = self.nodes.get_mut(&from) else { return false };
        for _ in 0..count {
            node.broadcast(len).await;
        }
        self.has_rumors = true;
        self.log_done(step)
    }

    fn request(&mut self, step: &Step, from: NodeIndex, to: NodeIndex) -> bool {
        let Some(id) = self.message_id(from, to) else { return false };
        self.nodes.get_mut(&from).into_iter().for_each(|node| node.request(id));
        self.log_done(step)
    }

    /// Ends all faults of the network.
    fn end_faults(&mut self) {
        let indexes: Vec<NodeIndex> = self.identities.keys().copied().collect();
        self.partitions.heal(|partition| !matches!(partition, Partition::Dead(_)));
        indexes.into_iter().for_each(|index| _ = self.log_done(&Step::Resume(index)));
        self.log_done(&Step::Heal);
        let (latency, jitter) =
            (self.link.latency.min(MAX_FINAL_LATENCY), self.link.jitter.min(MAX_FINAL_LATENCY));
        let link = Link { latency, jitter, ..Link::default() };
        self.context.hosts.network().set_default_link(link);
        self.log_done(&Step::SetLinks(link));
    }

    /// Waits until all nodes have agreed for a while, or until they should have.
    async fn settle(&mut self) {
        let timeout = self.context.log.truth(|truth| truth.convergence_timeout());
        // Missing rumors are repaired only once all members know each other.
        let required = if self.has_rumors { REPAIR_TIMEOUT + 2 * TICK } else { AGREEMENT_TIME };
        let (until, mut agreed_for) = (Instant::now() + timeout + required, Duration::ZERO);
        while Instant::now() < until && agreed_for < required {
            self.wait_until(Instant::now() + TICK).await;
            // Another process may still tell two processes with one key of each other.
            let agrees = |truth: &GroundTruth| {
                truth.disagreement().is_none() && truth.duplicate_keys().is_empty()
            };
            let agrees = self.context.log.truth(agrees);
            let is_quiet = agrees && self.leaving.is_empty();
            agreed_for = if is_quiet { agreed_for + TICK } else { Duration::ZERO };
        }
    }

    /// Waits, and logs statistics every second.
    async fn wait_until(&mut self, until: Instant) {
        while self.last_tick + TICK <= until {
            sleep_until(self.last_tick + TICK).await;
            self.last_tick += TICK;
            self.tick().await;
        }
        sleep_until(until).await;
    }

    async fn tick(&mut self) {
        for event in self.context.hosts.network().take_events() {
            network_stats::count(&event, &mut self.tally);
        }
        let wakes = self.wakes.load(Relaxed);
        let before = mem::replace(&mut self.logged_wakes, wakes);
        self.write(LogEvent::Wakes(wakes - before));
        while self.leaving.try_join_next().is_some() {}
        self.nodes.values().for_each(Node::measure);
        self.stop_replaced().await;
    }

    /// Closes the nodes that know that another process has their key.
    async fn stop_replaced(&mut self) {
        let replaced = self.nodes.iter().filter(|(_, node)| node.is_replaced());
        let replaced: Vec<NodeIndex> = replaced.map(|(index, _)| *index).collect();
        for index in replaced {
            let Some(node) = self.nodes.remove(&index) else { continue };
            self.write(LogEvent::Ended { process: node.process(), how: ExitReason::Replaced });
            node.close().await;
        }
    }

    async fn finish(mut self) -> (Vec<LogEntry>, Counts) {
        self.write(LogEvent::ObservationEnded);
        while self.leaving.join_next().await.is_some() {}
        for node in self.nodes.values_mut() {
            node.stop_observing().await;
        }
        for (_, node) in mem::take(&mut self.nodes) {
            self.write(LogEvent::Ended { process: node.process(), how: ExitReason::Closed });
            node.close().await;
        }
        self.tick().await;
        self.tally.add("events missed", self.context.hosts.network().events_overflowed());
        // Tasks that were ended are gone after the next yield.
        yield_now().await;
        self.write(LogEvent::TasksLeft { tasks: Handle::current().metrics().num_alive_tasks() });
        (self.context.log.take(), self.tally)
    }
}

/// The time between the first starts of two nodes.
const STAGGER: Duration = Duration::from_millis(100);
/// The number of network events that are kept between two ticks.
const MAX_RECORDED_EVENTS: usize = 1 << 20;
const TICK: Duration = Duration::from_secs(1);
/// The maximum latency and jitter of links after all faults have ended.
const MAX_FINAL_LATENCY: Duration = Duration::from_millis(20);
/// How long all nodes must agree before a run ends.
const AGREEMENT_TIME: Duration = Duration::from_secs(3);
