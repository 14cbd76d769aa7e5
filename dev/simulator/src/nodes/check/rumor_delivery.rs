//! Checks that each rumor is received once, or reported as a gap.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_gossip::{Gap, RumorId};
use rumormill_transport_api::NodeId;

use crate::nodes::{
    check::Check,
    ground_truth::GroundTruth,
    log::{Cluster, LogEntry, LogEvent, ProcessId},
};

/// Each process receives a rumor at most once, unchanged, and not after a gap that covers it. Each
/// process that knew the origin when it sent the rumor receives the rumor or a gap.
#[derive(Debug, Default)]
pub(crate) struct RumorDelivery {
    sent: BTreeMap<RumorId, (Duration, ProcessId)>,
    received: BTreeSet<(ProcessId, RumorId)>,
    gaps: Vec<(ProcessId, Gap)>,
    /// Since when a process knows the current start of a member, and the epoch of that start.
    known: BTreeMap<(ProcessId, NodeId), (Duration, u64)>,
    /// The processes that ran at the end, with their nodes.
    stayed: Vec<(ProcessId, NodeId)>,
    /// Since when all running processes agree on the members, so that each is connected with one
    /// that keeps the rumor.
    agreed_since: Option<Duration>,
    end: Duration,
}

impl RumorDelivery {
    fn receive(
        &mut self,
        process: ProcessId,
        id: RumorId,
        is_right: bool,
        truth: &GroundTruth,
    ) -> Option<String> {
        let is_own = truth.process(process).is_some_and(|state| state.node == id.origin);
        let is_in_gap = self.gaps.iter().any(|(other, gap)| *other == process && covers(gap, id));
        match () {
            () if !is_right => Some(format!("{process:?} heard something else than {id:?}")),
            () if is_own => Some(format!("{process:?} heard itself say {id:?}")),
            () if is_in_gap => Some(format!("{process:?} heard {id:?} after it had missed it")),
            () if !self.received.insert((process, id)) => {
                Some(format!("{process:?} heard {id:?} twice"))
            }
            () => None,
        }
    }

    fn receive_gap(&mut self, process: ProcessId, gap: Gap) -> Option<String> {
        let is_covered =
            |(other, id): &&(ProcessId, RumorId)| *other == process && covers(&gap, *id);
        if let Some((_, id)) = self.received.iter().find(is_covered) {
            return Some(format!("{process:?} misses {id:?}, which it heard"));
        }
        self.gaps.push((process, gap));
        None
    }

    /// Returns a rumor that was received or reported as a gap, but never sent. This shows only at
    /// the end: where messages take no time, other nodes receive a rumor before its origin has
    /// logged it.
    fn find_unsent(&self) -> Option<RumorId> {
        let received = self.received.iter().map(|(_, id)| *id);
        let in_gaps = self.gaps.iter().flat_map(|(_, gap)| {
            (gap.from..=gap.to).map(|number| RumorId {
                origin: gap.origin,
                epoch: gap.epoch,
                number,
            })
        });
        received.chain(in_gaps).find(|id| !self.was_sent(*id))
    }

    /// Whether a rumor was sent. One from before the first contact of its origin may have been signed
    /// again, with a later epoch.
    fn was_sent(&self, id: RumorId) -> bool {
        let mut of_origin = self.sent.keys().filter(|sent| sent.origin == id.origin);
        self.sent.contains_key(&id)
            || of_origin.any(|sent| sent.number == id.number && sent.epoch < id.epoch)
    }

    fn learn_member(&mut self, process: ProcessId, node: NodeId, start: u64, at: Duration) {
        let known = self.known.entry((process, node)).or_insert((at, start));
        if known.1 != start {
            *known = (at, start);
        }
    }

    /// Whether a process must receive a rumor or a gap.
    fn is_promised(&self, receiver: (ProcessId, NodeId), id: RumorId, sent: Duration) -> bool {
        let is_other = receiver.1 != id.origin;
        let known = self.known.get(&(receiver.0, id.origin));
        is_other
            && known
                .is_some_and(|(since, start)| *start == id.epoch && *since + MIN_KNOWN_TIME <= sent)
    }
}

impl Check for RumorDelivery {
    fn name(&self) -> &'static str {
        "rumors reach all"
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        let message = match &entry.event {
            LogEvent::RumorSent { process, id } => {
                let before = self.sent.insert(*id, (entry.at, *process));
                before.map(|_| format!("{id:?} was said twice"))
            }
            LogEvent::RumorReceived { process, id, is_right } => {
                self.receive(*process, *id, *is_right, truth)
            }
            LogEvent::RumorGap { process, gap } => self.receive_gap(*process, *gap),
            LogEvent::MemberChanged { process, member } => {
                self.learn_member(*process, member.node, member.version.epoch, entry.at);
                None
            }
            LogEvent::MemberRemoved { process, node } => {
                self.known.remove(&(*process, *node));
                None
            }
            // There is one such entry a second.
            LogEvent::Wakes(_) if !truth.is_over() => {
                let agrees = truth.disagreement().is_none();
                self.agreed_since = agrees.then(|| self.agreed_since.unwrap_or(entry.at));
                None
            }
            LogEvent::ObservationEnded => {
                let running = truth.running().filter(|(_, state)| state.cluster == Cluster::Ours);
                self.stayed = running.map(|(process, state)| (process, state.node)).collect();
                self.end = entry.at;
                None
            }
            _ => None,
        };
        message.map_or(Ok(()), Err)
    }

    fn finish(&mut self, truth: &GroundTruth) -> Result<(), String> {
        if let Some(id) = self.find_unsent() {
            return Err(format!("no node broadcast {id:?}"));
        }
        // Of two processes with one key, one may have received what the other did not.
        let mut indexes: BTreeMap<NodeId, BTreeSet<u16>> = BTreeMap::new();
        truth.processes().for_each(|(process, state)| {
            _ = indexes.entry(state.node).or_default().insert(process.node_index)
        });
        let is_single = |node: &NodeId| indexes.get(node).is_some_and(|indexes| indexes.len() == 1);
        let both = truth.calm_since().zip(self.agreed_since);
        let connected_since = both.map_or(self.end, |(calm, agreed_since)| calm.max(agreed_since));
        let kept = truth.config().rumors.kept;
        for (id, (sent, origin)) in &self.sent {
            let has_time = (*sent).max(connected_since) + REPAIR_TIMEOUT <= self.end
                && self.end < *sent + kept;
            let origin_stayed = self.stayed.iter().any(|(process, _)| process == origin);
            if !has_time || !origin_stayed || !is_single(&id.origin) {
                continue;
            }
            for receiver in self.stayed.iter().filter(|(_, node)| is_single(node)) {
                let (process, _) = *receiver;
                let is_in_gap =
                    self.gaps.iter().any(|(other, gap)| *other == process && covers(gap, *id));
                let is_settled = self.received.contains(&(process, *id)) || is_in_gap;
                if self.is_promised(*receiver, *id, *sent) && !is_settled {
                    return Err(format!("{process:?} has not heard {id:?}, said at {sent:?}"));
                }
            }
        }
        Ok(())
    }
}

fn covers(gap: &Gap, id: RumorId) -> bool {
    let is_of = (gap.origin, gap.epoch) == (id.origin, id.epoch);
    is_of && (gap.from..=gap.to).contains(&id.number)
}

/// How long a process must have known a member to know where its rumors begin. A joiner requests
/// that for four seconds.
const MIN_KNOWN_TIME: Duration = Duration::from_secs(6);
/// How long repair may take if no message is lost and all members know each other.
pub(crate) const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
