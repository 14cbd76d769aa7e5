//! Checks that two processes with one key, or two members with one name, are reported.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_gossip::Event;
use rumormill_transport_api::NodeId;

use crate::nodes::{
    check::Check,
    ground_truth::GroundTruth,
    log::{LogEntry, LogEvent, ProcessId},
    scenario::Step,
};

/// A process is told that another one has its key, if and only if this is so. Others report only such
/// keys. All members report
/// that a member has taken the name of another one, also if more members claim it.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    /// Processes whose key another one has, or had.
    cloned: BTreeSet<ProcessId>,
    /// Members that took a name, each with the member that had it.
    renames: Vec<(ProcessId, ProcessId)>,
    /// The nodes that each process reported in conflicts about a name.
    reported: BTreeMap<(ProcessId, Box<str>), BTreeSet<NodeId>>,
}

impl Check for Conflicts {
    fn name(&self) -> &'static str {
        "conflicts are told"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        match &entry.event {
            LogEvent::Started { .. } => {
                self.cloned.extend(
                    truth.duplicate_keys().into_iter().flat_map(|(one, other)| [one, other]),
                );
            }
            LogEvent::StepDone(Step::Rename { rival, holder }) => {
                let process =
                    |index| truth.running().find(|(process, _)| process.node_index == index);
                let processes = process(*rival).zip(process(*holder));
                self.renames.extend(processes.map(|((rival, _), (holder, _))| (rival, holder)));
            }
            LogEvent::MemberEvent { process, event: Event::IdentityConflict { .. } }
                if !self.cloned.contains(process) =>
            {
                return Err(format!("{process:?} takes another for itself, and there is none"));
            }
            LogEvent::MemberEvent { process, event: Event::NameConflict { holder, rival, .. } }
                if holder == rival =>
            {
                let is_node = |cloned: &ProcessId| {
                    truth.process(*cloned).is_some_and(|state| state.node == *holder)
                };
                if !self.cloned.iter().any(is_node) {
                    return Err(format!("{process:?} tells of two {holder:?}, and there is one"));
                }
            }
            LogEvent::MemberEvent {
                process,
                event: Event::NameConflict { name, holder, rival },
            } => {
                self.reported
                    .entry((*process, name.clone()))
                    .or_default()
                    .extend([*holder, *rival]);
            }
            LogEvent::ObservationEnded => return self.check_end(truth),
            _ => (),
        }
        Ok(())
    }
}

impl Conflicts {
    fn check_end(&self, truth: &GroundTruth) -> Result<(), String> {
        if let Some((process, other)) = truth.detectable_duplicate() {
            return Err(format!("{process:?} does not know that {other:?} has its key"));
        }
        self.check_names(truth)
    }

    fn check_names(&self, truth: &GroundTruth) -> Result<(), String> {
        // If no process can detect two processes with one key, the others may know only one of
        // them.
        let duplicates = truth.duplicate_keys();
        let is_duplicate = |process: &ProcessId| {
            duplicates.iter().any(|(one, other)| process == one || process == other)
        };
        let is_running = |process: &ProcessId| {
            truth
                .process(*process)
                .is_some_and(|state| state.is_running() && !is_duplicate(process))
        };
        // A member that has taken another name since then no longer claims this one.
        let is_current = |rename: &&(ProcessId, ProcessId)| {
            let is_of_either =
                |(one, _): &&(ProcessId, ProcessId)| *one == rename.0 || *one == rename.1;
            self.renames.iter().filter(is_of_either).count() == 1
        };
        // A process that does not know both members has nothing to report. Whether it should know
        // them is checked elsewhere.
        let knows = |by: &ProcessId, of: &ProcessId| {
            truth.process(*of).is_some_and(|state| truth.view(*by, state.node).is_some())
        };
        let current = self
            .renames
            .iter()
            .filter(is_current)
            .filter(|(one, other)| is_running(one) && is_running(other));
        for (rival, holder) in current {
            let is_known = |by: &ProcessId, of: &ProcessId| by == of || knows(by, of);
            let all = truth.running().map(|(process, _)| process);
            let mut observers =
                all.filter(|process| is_known(process, rival) && is_known(process, holder));
            if let Some(process) =
                observers.find(|process| !self.has_reported(*process, *rival, *holder, truth))
            {
                return Err(format!(
                    "{process:?} does not tell that {rival:?} took a name of {holder:?}"
                ));
            }
        }
        Ok(())
    }

    /// Whether a process has reported both members in conflicts about the same name. If more than
    /// two members claim a name, each claim is reported together with the name's holder.
    fn has_reported(
        &self,
        by: ProcessId,
        one: ProcessId,
        other: ProcessId,
        truth: &GroundTruth,
    ) -> bool {
        let node = |process| truth.process(process).map(|state| state.node);
        let Some((one, other)) = node(one).zip(node(other)) else { return false };
        let mut names = self.reported.iter().filter(|((process, _), _)| *process == by);
        names.any(|(_, nodes)| nodes.contains(&one) && nodes.contains(&other))
    }
}
