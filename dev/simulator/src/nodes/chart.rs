//! The data of a drawing: lanes, marks and curves.

use std::{collections::BTreeMap, time::Duration};

use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;

use crate::nodes::{
    ground_truth::{GroundTruth, ProcessState},
    log::{Cluster, ExitReason, LogEntry, LogEvent, MemberView, ProcessId, START_MILLIS},
    node::name,
    report::RunReport,
    scenario::{CrashKind, NodeIndex, RestartAddr, Step},
};

/// All that is drawn of a run.
#[derive(Clone, Debug)]
pub(crate) struct Chart {
    pub(crate) span: Duration,
    pub(crate) lanes: Vec<Lane>,
    pub(crate) marks: Vec<Mark>,
    pub(crate) curves: Vec<Curve>,
}

/// What other nodes know of one node, over time.
#[derive(Clone, Debug)]
pub(crate) struct Lane {
    pub(crate) name: String,
    pub(crate) cluster: Cluster,
    /// How many nodes list it with which status, from each change on.
    pub(crate) counts: Vec<(Duration, Counts)>,
    /// The start and the end of each of its processes.
    pub(crate) runs: Vec<(Duration, Option<(Duration, ExitReason)>)>,
}

/// How many nodes list a member with which status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) alive: usize,
    pub(crate) suspected: usize,
    pub(crate) failed: usize,
    pub(crate) left: usize,
    pub(crate) unknown: usize,
}

/// A fault or another step that is marked in the drawing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) at: Duration,
    /// Its end, if it has a duration.
    pub(crate) until: Option<Duration>,
    pub(crate) text: String,
}

/// How fast other nodes learnt of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Curve {
    pub(crate) kind: ChangeKind,
    pub(crate) node_name: String,
    pub(crate) at: Duration,
    /// When each other node learnt of it, in order.
    pub(crate) known: Vec<(Duration, ProcessId)>,
    /// The number of other nodes that could learn of it.
    pub(crate) others: usize,
}

/// The kind of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    Joined,
    Crashed,
    Left,
}

impl Counts {
    pub(crate) fn total(self) -> usize {
        self.alive + self.suspected + self.failed + self.left + self.unknown
    }

    fn add(&mut self, known: Option<&MemberView>) {
        let count = match known.map(|known| known.standing) {
            Some(MemberStatus::Alive) => &mut self.alive,
            Some(MemberStatus::Suspected) => &mut self.suspected,
            Some(MemberStatus::Failed) => &mut self.failed,
            Some(MemberStatus::Left) => &mut self.left,
            None => &mut self.unknown,
        };
        *count += 1;
    }
}

impl Chart {
    pub(crate) fn of(report: &RunReport) -> Self {
        let end = report.log.iter().position(|entry| entry.event == LogEvent::ObservationEnded);
        let log = &report.log[..end.unwrap_or(report.log.len())];
        Self {
            span: report.span(),
            lanes: lanes(report, log),
            marks: marks(log),
            curves: curves(report, log),
        }
    }
}

fn lanes(report: &RunReport, log: &[LogEntry]) -> Vec<Lane> {
    let mut lanes: BTreeMap<NodeIndex, Lane> = BTreeMap::new();
    let (mut truth, node_indexes) = (GroundTruth::new(&report.scenario), report.node_indexes());
    for entry in log {
        truth.apply(entry);
        match &entry.event {
            LogEvent::Started { node, cluster, .. } => {
                let index = node_indexes.get(node).copied().unwrap_or_default();
                let lane = || Lane {
                    name: name(index),
                    cluster: *cluster,
                    counts: Vec::new(),
                    runs: Vec::new(),
                };
                lanes.entry(index).or_insert_with(lane);
            }
            LogEvent::Ended { .. } => (),
            LogEvent::MemberChanged { member, .. } => {
                count(&mut lanes, &truth, &node_indexes, Some(member.node));
                continue;
            }
            LogEvent::MemberRemoved { node, .. } => {
                count(&mut lanes, &truth, &node_indexes, Some(*node));
                continue;
            }
            _ => continue,
        }
        count(&mut lanes, &truth, &node_indexes, None);
    }
    for (_, state) in truth.processes() {
        let lane = node_indexes.get(&state.node).and_then(|index| lanes.get_mut(index));
        lane.into_iter().for_each(|lane| lane.runs.push((state.from, state.ended)));
    }
    lanes.into_values().collect()
}

/// Updates the counts of one node, or of all nodes.
fn count(
    lanes: &mut BTreeMap<NodeIndex, Lane>,
    truth: &GroundTruth,
    node_indexes: &BTreeMap<NodeId, NodeIndex>,
    of: Option<NodeId>,
) {
    for (node, index) in node_indexes.iter().filter(|(node, _)| of.is_none_or(|of| of == **node)) {
        let Some(lane) = lanes.get_mut(index) else { continue };
        let mut counts = Counts::default();
        let others = truth
            .running()
            .filter(|(_, state)| state.cluster == lane.cluster && state.node != *node);
        others.for_each(|(by, _)| counts.add(truth.view(by, *node)));
        if lane.counts.last().map(|(_, last)| *last) != Some(counts) {
            lane.counts.push((truth.now(), counts));
        }
    }
}

fn marks(log: &[LogEntry]) -> Vec<Mark> {
    let mut marks: Vec<Mark> = Vec::new();
    let mut open: Vec<(usize, Option<NodeIndex>)> = Vec::new();
    for LogEntry { at, event } in log {
        let LogEvent::StepDone(step) = event else { continue };
        let is_ended = |index: &Option<NodeIndex>| match step {
            Step::Heal => index.is_none(),
            Step::Resume(resumed) | Step::Crash(resumed, _) => *index == Some(*resumed),
            _ => false,
        };
        open.iter().filter(|(_, index)| is_ended(index)).for_each(|(mark, _)| {
            marks[*mark].until = Some(*at);
        });
        open.retain(|(_, index)| !is_ended(index));
        match step {
            Step::Partition(_) | Step::PartitionOneWay { .. } => open.push((marks.len(), None)),
            Step::Pause(index) => open.push((marks.len(), Some(*index))),
            _ => (),
        }
        marks.extend(describe(step).map(|text| Mark { at: *at, until: None, text }));
    }
    marks
}

/// Returns the text of a step's mark; `None` for steps that only end another one or change no
/// member.
pub(crate) fn describe(step: &Step) -> Option<String> {
    Some(match step {
        Step::Partition(indexes) => {
            let names: Vec<String> = indexes.iter().map(|index| name(*index)).collect();
            format!("{} parted", names.join(" "))
        }
        Step::PartitionOneWay { from, to } => format!("{} deaf to {}", name(*to), name(*from)),
        Step::Pause(index) => format!("{} paused", name(*index)),
        Step::Crash(index, CrashKind::Process) => format!("{} crashes", name(*index)),
        Step::Crash(index, CrashKind::Machine) => format!("{} vanishes", name(*index)),
        Step::Restart(index, RestartAddr::Same) => format!("{} restarts", name(*index)),
        Step::Restart(index, RestartAddr::New) => format!("{} restarts elsewhere", name(*index)),
        Step::Leave(index) => format!("{} leaves", name(*index)),
        Step::Join => "one joins".into(),
        Step::UpdateProfile(index) => format!("{} changes", name(*index)),
        Step::Rename { rival, holder } => {
            format!("{} takes {}'s name", name(*rival), name(*holder))
        }
        Step::SetClock { node, by_seconds } => {
            format!("{}'s clock {by_seconds:+} s", name(*node))
        }
        Step::Clone(index) => format!("{} is copied", name(*index)),
        Step::StartForeignNode(index) => format!("stranger at {}'s address", name(*index)),
        Step::Heal
        | Step::Resume(_)
        | Step::SetLinks(_)
        | Step::Send { .. }
        | Step::Request { .. }
        | Step::Broadcast { .. } => return None,
    })
}

fn curves(report: &RunReport, log: &[LogEntry]) -> Vec<Curve> {
    let (mut truth, node_indexes) = (GroundTruth::new(&report.scenario), report.node_indexes());
    let mut curves = Vec::new();
    for (position, entry) in log.iter().enumerate() {
        truth.apply(entry);
        let (process, kind) = match &entry.event {
            LogEvent::Started { process, .. }
                if report.scenario.nodes <= process.node_index || 0 < process.start =>
            {
                (*process, ChangeKind::Joined)
            }
            LogEvent::Ended { process, how: ExitReason::Crashed(_) } => {
                (*process, ChangeKind::Crashed)
            }
            LogEvent::StepDone(Step::Leave(index)) => match latest(&truth, *index) {
                Some(process) => (process, ChangeKind::Left),
                None => continue,
            },
            _ => continue,
        };
        let Some(state) = truth.process(process) else { continue };
        let node_name = node_indexes.get(&state.node).map(|index| name(*index)).unwrap_or_default();
        let (known, others) = learn_times(&truth, state, kind, entry.at, &log[position..]);
        if 0 < others {
            curves.push(Curve { kind, node_name, at: entry.at, known, others });
        }
    }
    curves
}

fn latest(truth: &GroundTruth, index: NodeIndex) -> Option<ProcessId> {
    truth
        .processes()
        .map(|(process, _)| process)
        .filter(|process| process.node_index == index)
        .max()
}

/// Returns when each running process learns of a change, and the number of those that could.
fn learn_times(
    truth: &GroundTruth,
    state: &ProcessState,
    kind: ChangeKind,
    at: Duration,
    log: &[LogEntry],
) -> (Vec<(Duration, ProcessId)>, usize) {
    let epoch = START_MILLIS + at.as_millis() as u64;
    let is_news = |member: &MemberView| match kind {
        ChangeKind::Joined => member.standing.is_live() && epoch <= member.version.epoch,
        ChangeKind::Crashed => !member.standing.is_live() && member.version.epoch < epoch,
        ChangeKind::Left => member.standing == MemberStatus::Left,
    };
    let others = truth
        .running()
        .filter(|(_, other)| other.node != state.node && other.cluster == state.cluster);
    let mut unaware: Vec<ProcessId> = others.map(|(process, _)| process).collect();
    let (mut known, mut count) = (Vec::new(), unaware.len());
    for entry in log {
        match &entry.event {
            LogEvent::MemberChanged { process, member }
                if member.node == state.node && is_news(member) =>
            {
                let before = unaware.len();
                unaware.retain(|other| other != process);
                known.extend((unaware.len() < before).then_some((entry.at, *process)));
            }
            LogEvent::Ended { process, .. } => {
                let before = unaware.len();
                unaware.retain(|other| other != process);
                count -= before - unaware.len();
            }
            LogEvent::Started { node, .. } if *node == state.node && entry.at != at => break,
            _ => (),
        }
    }
    (known, count)
}
