//! The summary of a run as text.

use std::time::Duration;

use rumormill_gossip::MemberStatus;

use crate::nodes::{
    ground_truth::{GroundTruth, ProcessState},
    log::{ExitReason, LogEntry, LogEvent, MemberView, ProcessId, START_MILLIS},
    node::name,
    report::RunReport,
    scenario::{CrashKind, NodeIndex, RestartAddr, Step},
};

/// Returns a line for each step, and a line for each membership change with the time until other
/// nodes learnt of it.
#[must_use]
pub fn summary(report: &RunReport) -> String {
    let mut lines: Vec<(Duration, String)> = Vec::new();
    for entry in &report.log {
        match &entry.event {
            LogEvent::StepDone(step) => {
                lines.extend(describe(step).map(|text| (entry.at, text)));
            }
            LogEvent::StepSkipped(step) => lines.push((entry.at, format!("skipped: {step:?}"))),
            _ => (),
        }
    }
    let end = report.log.iter().position(|entry| entry.event == LogEvent::ObservationEnded);
    let observed = &report.log[..end.unwrap_or(report.log.len())];
    lines.extend(ended_faults(observed));
    lines.extend(spreads(report, observed).iter().map(|spread| (spread.at, outcome(spread))));
    lines.sort_by_key(|(at, _)| *at);
    let line = |(at, line): (Duration, String)| format!("{:>9.3} s  {line}\n", at.as_secs_f64());
    lines.into_iter().map(line).collect()
}

/// How fast other nodes learnt of a change.
struct Spread {
    kind: ChangeKind,
    node_name: String,
    at: Duration,
    /// When each other node learnt of it, in order.
    known: Vec<(Duration, ProcessId)>,
    /// The number of other nodes that could learn of it.
    others: usize,
}

/// The kind of a membership change.
#[derive(Clone, Copy)]
enum ChangeKind {
    Joined,
    Crashed,
    Left,
}

fn outcome(spread: &Spread) -> String {
    let Spread { kind, node_name, at, known, others } = spread;
    let change = match kind {
        ChangeKind::Joined => "is there",
        ChangeKind::Crashed => "has failed",
        ChangeKind::Left => "has left",
    };
    let after = |when: &Duration| format!("{:.2} s", (*when - *at).as_secs_f64());
    let (Some((first, by)), Some((last, _))) = (known.first(), known.last()) else {
        return format!("    that {node_name} {change} is learnt by none of {others}");
    };
    format!(
        "    that {node_name} {change} is known to {} first, after {}; to {} of {others} after {}",
        name(by.node_index),
        after(first),
        known.len(),
        after(last)
    )
}

/// Returns when each partition and each pause has ended, with its text.
fn ended_faults(log: &[LogEntry]) -> Vec<(Duration, String)> {
    let mut ended = Vec::new();
    let mut open: Vec<(&Step, Option<NodeIndex>)> = Vec::new();
    for LogEntry { at, event } in log {
        let LogEvent::StepDone(step) = event else { continue };
        let is_ended = |index: Option<NodeIndex>| match step {
            Step::Heal => index.is_none(),
            Step::Resume(resumed) | Step::Crash(resumed, _) => index == Some(*resumed),
            _ => false,
        };
        for (fault, _) in open.extract_if(.., |(_, index)| is_ended(*index)) {
            ended.extend(describe(fault).map(|text| (*at, format!("over: {text}"))));
        }
        match step {
            Step::Partition(_) | Step::PartitionOneWay { .. } => open.push((step, None)),
            Step::Pause(index) => open.push((step, Some(*index))),
            _ => (),
        }
    }
    ended
}

/// Returns the text of a step; `None` for steps that only end another one or change no
/// member.
fn describe(step: &Step) -> Option<String> {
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
        | Step::Broadcast { .. }
        | Step::Block(_)
        | Step::Unblock(_)
        | Step::SetLinksOf(..)
        | Step::Suspend(_)
        | Step::Drain(_)
        | Step::Replace(_)
        | Step::Forget(_)
        | Step::SetBandwidth(..)
        | Step::Flood(_)
        | Step::Idle => return None,
    })
}

fn spreads(report: &RunReport, log: &[LogEntry]) -> Vec<Spread> {
    let mut truth = GroundTruth::new(&report.scenario);
    let node_indexes = report.node_indexes();
    let mut spreads = Vec::new();
    for (position, entry) in log.iter().enumerate() {
        truth.apply(entry);
        let (process, kind) = match &entry.event {
            LogEvent::Started { process, .. }
                if report.scenario.nodes <= process.node_index || process.start > 0 =>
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
        if others > 0 {
            spreads.push(Spread { kind, node_name, at: entry.at, known, others });
        }
    }
    spreads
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
    let mut known = Vec::new();
    let mut count = unaware.len();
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
