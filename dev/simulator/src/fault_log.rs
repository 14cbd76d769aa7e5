//! Decides whether the faults of a run allow a loss between two nodes. A short outage does not.

use std::{ops::Range, time::Duration};

use rumormill::testing::Link;

use crate::nodes::{Bandwidth, NodeIndex, Step};

/// The steps that a run has carried out, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FaultLog(Vec<(Duration, Step)>);

impl FaultLog {
    /// Creates the log of a run that begins with these links.
    pub(crate) fn new(link: Link) -> Self {
        Self(vec![(Duration::ZERO, Step::SetLinks(link))])
    }

    pub(crate) fn add(&mut self, at: Duration, step: &Step) {
        self.0.push((at, step.clone()));
    }

    /// Whether one of two nodes was down or overloaded, or their path had a long fault, in or shortly before a time.
    pub(crate) fn allows_loss(&self, pair: [NodeIndex; 2], during: Range<Duration>) -> bool {
        let is_near = |span: &Range<Duration>| {
            span.start <= during.end && during.start <= span.end.saturating_add(RECOVERY_TIME)
        };
        let is_long = |span: &&Range<Duration>| span.end - span.start > MAX_OUTAGE;
        self.spans(|step| stops_or_overloads(step, pair)).iter().any(is_near)
            || self.spans(|step| breaks_path(step, pair)).iter().filter(is_long).any(is_near)
    }

    /// Returns the times in which such faults were active. Those in quick succession count as one.
    fn spans(&self, is_fault: impl Fn(&Step) -> bool) -> Vec<Range<Duration>> {
        let mut spans: Vec<Range<Duration>> = Vec::new();
        for (index, (at, fault)) in
            self.0.iter().enumerate().filter(|(_, (_, step))| is_fault(step))
        {
            let end = if let Step::Flood(flood) = fault {
                *at + flood.duration
            } else {
                let repair = self.0[index + 1..].iter().find(|(_, step)| ends(step, fault));
                repair.map_or(Duration::MAX, |(at, _)| *at)
            };
            match spans.last_mut() {
                Some(last) if at.saturating_sub(last.end) <= MAX_OUTAGE => {
                    last.end = last.end.max(end)
                }
                _ => spans.push(*at..end),
            }
        }
        spans
    }
}

fn stops_or_overloads(step: &Step, pair: [NodeIndex; 2]) -> bool {
    match step {
        Step::Crash(node, _) | Step::Leave(node) | Step::Drain(node) => pair.contains(node),
        Step::Flood(flood) => pair.contains(&flood.from) || pair.contains(&flood.to),
        _ => false,
    }
}

fn breaks_path(step: &Step, pair: [NodeIndex; 2]) -> bool {
    let is_between = |from, to| pair == [from, to] || pair == [to, from];
    match step {
        Step::Partition(side) => side.contains(&pair[0]) != side.contains(&pair[1]),
        Step::PartitionOneWay { from, to } => is_between(*from, *to),
        Step::Block(pairs) => pairs.iter().any(|(from, to)| is_between(*from, *to)),
        Step::Pause(node) | Step::Suspend(node) => pair.contains(node),
        Step::SetLinks(link) => is_faulty(link),
        Step::SetLinksOf(node, Some(link)) => pair.contains(node) && is_faulty(link),
        Step::SetBandwidth(node, limit) => pair.contains(node) && *limit != Bandwidth::default(),
        _ => false,
    }
}

/// The bandwidths of scenarios are so low that their bursts are an overload.
fn is_faulty(link: &Link) -> bool {
    link.loss > MAX_LOSS
        || link.bandwidth.is_some()
        || 2 * (link.latency + link.jitter) > MAX_ROUND_TRIP
}

fn ends(step: &Step, fault: &Step) -> bool {
    match (fault, step) {
        (Step::Partition(_) | Step::PartitionOneWay { .. } | Step::Block(_), Step::Heal)
        | (Step::SetLinks(_), Step::SetLinks(_)) => true,
        (Step::Block(pairs), Step::Unblock(others)) => pairs == others,
        (Step::Crash(node, _) | Step::Leave(node) | Step::Drain(node), Step::Restart(other, _))
        | (Step::Pause(node) | Step::Suspend(node), Step::Resume(other))
        | (Step::SetLinksOf(node, _), Step::SetLinksOf(other, _))
        | (Step::SetBandwidth(node, _), Step::SetBandwidth(other, _)) => node == other,
        _ => false,
    }
}

/// The longest fault that must lose nothing.
pub(crate) const MAX_OUTAGE: Duration = Duration::from_secs(3);
/// How long after a fault its losses may show: the longest timeout of a call in a scenario.
const RECOVERY_TIME: Duration = Duration::from_secs(15);
/// A link that loses more, or has a longer round trip, counts as a fault.
const MAX_LOSS: f64 = 0.05;
const MAX_ROUND_TRIP: Duration = Duration::from_millis(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_outage_between_the_two_nodes_allows_a_loss() {
        let allows = |healed_at, pair, at| {
            let mut log = FaultLog::default();
            log.add(Duration::from_secs(10), &Step::Partition(vec![0]));
            log.add(Duration::from_secs(healed_at), &Step::Heal);
            log.allows_loss(pair, Duration::from_secs(at)..Duration::from_secs(at))
        };
        assert!(allows(14, [0, 1], 12));
        assert!(!allows(13, [0, 1], 12));
        assert!(!allows(14, [1, 2], 12));
        assert!(!allows(14, [0, 1], 9));
        assert!(!allows(14, [0, 1], 60));
    }
}
