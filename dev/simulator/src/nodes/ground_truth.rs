//! The real state of a run, whatever the nodes believe. It follows from the log alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill::config;
use rumormill_gossip::{Config, Event, MemberStatus, Version};
use rumormill_transport_api::NodeId;
use rumormill_transport_mem::Link;

use crate::{
    fault_log::FaultLog,
    nodes::{
        log::{Cluster, ExitReason, LogEntry, LogEvent, MemberView, ProcessId, START_MILLIS},
        scenario::{NodeIndex, Scenario, Step},
    },
};

/// The real state at one moment of a run.
#[derive(Clone, Debug)]
pub struct GroundTruth {
    config: Config,
    now: Duration,
    processes: BTreeMap<ProcessId, ProcessState>,
    views: BTreeMap<ProcessId, BTreeMap<NodeId, MemberView>>,
    /// When a process first listed a member with this epoch.
    epochs: BTreeMap<(NodeId, u64), Duration>,
    network: NetworkState,
    faults: FaultLog,
    /// Whether at some time no more processes ran than had crashed.
    had_crashed_majority: bool,
    is_over: bool,
}

/// The state of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessState {
    /// The id of its key.
    pub node: NodeId,
    /// Its cluster.
    pub cluster: Cluster,
    /// When it started.
    pub from: Duration,
    /// Since when it is leaving.
    pub leaving: Option<Duration>,
    /// Since when it knows that another process has its key.
    pub replaced: Option<Duration>,
    /// When and how it ended.
    pub ended: Option<(Duration, ExitReason)>,
}

/// The faults of the network.
#[derive(Clone, Debug)]
struct NetworkState {
    partitions: u32,
    paused: BTreeSet<NodeIndex>,
    link: Link,
    calm_since: Option<Duration>,
}

impl GroundTruth {
    /// Creates the state before the first entry.
    #[must_use]
    pub fn new(scenario: &Scenario) -> Self {
        let mut truth = Self {
            config: config::Settings::open("", scenario.preset).gossip,
            now: Duration::ZERO,
            processes: BTreeMap::new(),
            views: BTreeMap::new(),
            epochs: BTreeMap::new(),
            network: NetworkState {
                partitions: 0,
                paused: BTreeSet::new(),
                link: scenario.link,
                calm_since: None,
            },
            faults: FaultLog::new(scenario.link),
            had_crashed_majority: false,
            is_over: false,
        };
        truth.update_calm_since();
        truth
    }

    /// Applies the next log entry.
    pub fn apply(&mut self, entry: &LogEntry) {
        self.now = entry.at;
        match &entry.event {
            LogEvent::StepDone(step) => self.step(step),
            LogEvent::Started { process, node, cluster } => {
                let (node, cluster, from) = (*node, *cluster, entry.at);
                let state = ProcessState {
                    node,
                    cluster,
                    from,
                    leaving: None,
                    replaced: None,
                    ended: None,
                };
                self.processes.insert(*process, state);
                self.update_calm_since();
            }
            LogEvent::Ended { process, how } => self.end(*process, *how),
            LogEvent::MemberChanged { process, member } => {
                self.epochs.entry((member.node, member.version.epoch)).or_insert(entry.at);
                self.views.entry(*process).or_default().insert(member.node, *member);
            }
            LogEvent::MemberEvent { process, event: Event::IdentityConflict { .. } } => {
                if let Some(state) = self.processes.get_mut(process) {
                    state.replaced = Some(entry.at);
                }
                self.update_calm_since();
            }
            LogEvent::MemberRemoved { process, node } => {
                self.views.entry(*process).or_default().remove(node);
            }
            LogEvent::ObservationEnded => self.is_over = true,
            _ => (),
        }
    }

    fn end(&mut self, process: ProcessId, how: ExitReason) {
        if let Some(state) = self.processes.get_mut(&process) {
            state.ended.get_or_insert((self.now, how));
        }
        self.network.paused.remove(&process.node_index);
        self.had_crashed_majority |= self.running().count() <= self.crashed();
        self.update_calm_since();
    }

    fn step(&mut self, step: &Step) {
        self.faults.add(self.now, step);
        let network = &mut self.network;
        match step {
            Step::Partition(_) | Step::PartitionOneWay { .. } => network.partitions += 1,
            Step::Heal => network.partitions = 0,
            Step::Pause(index) => _ = network.paused.insert(*index),
            Step::Resume(index) => _ = network.paused.remove(index),
            Step::SetLinks(link) => network.link = *link,
            Step::Leave(index) => self.leave(*index),
            _ => return,
        }
        self.update_calm_since();
    }

    fn leave(&mut self, index: NodeIndex) {
        let now = self.now;
        let of_slot = self.processes.iter_mut().filter(|(process, _)| process.node_index == index);
        if let Some((_, state)) = of_slot.last() {
            state.leaving = Some(now);
        }
    }

    fn update_calm_since(&mut self) {
        let NetworkState { partitions, paused, link, .. } = &self.network;
        let is_clear = *partitions == 0 && paused.is_empty() && self.duplicate_keys().is_empty();
        let is_calm = is_clear && is_reliable(link, &self.config);
        let since = is_calm.then(|| self.network.calm_since.unwrap_or(self.now));
        self.network.calm_since = since;
    }

    pub(crate) fn faults(&self) -> &FaultLog {
        &self.faults
    }

    /// Returns the time of the last entry.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Returns the configuration of membership.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Whether the observation has ended, so that all later entries belong to the shutdown.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns since when all links are good and no two processes have one key; `None` if this is
    /// not so.
    #[must_use]
    pub fn calm_since(&self) -> Option<Duration> {
        self.network.calm_since
    }

    /// Whether a process knows that another one has its key.
    #[must_use]
    pub fn is_replaced(&self, process: ProcessId) -> bool {
        self.processes.get(&process).is_some_and(|state| state.replaced.is_some())
    }

    /// Returns all processes so far.
    pub fn processes(&self) -> impl Iterator<Item = (ProcessId, &ProcessState)> {
        self.processes.iter().map(|(process, state)| (*process, state))
    }

    /// Returns the state of a process.
    #[must_use]
    pub fn process(&self, process: ProcessId) -> Option<&ProcessState> {
        self.processes.get(&process)
    }

    /// Returns the processes that run, and neither leave nor are replaced.
    pub fn running(&self) -> impl Iterator<Item = (ProcessId, &ProcessState)> {
        self.processes().filter(|(_, state)| state.is_running())
    }

    /// Returns the number of nodes that have crashed and not restarted.
    fn crashed(&self) -> usize {
        let has_crashed =
            |state: &ProcessState| matches!(state.ended, Some((_, ExitReason::Crashed(_))));
        let is_latest = |process, node| self.latest(node).is_some_and(|(last, _)| last == process);
        self.processes()
            .filter(|(process, state)| has_crashed(state) && is_latest(*process, state.node))
            .count()
    }

    /// Returns the last process with this key, or a running one if there is any.
    #[must_use]
    pub fn latest(&self, node: NodeId) -> Option<(ProcessId, &ProcessState)> {
        let of_node = self.processes().filter(|(_, state)| state.node == node);
        of_node.max_by_key(|(_, state)| (state.is_running(), state.from))
    }

    /// Returns pairs of processes that have the same key and do not know it, the older one first.
    #[must_use]
    pub fn duplicate_keys(&self) -> Vec<(ProcessId, ProcessId)> {
        let is_unaware = |state: &ProcessState| state.ended.is_none() && state.replaced.is_none();
        let unaware: Vec<_> = self.processes().filter(|(_, state)| is_unaware(state)).collect();
        let of = |(older, one): (ProcessId, &ProcessState)| {
            let key = (one.node, one.from);
            let younger =
                unaware.iter().filter(move |(_, other)| other.node == key.0 && key.1 < other.from);
            younger.map(move |(younger, _)| (older, *younger)).collect::<Vec<_>>()
        };
        unaware.iter().flat_map(|(process, state)| of((*process, state))).collect()
    }

    /// Returns what a process knows of a member.
    #[must_use]
    pub fn view(&self, observer: ProcessId, of: NodeId) -> Option<&MemberView> {
        self.views.get(&observer)?.get(&of)
    }

    /// Returns all that a process knows of others.
    pub fn views(&self, observer: ProcessId) -> impl Iterator<Item = &MemberView> {
        self.views.get(&observer).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the first disagreement of running processes with each other or with the real state.
    #[must_use]
    pub fn disagreement(&self) -> Option<String> {
        if let Some((one, other)) = self.detectable_duplicate() {
            return Some(format!("{one:?} does not know that {other:?} has its key"));
        }
        // If no process can detect two processes with one key, each of the two may have a view of
        // its own.
        let duplicates = self.duplicate_keys();
        let is_duplicate =
            |process| duplicates.iter().any(|(one, other)| process == *one || process == *other);
        let running: Vec<_> = self.running().collect();
        let mut versions = BTreeMap::new();
        let mut observers = running.iter().filter(|(process, _)| !is_duplicate(*process));
        observers.find_map(|(process, state)| {
            // Clusters that never had contact do not know each other. A process that knows no
            // member keeps trying to join by older ones.
            let connected = self.connected_processes(*process);
            let can_join =
                duplicates.is_empty() && running.iter().any(|(_, it)| it.from < state.from);
            let is_alone = can_join && self.views(*process).next().is_none();
            let is_other =
                |(other, _): &&(ProcessId, &ProcessState)| is_alone || connected.contains(other);
            let others: Vec<_> = running.iter().filter(is_other).copied().collect();
            self.view_error(*process, state, &others, &mut versions)
        })
    }

    fn view_error(
        &self,
        observer: ProcessId,
        own: &ProcessState,
        running: &[(ProcessId, &ProcessState)],
        versions: &mut BTreeMap<NodeId, Version>,
    ) -> Option<String> {
        let others = running
            .iter()
            .filter(|(_, state)| state.cluster == own.cluster && state.node != own.node);
        for (other, state) in others {
            let Some(known) = self.view(observer, state.node) else {
                return Some(format!("{observer:?} does not know {other:?}"));
            };
            if known.standing != MemberStatus::Alive {
                return Some(format!("{observer:?} holds {other:?} for {:?}", known.standing));
            }
            let version = *versions.entry(state.node).or_insert(known.version);
            if version != known.version {
                return Some(format!(
                    "of {other:?}, {observer:?} has {:?} and others {version:?}",
                    known.version
                ));
            }
        }
        self.views(observer).find_map(|known| self.stale_view_error(observer, known, running))
    }

    fn stale_view_error(
        &self,
        observer: ProcessId,
        known: &MemberView,
        running: &[(ProcessId, &ProcessState)],
    ) -> Option<String> {
        let (process, state) = self.latest(known.node)?;
        state.ended?;
        let lists_as_left = |(other, _): &(ProcessId, &ProcessState)| {
            let view = self.view(*other, known.node);
            view.is_some_and(|view| view.standing == MemberStatus::Left)
        };
        let is_true = match known.standing {
            MemberStatus::Left => true,
            // A process that knows of the leave tells the others.
            MemberStatus::Failed => !running.iter().any(lists_as_left),
            MemberStatus::Alive | MemberStatus::Suspected => false,
        };
        (!is_true)
            .then(|| format!("{observer:?} holds {process:?} for {:?}, wrongly", known.standing))
    }

    /// Returns the number of keys that ever started, including those of foreign nodes.
    #[must_use]
    pub fn identities(&self) -> usize {
        let nodes: BTreeSet<NodeId> = self.processes.values().map(|state| state.node).collect();
        nodes.len()
    }

    /// Returns the shortest time for which a member is suspected before it fails.
    #[must_use]
    pub fn min_suspicion(&self) -> Duration {
        self.config.probe_interval.mul_f64(self.config.suspicion_mult)
    }

    /// Returns the shortest time of a suspicion of this member. Its host refuses dials only after a
    /// process with its key has ended.
    #[must_use]
    pub fn min_suspicion_of(&self, node: NodeId) -> Duration {
        let has_ended =
            self.processes().any(|(_, state)| state.node == node && state.ended.is_some());
        if has_ended { self.config.probe_timeout } else { self.min_suspicion() }
    }

    /// Returns the longest time of a suspicion, for as many members as there ever were.
    #[must_use]
    pub fn max_suspicion(&self) -> Duration {
        let scale = (self.identities().max(1) as f64).log10().max(1.0);
        self.min_suspicion().mul_f64(scale * self.config.suspicion_max_mult)
    }

    /// Returns how long earlier faults can cause failure reports after the network is calm. A node
    /// that was partitioned from many others probes slowly: a probe in progress ends up to nine
    /// intervals later. The suspicion that follows lasts for the longest time, because the member
    /// may learn of it only by a ping.
    #[must_use]
    pub fn settle_time(&self) -> Duration {
        self.max_suspicion() + 15 * self.config.probe_interval
    }

    /// Returns two processes with one key that another process could detect. The two cannot detect
    /// each other, because a node takes a peer with its own key for itself.
    #[must_use]
    pub fn detectable_duplicate(&self) -> Option<(ProcessId, ProcessId)> {
        let mut duplicates = self.duplicate_keys().into_iter();
        duplicates.find(|(one, other)| {
            !self.connected_processes(*one).is_disjoint(&self.connected_processes(*other))
        })
    }

    /// Returns the running processes that are connected with this one, directly or through others.
    /// Two are connected if one of them knows the current start of the other. While two processes
    /// have one key, it must also list the other as live, and those two connect no others.
    fn connected_processes(&self, of: ProcessId) -> BTreeSet<ProcessId> {
        let duplicates = self.duplicate_keys();
        let is_duplicate =
            |process| duplicates.iter().any(|(one, other)| process == *one || process == *other);
        let candidates: Vec<_> =
            self.running().filter(|(process, _)| !is_duplicate(*process)).collect();
        let holds = |observer, state: &ProcessState| {
            let view =
                self.view(observer, state.node).filter(|it| self.is_of(it.version.epoch, state));
            view.is_some_and(|it| duplicates.is_empty() || it.standing.is_live())
        };
        let (mut connected, mut next) = (BTreeSet::new(), vec![of]);
        while let Some(process) = next.pop() {
            let own = self.process(process).filter(|_| !is_duplicate(process));
            for (candidate, state) in &candidates {
                let is_connected =
                    holds(process, state) || own.is_some_and(|own| holds(*candidate, own));
                if *candidate != process && is_connected && connected.insert(*candidate) {
                    next.push(*candidate);
                }
            }
        }
        connected
    }

    /// Whether a record with this epoch is of this process, and not of an earlier start. A process
    /// whose clock was set back, or whose key another one has, replaces its first epoch.
    fn is_of(&self, epoch: u64, process: &ProcessState) -> bool {
        let mut of_node = self.processes.values().filter(|state| state.node == process.node);
        match of_node.find(|state| state.epoch() == epoch) {
            Some(owner) => owner.from == process.from,
            None => {
                let seen = self.epochs.get(&(process.node, epoch));
                seen.is_some_and(|seen| process.from <= *seen)
            }
        }
    }

    /// Returns the time within which all members detect a failure. Each member is probed in that
    /// time, even by one that probes at half its rate, or at Lifeguard's lowest rate if no more
    /// processes ran than had crashed. The last member to learn of the suspicion starts its own
    /// after the first one's.
    #[must_use]
    pub fn detection_timeout(&self) -> Duration {
        let slowness = if self.had_crashed_majority { MAX_SLOWDOWN } else { 2 };
        let probes = slowness * self.identities() as u32 + 10;
        probes * self.config.probe_interval + self.max_suspicion() + self.min_suspicion()
    }

    /// Returns the time within which all members agree after all links are good.
    #[must_use]
    pub fn convergence_timeout(&self) -> Duration {
        let exchange = self.config.exchange_interval.unwrap_or_default();
        let heal = self.config.heal_interval.unwrap_or_default();
        self.detection_timeout() + 3 * exchange + heal * self.identities() as u32
    }
}

impl ProcessState {
    /// Returns the epoch of its first record, if its clock is right.
    fn epoch(&self) -> u64 {
        START_MILLIS + self.from.as_millis() as u64
    }

    /// Whether it runs, and neither leaves nor is replaced.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.ended.is_none() && self.leaving.is_none() && self.replaced.is_none()
    }
}

/// Whether the links are so good that probes, which are repeated by all routes, do not fail for
/// long.
fn is_reliable(link: &Link, config: &Config) -> bool {
    link.loss <= MAX_RELIABLE_LOSS && 4 * (link.latency + link.jitter) <= config.probe_timeout
}

const MAX_RELIABLE_LOSS: f64 = 0.05;
/// How many times longer the probes of a node take, at most, if it considers itself slow.
const MAX_SLOWDOWN: u32 = 9;
