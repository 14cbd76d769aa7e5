//! Checks that a crash is reported.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;

use crate::nodes::{
    check::Check,
    ground_truth::{GroundTruth, ProcessState},
    log::{ExitReason, LogEntry, LogEvent, ProcessId},
};

/// After a crash, each running process that knew the member stops listing it as live, within the
/// detection timeout.
#[derive(Debug, Default)]
pub(crate) struct Detection {
    /// The crashed processes, and since when nothing has kept others from detecting the crash.
    crashed: BTreeMap<ProcessId, Duration>,
    /// Since when a process knows the current start of a member, and the epoch of that start.
    known: BTreeMap<(ProcessId, NodeId), (Duration, u64)>,
}

impl Check for Detection {
    fn name(&self) -> &'static str {
        "a crash is noticed by all"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        if truth.is_over() {
            return Ok(());
        }
        match &entry.event {
            LogEvent::Ended { process, how: ExitReason::Crashed(_) } => {
                self.crashed.insert(*process, entry.at);
            }
            LogEvent::MemberChanged { process, member } => {
                let start = (entry.at, member.version.epoch);
                let known = self.known.entry((*process, member.node)).or_insert(start);
                if known.1 != start.1 {
                    *known = start;
                }
            }
            LogEvent::MemberRemoved { process, node } => _ = self.known.remove(&(*process, *node)),
            _ => (),
        }
        match truth.calm_since() {
            Some(since) => {
                self.crashed.values_mut().for_each(|from| *from = since.max(*from));
            }
            None => self.crashed.values_mut().for_each(|from| *from = entry.at),
        }
        // There is one such entry a second.
        match entry.event {
            LogEvent::Wakes(_) => self.check_overdue(truth),
            _ => Ok(()),
        }
    }
}

impl Detection {
    fn check_overdue(&mut self, truth: &GroundTruth) -> Result<(), String> {
        let (now, timeout) = (truth.now(), truth.detection_timeout());
        let is_due = |process: &ProcessId, from: &Duration| {
            let is_latest =
                |state: &ProcessState| truth.latest(state.node).is_some_and(|it| it.0 == *process);
            *from + timeout <= now && truth.process(*process).is_some_and(is_latest)
        };
        let due: Vec<(ProcessId, Duration)> = self
            .crashed
            .iter()
            .filter(|(process, from)| is_due(process, from))
            .map(|(process, from)| (*process, *from))
            .collect();
        for (process, from) in due {
            self.crashed.remove(&process);
            let Some(state) = truth.process(process) else { continue };
            let unaware = truth.running().find(|(observer, observer_state)| {
                let is_listed =
                    truth.view(*observer, state.node).is_some_and(|it| it.standing.is_live());
                // The process may have learnt of the member late, from another one.
                let known = self.known.get(&(*observer, state.node)).map(|known| known.0);
                known.unwrap_or(observer_state.from) + timeout <= now && is_listed
            });
            if let Some((observer, _)) = unaware {
                return Err(format!(
                    "{observer:?} holds {process:?} to be there, {:?} on",
                    now - from
                ));
            }
        }
        Ok(())
    }
}
