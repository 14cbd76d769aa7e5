//! Checks that nothing grows beyond what the cluster needs, and that no node uses too much CPU time or
//! sends too many messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::nodes::{
    check::Check,
    ground_truth::GroundTruth,
    log::{LogEntry, LogEvent, NodeStats, ProcessId},
};

/// Limits a node's members, peers, conns and waiting messages. No task is left when all nodes have
/// ended.
#[derive(Debug, Default)]
pub(crate) struct Bounds {
    keys: BTreeSet<NodeId>,
    starts: u64,
}

impl Check for Bounds {
    fn name(&self) -> &'static str {
        "within bounds"
    }

    fn on_entry(&mut self, entry: &LogEntry, _: &GroundTruth) -> Result<(), String> {
        match &entry.event {
            LogEvent::Started { node, .. } => {
                self.keys.insert(*node);
                self.starts += 1;
            }
            LogEvent::Measured { process, gauge } => return self.check_sizes(*process, *gauge),
            LogEvent::TasksLeft { tasks } if 0 < *tasks => {
                return Err(format!("{tasks} tasks are left"));
            }
            _ => (),
        }
        Ok(())
    }
}

impl Bounds {
    fn check_sizes(&self, process: ProcessId, gauge: NodeStats) -> Result<(), String> {
        let others = self.keys.len().saturating_sub(1) as u64;
        let limits = [
            ("members", gauge.members, others),
            ("peers", gauge.peers, others),
            ("conns", gauge.conns, MAX_CONNS * self.starts),
            ("waiting messages", gauge.waiting, MAX_WAITING * self.starts),
        ];
        match limits.into_iter().find(|(_, count, limit)| limit < count) {
            Some((name, count, limit)) => {
                Err(format!("{process:?} has {count} {name}, {limit} at most"))
            }
            None => Ok(()),
        }
    }
}

/// The maximum number of a node's conns, for each start of a node: three lanes, by two kinds of
/// routes, dialled from both sides.
const MAX_CONNS: u64 = 12;
/// The maximum number of messages that wait at a node, for each start of a node.
const MAX_WAITING: u64 = 200;

/// Limits how often the cluster wakes in a second, how many events a node reports, and how many
/// messages it sends. The limits are a multiple of what probes and the news of one change need.
#[derive(Debug, Default)]
pub(crate) struct ActivityRate {
    events: BTreeMap<ProcessId, u64>,
    sent: BTreeMap<ProcessId, (Duration, u64)>,
    /// When the wakes were counted last.
    counted: Duration,
}

impl Check for ActivityRate {
    fn name(&self) -> &'static str {
        "a bounded pace"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        let nodes = truth.identities() as u64;
        let check_limit = |name, count, limit| {
            if count <= limit {
                Ok(())
            } else {
                Err(format!("{count} {name} in a second, {limit} at most"))
            }
        };
        match &entry.event {
            LogEvent::Wakes(wakes) => {
                self.events.clear();
                // Closing all nodes at the end takes many seconds over datagrams.
                let since = std::mem::replace(&mut self.counted, entry.at);
                let seconds = (entry.at - since).as_secs().max(1);
                check_limit("turns", wakes / seconds, MAX_WAKES * nodes)
            }
            LogEvent::MemberEvent { process, .. } => {
                let events = self.events.entry(*process).or_default();
                *events += 1;
                check_limit("events", *events, MAX_EVENTS * nodes)
            }
            LogEvent::Measured { process, gauge } => {
                let before = self.sent.insert(*process, (entry.at, gauge.sent));
                let (since, sent) = before.unwrap_or((entry.at, gauge.sent));
                let seconds = (entry.at - since).as_secs().max(1);
                check_limit(
                    "messages",
                    gauge.sent.saturating_sub(sent) / seconds,
                    MAX_MESSAGES * nodes,
                )
            }
            _ => Ok(()),
        }
    }
}

/// The maximum number of wakes in a second, for each node.
const MAX_WAKES: u64 = 600;
/// The maximum number of events that one node reports in a second, for each node.
const MAX_EVENTS: u64 = 10;
/// The maximum number of messages that one node sends in a second, for each node.
const MAX_MESSAGES: u64 = 60;
