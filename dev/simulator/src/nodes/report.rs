//! The report of a run.

use std::{collections::BTreeMap, time::Duration};

use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;

use crate::{
    Counts,
    nodes::{
        log::{LogEntry, LogEvent, ProcessId},
        scenario::{NodeIndex, Scenario},
    },
};

/// The result of a run: all events, in order.
#[derive(Clone, Debug, PartialEq)]
pub struct RunReport {
    /// The scenario that was run.
    pub scenario: Scenario,
    /// All events of the run.
    pub log: Vec<LogEntry>,
    /// The counters of the network.
    pub tally: Counts,
}

/// The status of a member as one process lists it, from each change on; `None` if it is not listed.
pub type StatusHistory = Vec<(Duration, Option<MemberStatus>)>;

impl RunReport {
    /// Returns the virtual time from the start to the end of the observation.
    #[must_use]
    pub fn span(&self) -> Duration {
        let end = self.log.iter().find(|entry| entry.event == LogEvent::ObservationEnded);
        end.or_else(|| self.log.last()).map(|entry| entry.at).unwrap_or_default()
    }

    /// Returns the status history of each member at each process.
    #[must_use]
    pub fn timeline(&self) -> BTreeMap<(ProcessId, NodeId), StatusHistory> {
        let mut histories: BTreeMap<(ProcessId, NodeId), StatusHistory> = BTreeMap::new();
        for entry in &self.log {
            let (key, standing) = match &entry.event {
                LogEvent::MemberChanged { process, member } => {
                    ((*process, member.node), Some(member.standing))
                }
                LogEvent::MemberRemoved { process, node } => ((*process, *node), None),
                _ => continue,
            };
            let history = histories.entry(key).or_default();
            if history.last().map(|(_, last)| *last) != Some(standing) {
                history.push((entry.at, standing));
            }
        }
        histories
    }

    /// Returns the index of the node with each key; for a key that was copied, that of its first
    /// node.
    #[must_use]
    pub fn node_indexes(&self) -> BTreeMap<NodeId, NodeIndex> {
        let mut indexes = BTreeMap::new();
        for entry in &self.log {
            if let LogEvent::Started { process, node, .. } = &entry.event {
                indexes.entry(*node).or_insert(process.node_index);
            }
        }
        indexes
    }
}
