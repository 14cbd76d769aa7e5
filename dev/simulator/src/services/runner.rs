//! Runs a scenario while each node works.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{
    Addr, Admission, Node,
    testing::{Cluster, Link, Transports},
};
use rumormill_kv::Store;
use tokio::{
    runtime::{Builder, Handle},
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep_until, timeout},
};

use crate::{
    fault_log::FaultLog,
    nodes::{
        Bandwidth, CrashKind, NodeIndex, ProcessId, RestartAddr, Scenario, Step,
        clocks::Clocks,
        node::{key, name},
        partitions::{Partition, Partitions},
    },
    services::{
        check,
        history::{Ending, History, Load},
        links::Links,
        panics,
        process::Process,
        random::{fork, pause},
        recorder::{Kind, Recorder, Run},
        spans,
        workload::{flood, store},
    },
};

/// Runs a scenario in virtual time, on a runtime of its own. Steps that copy keys, change profiles, start
/// foreign nodes or send single messages are skipped.
///
/// # Panics
/// If no runtime can be created, or if a node does not release its addresses.
#[must_use]
pub fn run(scenario: &Scenario) -> History {
    let history = run_once(scenario);
    if kind(scenario) != Kind::Loaded {
        return history;
    }
    let mut quick = scenario.clone();
    let mut bandwidths = BTreeMap::new();
    for (_, step) in &mut quick.steps {
        if let Step::SetBandwidth(index, bandwidth) = step {
            bandwidths.insert(*index, mem::take(bandwidth));
        }
    }
    let quick = run_once(&quick);
    let has_streams = |index: &NodeIndex| transports(scenario, *index) != Transports::Datagram;
    let load = Load {
        is_reliable: history.traffic.keys().all(has_streams),
        bandwidths,
        quick_traffic: quick.traffic,
        quick_calm_at: quick.calm_at.unwrap_or_default(),
    };
    History { load: Some(load), ..history }
}

fn run_once(scenario: &Scenario) -> History {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    let panics_before = panics::count();
    let runtime = runtime.expect("a runtime needs nothing but memory");
    let all_steps = async {
        let mut runner = Runner::new(scenario);
        runner.run_steps().await;
        runner.end_faults().await;
        runner.settle().await;
        runner.finish().await
    };
    let (history, nested_span) = spans::watch(move || runtime.block_on(all_steps));
    History { panics: panics::count() - panics_before, nested_span, ..history }
}

struct Runner<'a> {
    scenario: &'a Scenario,
    run: Arc<Run>,
    rng: StdRng,
    cluster: Cluster,
    partitions: Partitions,
    links: Links,
    clocks: Clocks,
    /// When the times of the steps begin. Waiting for a leave puts it off.
    began: Instant,
    /// For each node that has started, how often, and its last address.
    starts: BTreeMap<NodeIndex, (u16, Addr)>,
    running: BTreeMap<NodeIndex, Process>,
    leaving: BTreeMap<NodeIndex, Leaving>,
    floods: JoinSet<()>,
    /// The stores of all processes. One that has ended keeps what it had.
    stores: Vec<(Recorder, Store)>,
}

struct Leaving {
    node: Arc<Node>,
    recorder: Recorder,
    task: JoinHandle<()>,
}

impl<'a> Runner<'a> {
    fn new(scenario: &'a Scenario) -> Self {
        let names = names(scenario);
        let indexes = 0..names.len() as NodeIndex;
        let transports: Vec<_> = indexes.map(|index| transports(scenario, index)).collect();
        let cluster = Cluster::new(scenario.seed);
        cluster.network().set_default_link(scenario.link);
        Self {
            scenario,
            run: Arc::new(Run::new(names, &transports, kind(scenario))),
            rng: StdRng::seed_from_u64(scenario.seed),
            partitions: Partitions::new(cluster.network().clone()),
            cluster,
            links: Links::new(scenario.link),
            clocks: Clocks::new(),
            began: Instant::now(),
            starts: BTreeMap::new(),
            running: BTreeMap::new(),
            leaving: BTreeMap::new(),
            floods: JoinSet::new(),
            stores: Vec::new(),
        }
    }

    async fn run_steps(&mut self) {
        self.run.history().faults = FaultLog::new(self.scenario.link);
        for index in 0..self.scenario.nodes {
            self.start(index, name(index)).await;
        }
        for (at, step) in &self.scenario.steps {
            sleep_until(self.began + *at).await;
            self.run_step(step).await;
            self.run.history().faults.add(self.run.now(), step);
        }
    }

    async fn run_step(&mut self, step: &Step) {
        match step {
            Step::Crash(index, how) => {
                if *how == CrashKind::Machine && self.running.contains_key(index) {
                    self.partitions.add(Partition::Dead(*index));
                }
                if let Some(process) = self.stop(*index) {
                    process.end(Ending::Crashed).await;
                }
            }
            Step::Leave(index) => self.leave(*index, Ending::Left),
            Step::Drain(index) => self.leave(*index, Ending::Drained),
            Step::Restart(index, addr) => self.restart(*index, *addr).await,
            Step::Join | Step::Replace(_) => {
                let index = self.starts.len() as NodeIndex;
                self.start(index, name(index)).await;
            }
            Step::Suspend(index) => self.running.get(index).into_iter().for_each(Process::suspend),
            Step::Resume(index) => {
                self.running.get(index).into_iter().for_each(Process::resume);
                self.partitions.heal(|partition| *partition == Partition::Paused(*index));
            }
            Step::Forget(index) => {
                if let Some(process) = self.running.get(index) {
                    tokio::spawn(forget_departed(process.node.clone()));
                }
            }
            Step::SetClock { node, by_seconds } => {
                self.clocks.set(*node, *by_seconds);
                self.run.history().set_back.extend((*by_seconds < 0).then_some(*node));
            }
            Step::Flood(flood) => {
                if let Some(process) = self.running.get(&flood.from) {
                    self.floods.spawn(flood::run(process.workload.clone(), *flood));
                }
            }
            Step::Idle => self.run.is_idle.store(true, Relaxed),
            _ => self.change_network(step),
        }
    }

    fn change_network(&mut self, step: &Step) {
        let of_pairs = |pairs: &[_]| Partition::Pairs(pairs.iter().copied().collect());
        match step {
            Step::Partition(indexes) => {
                self.partitions.add(Partition::Group(indexes.iter().copied().collect()));
            }
            Step::PartitionOneWay { from, to } => {
                self.partitions.add(Partition::OneWay(*from, *to));
            }
            Step::Pause(index) => self.partitions.add(Partition::Paused(*index)),
            Step::Block(pairs) => self.partitions.add(of_pairs(pairs)),
            Step::Unblock(pairs) => {
                let ended = of_pairs(pairs);
                self.partitions.heal(|partition| *partition == ended);
            }
            Step::Heal => self
                .partitions
                .heal(|partition| !matches!(partition, Partition::Paused(_) | Partition::Dead(_))),
            Step::SetLinks(link) => self.links.all = *link,
            Step::SetLinksOf(index, Some(link)) => _ = self.links.of_nodes.insert(*index, *link),
            Step::SetLinksOf(index, None) => _ = self.links.of_nodes.remove(index),
            Step::SetBandwidth(index, limit) => _ = self.links.bandwidths.insert(*index, *limit),
            _ => return,
        }
        self.links.apply(self.cluster.network(), self.partitions.hosts());
    }

    async fn start(&mut self, index: NodeIndex, host: String) {
        // So that the addresses are free, and the epoch is another one.
        pause(Duration::from_millis(1)).await;
        self.partitions.assign_host(index, &host);
        self.links.apply(self.cluster.network(), self.partitions.hosts());
        let cluster = mem::replace(&mut self.cluster, Cluster::new(0));
        self.cluster = cluster.with_transports(transports(self.scenario, index));
        let builder = self.cluster.builder(&host, Admission::Open);
        let mut builder = builder
            .expect("invariant: each scheme has one transport")
            .name(&self.run.names[usize::from(index)])
            .identity(key(index))
            .preset(self.scenario.preset)
            .join_all(self.join_addrs(index))
            .simulated(self.rng.random(), self.clocks.start(index));
        if is_orderly(self.scenario) {
            builder = builder.set("leave.deadline", ORDERLY_LEAVE_DEADLINE);
        }
        let start = self.starts.get(&index).map_or(0, |(starts, _)| *starts);
        let process = ProcessId { node_index: index, start };
        let recorder = Recorder { run: self.run.clone(), process };
        let client = self.cluster.builder(&host, Admission::Open);
        let client = client.expect("invariant: each scheme has one transport");
        let client = client.preset(self.scenario.preset);
        let process = Process::start(builder, client, recorder.clone(), fork(&mut self.rng)).await;
        self.stores.push((recorder, process.workload.store.clone()));
        self.starts.insert(index, (start + 1, process.node.addresses().remove(0)));
        self.running.insert(index, process);
    }

    /// Returns the address of the first node, and those of up to two running ones.
    fn join_addrs(&mut self, index: NodeIndex) -> Vec<Addr> {
        let first = if index == 0 { self.running.keys().next_back().copied() } else { Some(0) };
        let mut others = self.running.keys().copied().filter(|other| Some(*other) != first);
        let is_certain = !self.running.contains_key(&0) && is_orderly(self.scenario);
        let certain = if is_certain { others.next() } else { None };
        let random = others.filter(|_| self.rng.random_bool(0.4)).take(2);
        let contacts = first.into_iter().chain(certain).chain(random);
        contacts.map(|other| self.starts[&other].1.clone()).collect()
    }

    fn stop(&mut self, index: NodeIndex) -> Option<Process> {
        let mut process = self.running.remove(&index)?;
        process.stop();
        Some(process)
    }

    fn leave(&mut self, index: NodeIndex, how: Ending) {
        let Some(process) = self.stop(index) else { return };
        let node = process.node.clone();
        let recorder = process.workload.recorder.clone();
        self.leaving
            .insert(index, Leaving { node, recorder, task: tokio::spawn(process.end(how)) });
    }

    /// Starts a node again. A process of it that is still leaving is killed, unless the run is orderly.
    async fn restart(&mut self, index: NodeIndex, addr: RestartAddr) {
        let starts = self.starts.get(&index).filter(|_| !self.running.contains_key(&index));
        let Some(&(starts, _)) = starts else { return };
        if let Some(mut leaving) = self.leaving.remove(&index) {
            if is_orderly(self.scenario) {
                let since = Instant::now();
                _ = timeout(SETTLE_TIMEOUT, &mut leaving.task).await;
                self.began += since.elapsed();
            }
            leaving.recorder.with(|lifetime| _ = lifetime.ending.get_or_insert(Ending::Crashed));
            leaving.node.crash().await;
        }
        // All nodes join by the first one, which therefore keeps its address.
        let is_moved = addr == RestartAddr::New && index != 0;
        let same = self.partitions.host(index).filter(|_| !is_moved).cloned();
        self.start(index, same.unwrap_or_else(|| format!("{}-{starts}", name(index)))).await;
    }

    async fn end_faults(&mut self) {
        self.run.is_idle.store(true, Relaxed);
        self.partitions.heal(|partition| !matches!(partition, Partition::Dead(_)));
        self.running.values().for_each(Process::resume);
        let Link { latency, jitter, .. } = self.scenario.link;
        self.links.all = Link { latency, jitter, ..Link::default() };
        self.links.of_nodes.clear();
        if !self.run.is_loaded {
            self.lift_bandwidths();
        }
        self.links.apply(self.cluster.network(), self.partitions.hosts());
        self.restart(0, RestartAddr::Same).await;
        while self.floods.join_next().await.is_some() {}
    }

    fn lift_bandwidths(&mut self) {
        self.links.bandwidths.values_mut().for_each(|limit| *limit = Bandwidth::default());
        self.links.apply(self.cluster.network(), self.partitions.hosts());
    }

    /// Waits until the nodes agree, makes the last operations, and waits for their effects.
    async fn settle(&mut self) {
        let has_converged = self.observe_until(check::has_converged, AGREEMENT_TIME).await;
        let traffic = self.running.iter().map(|(index, process)| (*index, process.traffic()));
        self.run.history().traffic = traffic.collect();
        if !has_converged {
            return;
        }
        self.lift_bandwidths();
        self.run.history().calm_at = Some(self.run.now());
        let indexes: Vec<NodeIndex> = self.running.keys().copied().collect();
        for process in self.running.values() {
            process.workload.finish(&indexes, &mut self.rng).await;
        }
        pause(CALM_TIME).await;
        self.observe_until(check::is_complete, Duration::ZERO).await;
    }

    /// Observes the processes until `is_done` has held for some time. Returns false after a timeout.
    async fn observe_until(&self, is_done: fn(&History) -> bool, required: Duration) -> bool {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        let mut done_since = None;
        while Instant::now() < deadline {
            self.observe();
            if !is_done(&self.run.history()) {
                done_since = None;
            } else if done_since.get_or_insert_with(Instant::now).elapsed() >= required {
                return true;
            }
            pause(OBSERVATION_INTERVAL).await;
        }
        self.observe();
        false
    }

    fn observe(&self) {
        let puts = self.run.history().puts.len();
        for (recorder, store) in &self.stores {
            let running = self.running.get(&recorder.process.node_index);
            let running =
                running.filter(|other| other.workload.recorder.process == recorder.process);
            let snapshot = running.map(Process::snapshot);
            recorder.with(|lifetime| {
                lifetime.stored = store::stored(store, puts);
                lifetime.snapshot = snapshot;
            });
        }
        let mut history = self.run.history();
        history.observed_at = self.run.now();
        let joined_at = history.joined_at.unwrap_or(history.observed_at);
        history.joined_at = check::has_joined(&history).then_some(joined_at);
    }

    /// Ends all processes, and counts the tasks that outlive them.
    async fn finish(mut self) -> History {
        let history = self.run.history().clone();
        for index in 0..self.starts.len() as NodeIndex {
            if let Some(process) = self.stop(index) {
                process.end(Ending::Crashed).await;
            }
        }
        drop(self);
        pause(TASKS_TIMEOUT).await;
        History { tasks_left: Handle::current().metrics().num_alive_tasks(), ..history }
    }
}

/// Returns the names of all nodes that start at some time, by index.
fn names(scenario: &Scenario) -> Vec<String> {
    let mut names: Vec<String> = (0..scenario.nodes).map(name).collect();
    for (_, step) in &scenario.steps {
        match step {
            Step::Join => names.push(name(names.len() as NodeIndex)),
            Step::Replace(index) => names.push(name(*index)),
            _ => (),
        }
    }
    names
}

fn kind(scenario: &Scenario) -> Kind {
    let is_load = |(_, step): &(Duration, Step)| match step {
        Step::SetBandwidth(_, Bandwidth { up, down }) => {
            up.iter().chain(down).all(|rate| rate.get() >= MIN_BYTES_PER_SECOND)
        }
        _ => matches!(step, Step::Flood(_) | Step::Join | Step::Idle),
    };
    if is_orderly(scenario) {
        Kind::Orderly
    } else if has_good_links(scenario) && scenario.steps.iter().all(is_load) {
        Kind::Loaded
    } else {
        Kind::Faulty
    }
}

fn has_good_links(scenario: &Scenario) -> bool {
    let Link { latency, jitter, .. } = scenario.link;
    scenario.link == Link { latency, jitter, ..Link::default() }
}

/// Whether the links are good, and nodes only join, or leave and restart one at a time.
fn is_orderly(scenario: &Scenario) -> bool {
    let mut away = None;
    let is_orderly = |(_, step): &(Duration, Step)| match step {
        Step::Leave(index) | Step::Drain(index) => away.replace(*index).is_none(),
        Step::Restart(index, _) => away.take() == Some(*index),
        _ => matches!(step, Step::Join | Step::Idle),
    };
    has_good_links(scenario) && scenario.steps.iter().all(is_orderly)
}

/// Returns the transports of a node. With both and an odd seed, some nodes listen on only one of them.
fn transports(scenario: &Scenario, index: NodeIndex) -> Transports {
    if scenario.transports == Transports::Both && scenario.seed % 2 == 1 {
        [Transports::Both, Transports::Stream, Transports::Datagram][usize::from(index) % 3]
    } else {
        scenario.transports
    }
}

async fn forget_departed(node: Arc<Node>) {
    for member in node.gossip().members() {
        // Live members are refused.
        _ = node.gossip().forget(member.node).await;
    }
}

/// The slowest link on which useful work has to go on. A slower one is a fault.
const MIN_BYTES_PER_SECOND: u64 = 125_000;
/// Longer than any handler or stream of an orderly run.
const ORDERLY_LEAVE_DEADLINE: &str = "20s";
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(2);
/// How long all nodes must agree before the last operations.
const AGREEMENT_TIME: Duration = Duration::from_secs(2);
/// How long the nodes run at least after that, in which no member may fail.
const CALM_TIME: Duration = Duration::from_secs(12);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(240);
const TASKS_TIMEOUT: Duration = Duration::from_secs(600);
