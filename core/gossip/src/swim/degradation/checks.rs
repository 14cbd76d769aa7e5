//! The checks by which a node measures how much of its traffic is lost.
//!
//! Probes cannot do that: Lifeguard slows a node in trouble down to one in nine periods.

use std::{collections::VecDeque, time::Duration};

use rumormill_transport_api::NodeId;

use crate::time::Time;

/// The latest rounds of checks, the oldest first. Beyond [`MAX_ROUNDS`], the oldest is dropped.
#[derive(Debug, Default)]
pub(super) struct Rounds(VecDeque<Round>);

/// The result of [`SAMPLE_ROUNDS`] rounds in a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) start: Time,
    pub(super) sent: usize,
    /// The checks that had a reply within their round.
    pub(super) acked: usize,
}

/// Whether the latest direct probe or check of each member had a reply in time, the oldest first. Beyond
/// [`MAX_OUTCOMES`], the oldest is dropped.
#[derive(Debug, Default)]
pub(super) struct Outcomes(VecDeque<(NodeId, bool)>);

#[derive(Clone, Copy, Debug)]
pub(super) struct Check {
    pub(super) to: NodeId,
    pub(super) number: u32,
    pub(super) is_acked: bool,
}

#[derive(Debug)]
struct Round {
    start: Time,
    checks: Vec<Check>,
}

/// With three checks a round, a node that loses 80 % has at most three replies in two of three samples.
/// Where each link loses 10 %, that happens in one of two million.
const SAMPLE_ROUNDS: usize = 5;
/// The rounds whose late replies are still recognized.
const MAX_ROUNDS: usize = 20;
const MAX_OUTCOMES: usize = 9;

impl Rounds {
    pub(super) fn begin(&mut self, start: Time, checks: Vec<Check>) {
        if self.0.len() == MAX_ROUNDS {
            self.0.pop_front();
        }
        self.0.push_back(Round { start, checks });
    }

    /// The checks of the latest round.
    pub(super) fn latest(&self) -> &[Check] {
        self.0.back().map_or(&[], |round| &round.checks)
    }

    /// Handles a reply, which is in time within `timeout`. Returns whether it belongs to a check.
    pub(super) fn on_reply(
        &mut self,
        from: NodeId,
        number: u32,
        now: Time,
        timeout: Duration,
    ) -> bool {
        for Round { start, checks } in &mut self.0 {
            if let Some(check) = checks.iter_mut().find(|it| (it.to, it.number) == (from, number)) {
                check.is_acked |= now.since(*start) <= timeout;
                return true;
            }
        }
        false
    }

    /// Whether a member has not replied in time to a check of a round that has ended.
    pub(super) fn has_missed(&self, node: NodeId) -> bool {
        let ended = self.0.iter().rev().skip(1);
        ended.flat_map(|round| &round.checks).any(|check| check.to == node && !check.is_acked)
    }

    /// Sums up the latest rounds; `None` if there are too few, or one of them had too few members.
    pub(super) fn sample(&self) -> Option<Sample> {
        let first = self.0.len().checked_sub(SAMPLE_ROUNDS)?;
        let rounds = || self.0.range(first..);
        let checks = || rounds().flat_map(|round| &round.checks);
        rounds().all(|round| round.checks.len() > 1).then(|| Sample {
            start: self.0[first].start,
            sent: checks().count(),
            acked: checks().filter(|check| check.is_acked).count(),
        })
    }
}

impl Sample {
    /// Whether so little gets through that the node should have no work: at most a fifth.
    pub(super) fn is_severe(self) -> bool {
        5 * self.acked <= self.sent
    }

    /// Whether too little gets through for a recovery: at most a third.
    pub(super) fn is_poor(self) -> bool {
        3 * self.acked <= self.sent
    }
}

impl Outcomes {
    pub(super) fn note(&mut self, node: NodeId, is_acked: bool) {
        self.0.retain(|(other, _)| *other != node);
        if self.0.len() == MAX_OUTCOMES {
            self.0.pop_front();
        }
        self.0.push_back((node, is_acked));
    }

    /// Whether more than a third of the members for which `counts` holds have not replied.
    pub(super) fn are_poor(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let outcomes = || self.0.iter().filter(|(node, _)| counts(*node));
        3 * outcomes().filter(|(_, is_acked)| !is_acked).count() > outcomes().count()
    }
}
