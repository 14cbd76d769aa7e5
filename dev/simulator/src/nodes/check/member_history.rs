//! Checks the order of what a process reports and lists of a member.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use rumormill_gossip::{Event, MemberStatus, Version};
use rumormill_transport_api::NodeId;

use crate::{
    nodes::{
        check::Check,
        ground_truth::GroundTruth,
        log::{LogEntry, LogEvent, MemberView, ProcessId},
    },
    transition::transition,
};

/// Each event is a legal transition from the one before about the same member. A process lists a
/// member with the status of its last event.
#[derive(Debug, Default)]
pub(crate) struct LegalTransitions(BTreeMap<(ProcessId, NodeId), MemberStatus>);

impl Check for LegalTransitions {
    fn name(&self) -> &'static str {
        "legal steps"
    }

    fn on_entry(&mut self, entry: &LogEntry, _: &GroundTruth) -> Result<(), String> {
        match &entry.event {
            LogEvent::MemberEvent { process, event } => self.check_event(*process, event),
            LogEvent::MemberChanged { process, member } => self.check_member(*process, member),
            LogEvent::MemberRemoved { process, node } => self.check_removal(*process, *node),
            _ => Ok(()),
        }
    }
}

impl LegalTransitions {
    fn check_event(&mut self, process: ProcessId, event: &Event) -> Result<(), String> {
        let Some((node, before, after)) = transition(event) else { return Ok(()) };
        let known = self.0.insert((process, node), after);
        if before.contains(&known) {
            Ok(())
        } else {
            Err(format!("{process:?} tells {event:?} after {known:?}"))
        }
    }

    /// Checks a listed member. Members that had failed or left before the process started have no
    /// event.
    fn check_member(&mut self, process: ProcessId, member: &MemberView) -> Result<(), String> {
        let standing = member.standing;
        match self.0.entry((process, member.node)) {
            Entry::Occupied(reported) if *reported.get() == standing => Ok(()),
            Entry::Occupied(reported) => {
                Err(format!("{process:?} told {:?} and shows {member:?}", reported.get()))
            }
            Entry::Vacant(_) if !standing.is_live() => Ok(()),
            Entry::Vacant(_) => {
                Err(format!("{process:?} shows {member:?}, about which it reported nothing"))
            }
        }
    }

    fn check_removal(&mut self, process: ProcessId, node: NodeId) -> Result<(), String> {
        match self.0.remove(&(process, node)) {
            Some(known) if known.is_live() => {
                Err(format!("{process:?} forgets {node:?}, which is {known:?}"))
            }
            _ => Ok(()),
        }
    }
}

/// A process reports a member as failed only after it has suspected it without a break for the
/// shortest time of a suspicion, whichever member reported the failure.
#[derive(Debug, Default)]
pub(crate) struct SuspectedFirst(BTreeMap<(ProcessId, NodeId), Duration>);

impl Check for SuspectedFirst {
    fn name(&self) -> &'static str {
        "suspected first"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        let LogEvent::MemberEvent { process, event } = &entry.event else { return Ok(()) };
        match event {
            Event::Suspected { node, .. } => _ = self.0.insert((*process, *node), entry.at),
            Event::Cleared(node) | Event::Left(node) | Event::Returned(node) => {
                _ = self.0.remove(&(*process, *node))
            }
            Event::Failed { node, .. } => {
                let Some(since) = self.0.remove(&(*process, *node)) else {
                    return Err(format!("{process:?} tells {event:?} and never suspected it"));
                };
                let (elapsed, min) = (entry.at - since, truth.min_suspicion_of(*node));
                if elapsed + TIMER_RESOLUTION < min {
                    return Err(format!(
                        "{process:?} tells {event:?} after {elapsed:?}, not {min:?}"
                    ));
                }
            }
            _ => (),
        }
        Ok(())
    }
}

/// Timers tick in milliseconds.
const TIMER_RESOLUTION: Duration = Duration::from_millis(2);

/// The version of a listed member never decreases. A member that is gone returns only in a higher
/// version, and a suspicion is refuted only by one. All records of one version have the same
/// content.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    members: BTreeMap<(ProcessId, NodeId), MemberView>,
    contents: BTreeMap<(NodeId, Version), u64>,
}

impl Check for Versions {
    fn name(&self) -> &'static str {
        "versions"
    }

    fn on_entry(&mut self, entry: &LogEntry, _: &GroundTruth) -> Result<(), String> {
        let LogEvent::MemberChanged { process, member } = &entry.event else { return Ok(()) };
        let known_hash =
            *self.contents.entry((member.node, member.version)).or_insert(member.content_hash);
        if known_hash != member.content_hash {
            return Err(format!("{process:?} shows another {member:?} than was seen before"));
        }
        let Some(before) = self.members.insert((*process, member.node), *member) else {
            return Ok(());
        };
        let is_improved = rank(before) < rank(*member);
        match () {
            () if member.version < before.version => {
                Err(format!("{process:?} shows {member:?} after {before:?}, which is newer"))
            }
            () if is_improved && member.version == before.version => {
                Err(format!("{process:?} shows {member:?} after {before:?}, in one version"))
            }
            () => Ok(()),
        }
    }
}

/// Orders statuses; a higher rank needs a higher version.
fn rank(known: MemberView) -> u8 {
    use MemberStatus::{Alive, Failed, Left, Suspected};
    match known.standing {
        Alive => 3,
        Suspected => 2,
        Failed => 1,
        Left => 0,
    }
}
