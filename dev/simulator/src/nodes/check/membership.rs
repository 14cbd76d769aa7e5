//! Checks that need only the entry and the ground truth.

use rumormill_gossip::Event;
use rumormill_transport_api::NodeId;

use crate::{
    nodes::{
        ground_truth::GroundTruth,
        log::{ExitReason, LogEntry, LogEvent, ProcessId},
    },
    transition::subject,
};

/// No node lists a node of another cluster, or receives a message from one.
pub(crate) fn clusters_are_apart(entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
    let (process, node) = match &entry.event {
        LogEvent::Received { process, from, .. } => (process, Some(*from)),
        event => match member(event) {
            Some((process, node)) => (process, node),
            None => return Ok(()),
        },
    };
    let own = truth.process(*process).map(|state| state.cluster);
    let other = node.and_then(|node| truth.latest(node)).map(|(_, state)| state.cluster);
    let is_apart = own.is_none() || other.is_none() || own == other;
    is_apart.then_some(()).ok_or_else(|| format!("{:?}, of {other:?}", entry.event))
}

/// At the end of a run, running processes list each other as alive, in the same version, and no
/// other member as live. The run waits for that up to the convergence timeout.
pub(crate) fn all_agree(entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
    match entry.event {
        LogEvent::ObservationEnded => truth.disagreement().map_or(Ok(()), Err),
        _ => Ok(()),
    }
}

/// No process reports an event about itself, or lists itself.
pub(crate) fn none_reports_itself(entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
    let Some((process, node)) = member(&entry.event) else { return Ok(()) };
    let own = truth.process(*process).map(|state| state.node);
    if own.is_some() && own == node { Err(format!("{:?}", entry.event)) } else { Ok(()) }
}

/// If a member has left successfully while all links were good, no process reports it as failed.
pub(crate) fn left_is_not_failed(entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
    let Some((process, node)) = failure(&entry.event) else { return Ok(()) };
    let Some((_, state)) = truth.latest(node) else { return Ok(()) };
    let (Some(leaving), Some((_, ExitReason::Left(Some(report))))) = (state.leaving, state.ended)
    else {
        return Ok(());
    };
    let is_settled = |since| since + 2 * truth.min_suspicion() <= leaving;
    let was_calm = truth.calm_since().is_some_and(is_settled);
    let is_observer_settled = truth.process(process).is_some_and(|state| is_settled(state.from));
    if was_calm && is_observer_settled && is_settled(state.from) && report.is_success() {
        let elapsed = entry.at - leaving;
        return Err(format!("{process:?} reports {node:?} failed, which left {elapsed:?} ago"));
    }
    Ok(())
}

/// Once all links have been good for long enough, no process reports a member as failed if both
/// have run for as long.
pub(crate) fn running_is_not_failed(entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
    let Some((process, node)) = failure(&entry.event) else { return Ok(()) };
    let is_settled = |since| since + truth.settle_time() <= entry.at;
    let is_calm = truth.calm_since().is_some_and(is_settled) && !truth.is_over();
    let is_observer_settled = truth.process(process).is_some_and(|state| is_settled(state.from));
    let about = truth.latest(node);
    let is_there = about.is_some_and(|(_, state)| state.is_running() && is_settled(state.from));
    if is_calm && is_observer_settled && is_there {
        return Err(format!("{process:?} reports {node:?} failed, which runs"));
    }
    Ok(())
}

/// Returns the process that reports or lists a member, and that member.
fn member(event: &LogEvent) -> Option<(&ProcessId, Option<NodeId>)> {
    match event {
        LogEvent::MemberEvent { process, event } => Some((process, subject(event))),
        LogEvent::MemberChanged { process, member } => Some((process, Some(member.node))),
        _ => None,
    }
}

/// Returns the process that reports a member as failed, and that member.
fn failure(event: &LogEvent) -> Option<(ProcessId, NodeId)> {
    match event {
        LogEvent::MemberEvent { process, event: Event::Failed { node, .. } } => {
            Some((*process, *node))
        }
        _ => None,
    }
}
