//! How long a member is suspected before it is declared failed.
//!
//! Lifeguard (arXiv 1707.00788): the timeout starts at its maximum and gets shorter with each
//! independent confirmation, `max(Min, Max − (Max − Min) · log(C + 1) / log(k + 1))`.

use std::time::Duration;

use rumormill_transport_api::NodeId;

use crate::{
    config::{Config, scaled},
    signed::accusation::AccusationKind,
    time::Time,
};

/// The suspicion of one version of a member.
#[derive(Debug)]
pub(crate) struct Suspicion {
    since: Time,
    timing: Timing,
    /// The accusers, including the first; at most one more than the confirmations that count.
    accusers: Vec<NodeId>,
    /// The pauses of this node during the suspicion, by which it lasts longer.
    grace: Duration,
    /// How often the suspicion was extended.
    postponements: u8,
    is_hastened: bool,
    /// Until when the progress of a full conn, or the slowness or an outage of this node, keeps it open.
    extended: Time,
}

/// The timeout of suspicions in a cluster of a given size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Timing {
    min: Duration,
    max: Duration,
    /// The number of confirmations that makes it shortest: k.
    confirmations: usize,
}

/// How often a suspicion is extended, at most.
const MAX_POSTPONEMENTS: u8 = 3;
/// After so many of the shortest timeouts, a member fails even if it sends data: its gossip may have stopped.
const MAX_EXTENDED_TIMEOUTS: u32 = 15;

impl Timing {
    /// The timing for a cluster of `members`, including this node and the suspected one.
    pub(crate) fn new(config: &Config, members: usize) -> Self {
        let scale = (members.max(1) as f64).log10().max(1.0);
        let min = scaled(config.probe_interval, config.suspicion_mult * scale);
        let wanted = (config.suspicion_mult - 2.0).max(0.0) as usize;
        // The suspected member and its first accuser cannot confirm.
        let is_possible = wanted <= members.saturating_sub(2);
        if config.lifeguard.suspicion && is_possible && wanted > 0 {
            Self {
                min,
                max: scaled(min, config.suspicion_max_mult.max(1.0)),
                confirmations: wanted,
            }
        } else {
            Self { min, max: min, confirmations: 0 }
        }
    }

    /// The timeout after all confirmations.
    pub(crate) fn shortest(&self) -> Duration {
        self.min
    }

    /// The number of confirmations that make it shortest.
    pub(crate) fn confirmations(&self) -> usize {
        self.confirmations
    }

    /// The timeout after this many confirmations.
    fn after(&self, confirmations: usize) -> Duration {
        if self.confirmations <= confirmations {
            return self.min;
        }
        let share = (confirmations as f64 + 1.0).ln() / (self.confirmations as f64 + 1.0).ln();
        let shorter = scaled(self.max.saturating_sub(self.min), share);
        self.max.saturating_sub(shorter).max(self.min)
    }
}

impl Suspicion {
    pub(crate) fn new(by: NodeId, now: Time, timing: Timing) -> Self {
        Self {
            since: now,
            timing,
            accusers: vec![by],
            grace: Duration::ZERO,
            postponements: 0,
            is_hastened: false,
            extended: now,
        }
    }

    /// Whether an accusation by this node would change anything.
    pub(crate) fn wants(&self, kind: AccusationKind, by: NodeId) -> bool {
        match kind {
            AccusationKind::Suspect => self.counts(by),
            AccusationKind::Failed => !self.is_hastened,
        }
    }

    pub(crate) fn confirm(&mut self, by: NodeId) {
        if self.counts(by) {
            self.accusers.push(by);
        }
    }

    fn counts(&self, by: NodeId) -> bool {
        self.accusers.len() <= self.timing.confirmations && !self.accusers.contains(&by)
    }

    /// Shortens it to the minimum, because the suspicion of another node has ended.
    pub(crate) fn hasten(&mut self) {
        self.timing.max = self.timing.min;
        self.is_hastened = true;
    }

    pub(crate) fn is_hastened(&self) -> bool {
        self.is_hastened
    }

    pub(crate) fn deadline(&self) -> Time {
        let timeout = self.timing.after(self.accusers.len() - 1).saturating_add(self.grace);
        self.extended.max(self.since + timeout)
    }

    /// Lets it last for the shortest timeout after the last progress of a full conn to the member, which has
    /// shown that the member runs. Returns whether it goes on.
    pub(crate) fn extend(&mut self, since_progress: Duration, now: Time) -> bool {
        let end = self.since + self.timing.min.saturating_mul(MAX_EXTENDED_TIMEOUTS);
        self.extended = end.min(now + self.timing.min.saturating_sub(since_progress));
        self.extended > now
    }

    /// Lets it go on if it has lasted for less than `timeout`, and returns whether it does. It is soon due
    /// again, since the node may have recovered by then.
    pub(crate) fn stretch(&mut self, timeout: Duration, now: Time) -> bool {
        let end = self.since + timeout.saturating_add(self.grace);
        self.extended = end.min(now + self.timing.min / 4);
        self.extended > now
    }

    pub(crate) fn keep_until(&mut self, end: Time) {
        self.extended = end;
    }

    /// Extends it, a few times at most, so that a node that is paused again and again still
    /// decides.
    pub(crate) fn postpone(&mut self, by: Duration) {
        if self.postponements < MAX_POSTPONEMENTS {
            self.postponements += 1;
            self.grace = self.grace.saturating_add(by);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(timing: Timing, confirmations: usize) -> f64 {
        timing.after(confirmations).as_secs_f64()
    }

    #[test]
    fn confirmations_shorten_a_suspicion_as_the_paper_says() {
        let config = Config { suspicion_mult: 5.0, ..Config::lan() };
        let timing = Timing::new(&config, 100);
        assert_eq!(seconds(timing, 0), 60.0);
        let by_hand = 60.0 - 50.0 * 2_f64.ln() / 4_f64.ln();
        assert!((seconds(timing, 1) - by_hand).abs() < 1e-6);
        assert_eq!((seconds(timing, 3), seconds(timing, 9)), (10.0, 10.0));
    }

    #[test]
    fn suspicions_are_shortest_where_no_member_can_confirm() {
        let config = Config::lan();
        assert_eq!(seconds(Timing::new(&config, 3), 0), 4.0);
        assert_eq!(seconds(Timing::new(&config, 4), 0), 24.0);
        assert_eq!(seconds(Timing::new(&Config { suspicion_mult: 2.0, ..config }, 9), 0), 2.0);
    }

    #[test]
    fn extreme_settings_do_not_panic() {
        for mult in [f64::NAN, f64::INFINITY, -1.0, 1e300] {
            let (suspicion_mult, suspicion_max_mult) = (mult, mult);
            let config = Config { suspicion_mult, suspicion_max_mult, ..Config::lan() };
            (0..9).for_each(|count| _ = Timing::new(&config, 100).after(count));
        }
    }

    #[test]
    fn progress_extends_a_suspicion_for_a_minute_at_most() {
        let second = Duration::from_secs(1);
        let new =
            || Suspicion::new(NodeId([1; 32]), Time::default(), Timing::new(&Config::lan(), 3));
        let mut crashed = new();
        assert!(!crashed.extend(5 * second, crashed.deadline()), "that was before the suspicion");
        let mut busy = new();
        assert!(busy.extend(second, busy.deadline()));
        assert_eq!(busy.deadline().seconds(), 7);
        while busy.extend(second, busy.deadline()) {}
        assert_eq!(busy.deadline().seconds(), 60);
    }

    #[test]
    fn an_accuser_counts_once() {
        let node = |byte| NodeId([byte; 32]);
        let mut suspicion =
            Suspicion::new(node(1), Time::default(), Timing::new(&Config::lan(), 9));
        assert_eq!(suspicion.deadline().seconds(), 24);
        suspicion.confirm(node(1));
        assert_eq!(suspicion.deadline().seconds(), 24);
        suspicion.confirm(node(2));
        suspicion.confirm(node(3));
        assert_eq!(suspicion.deadline().seconds(), 4);
        assert!(!suspicion.wants(AccusationKind::Suspect, node(4)), "two confirmations are enough");
        suspicion.postpone(Duration::from_secs(3));
        assert_eq!(suspicion.deadline().seconds(), 7);
        (0..9).for_each(|_| suspicion.postpone(Duration::from_secs(3)));
        assert_eq!(suspicion.deadline().seconds(), 13);
    }

    #[test]
    fn a_failure_declared_elsewhere_shortens_a_suspicion_to_the_minimum() {
        let mut suspicion =
            Suspicion::new(NodeId([1; 32]), Time::default(), Timing::new(&Config::lan(), 9));
        assert!(suspicion.wants(AccusationKind::Failed, NodeId([2; 32])));
        suspicion.hasten();
        assert_eq!(suspicion.deadline().seconds(), 4);
        assert!(!suspicion.wants(AccusationKind::Failed, NodeId([3; 32])));
    }
}
