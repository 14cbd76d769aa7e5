//! Checks that messages arrive at most once, that losses have a cause, and that endpoints count them rightly.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_endpoint::{Class, Snapshot};

use crate::nodes::{
    check::Check,
    ground_truth::GroundTruth,
    log::{LogEntry, LogEvent, MessageId, ProcessId},
};

/// A message arrives at most once, at the node that it was sent to, from the node that sent it.
#[derive(Debug, Default)]
pub(crate) struct AtMostOnce {
    sent: BTreeSet<MessageId>,
    received: BTreeSet<MessageId>,
}

impl Check for AtMostOnce {
    fn name(&self) -> &'static str {
        "at most once"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        match &entry.event {
            LogEvent::Sent(label) if !self.sent.insert(*label) => Err(format!("two {label:?}")),
            LogEvent::RequestFinished { process, is_right: Some(false) } => {
                Err(format!("{process:?} got the answer to something else"))
            }
            LogEvent::Received { process, from, label } => {
                let node = |process| truth.process(process).map(|state| state.node);
                let is_genuine =
                    node(label.from) == Some(*from) && node(*process) == Some(label.to);
                match () {
                    () if !self.sent.contains(label) => Err(format!("no node sent {label:?}")),
                    () if !is_genuine => Err(format!("{process:?} got {label:?} from {from:?}")),
                    () if !self.received.insert(*label) => Err(format!("{label:?} came twice")),
                    () => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

/// A message to a live member arrives, unless a process ends or a fault lasts long.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    /// The messages that have not arrived, with the process that they are for, and when they were sent.
    missing: BTreeMap<MessageId, (ProcessId, Duration)>,
}

impl Check for Losses {
    fn name(&self) -> &'static str {
        "losses have a cause"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        match &entry.event {
            LogEvent::Sent(label) => {
                let is_live =
                    truth.view(label.from, label.to).is_some_and(|view| view.standing.is_live());
                if let Some((to, _)) = truth.latest(label.to).filter(|_| is_live) {
                    self.missing.insert(*label, (to, entry.at));
                }
            }
            LogEvent::Received { label, .. } => _ = self.missing.remove(label),
            _ => (),
        }
        Ok(())
    }

    fn finish(&mut self, truth: &GroundTruth) -> Result<(), String> {
        let has_copied_key = |process: ProcessId| {
            let node = truth.process(process).map(|state| state.node);
            let mut others =
                truth.processes().filter(|(other, _)| other.node_index != process.node_index);
            others.any(|(_, state)| Some(state.node) == node)
        };
        for (label, (to, at)) in &self.missing {
            let pair = [label.from.node_index, to.node_index];
            let has_cause = truth.faults().allows_loss(pair, *at..*at + DELIVERY_TIMEOUT);
            if !has_cause && !has_copied_key(label.from) && !has_copied_key(*to) {
                return Err(format!("{label:?}, sent at {at:?}, has not reached {to:?}"));
            }
        }
        Ok(())
    }
}

/// When an endpoint is closed, no message is in flight, and its counters match the messages that
/// were logged. If all endpoints have reported, no more messages arrived than were sent.
#[derive(Debug, Default)]
pub(crate) struct MessageCounters {
    sent: BTreeMap<ProcessId, u64>,
    received: BTreeMap<ProcessId, u64>,
    started: usize,
    closed: usize,
    /// A degraded node signs that into its state, which all nodes then exchange in bulk messages of their own.
    has_states: bool,
    outgoing: [u64; 3],
    incoming: [u64; 3],
}

impl Check for MessageCounters {
    fn name(&self) -> &'static str {
        "ledgers balance"
    }

    fn on_entry(&mut self, entry: &LogEntry, _: &GroundTruth) -> Result<(), String> {
        match &entry.event {
            LogEvent::Started { .. } => self.started += 1,
            LogEvent::Degraded(_) => self.has_states = true,
            LogEvent::Sent(label) => *self.sent.entry(label.from).or_default() += 1,
            LogEvent::Replied(process) => *self.sent.entry(*process).or_default() += 1,
            LogEvent::Received { process, .. } => *self.received.entry(*process).or_default() += 1,
            LogEvent::Closed { process, snapshot } => {
                return self.check_snapshot(*process, snapshot);
            }
            _ => (),
        }
        Ok(())
    }

    fn finish(&mut self, _: &GroundTruth) -> Result<(), String> {
        let has_all = self.closed == self.started;
        if self.outgoing.iter().zip(&self.incoming).any(|(outgoing, incoming)| outgoing < incoming)
            && has_all
        {
            Err(format!("{:?} arrived, and {:?} left, by class", self.incoming, self.outgoing))
        } else {
            Ok(())
        }
    }
}

impl MessageCounters {
    fn check_snapshot(&mut self, process: ProcessId, snapshot: &Snapshot) -> Result<(), String> {
        self.closed += 1;
        for class in [Class::Control, Class::Gossip, Class::Bulk] {
            let of_class = snapshot.class(class);
            if of_class.in_flight() != 0 {
                return Err(format!("{process:?} has lost sight of some: {of_class:?}"));
            }
            self.outgoing[class as usize] += of_class.carried + of_class.uncertain;
            self.incoming[class as usize] += of_class.delivered + of_class.overflowed;
        }
        let bulk = snapshot.class(Class::Bulk);
        let count = |of: &BTreeMap<ProcessId, u64>| of.get(&process).copied().unwrap_or_default();
        let (sent, received) = (count(&self.sent), count(&self.received));
        let is_sent_right = bulk.sent == sent || (self.has_states && bulk.sent > sent);
        if is_sent_right && bulk.delivered == received {
            Ok(())
        } else {
            Err(format!("{process:?} took {sent} and handed over {received}: {bulk:?}"))
        }
    }
}

/// How long a message may be in flight after a short outage, so that a later fault can still hit it.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(7);
