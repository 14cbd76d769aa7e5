//! Probes of many members at once, for when most of a cluster has failed.
//!
//! SWIM probes one member in a period, and Lifeguard takes silent helpers for a sign that the node
//! itself is slow. So the few survivors of an outage would need minutes to suspect all the others.
//! A sweep pings many members together, for several rounds. Members that ack are witnesses: they show
//! that this node is neither slow nor cut off, and ping the silent members on its behalf. Only if
//! a witness acks in every round, and most members in none, are those suspected.

use std::collections::BTreeMap;

use rumormill_transport_api::NodeId;

use crate::{signed::record::Version, time::Time};

/// Decides when a sweep begins, and has the current one.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    pub(crate) current: Option<Sweep>,
    /// The targets and helpers of the latest probes, as long as none of them has answered.
    unanswered: usize,
    /// The earliest time of the next sweep.
    not_before: Time,
    /// The member that has acked last. In a large cluster, a random choice may have no survivor.
    pub(crate) last_acked: Option<NodeId>,
}

/// The state of one sweep.
#[derive(Debug)]
pub(crate) struct Sweep {
    /// The members that have not acked, by the number of their probe.
    silent: BTreeMap<u32, Target>,
    /// The members that have acked themselves, by the number of their probe.
    witnesses: BTreeMap<u32, NodeId>,
    /// How many members were pinged at first.
    size: usize,
    rounds: u32,
    /// Whether a witness has acked in this round.
    is_heard: bool,
    /// When this round ends.
    pub(crate) round_end: Time,
}

/// A member, and the version of its record when the sweep began.
pub(crate) type Target = (NodeId, Version);

/// What follows from a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundOutcome {
    /// The silent members are pinged again.
    Repeat,
    /// The silent members are suspected.
    Suspect,
    /// The sweep ends without a result: most members answer, or this node may be the one that is cut off.
    Void,
}

/// The members of one sweep, at most. In a larger cluster, further sweeps find the rest.
pub(crate) const MAX_TARGETS: usize = 128;
/// The rounds in which a member has to be silent. Each lasts a probe interval.
const ROUNDS: u32 = 4;
/// How many targets and helpers in a row have to be silent for a sweep: those of two probes, with
/// three helpers each.
const MIN_UNANSWERED: usize = 8;
/// How many members have to be suspected for a sweep, besides being the majority.
const MIN_SUSPECTED: usize = 4;

impl Sweeper {
    /// Notes a probe to which neither the target nor any of these helpers has answered.
    pub(crate) fn probe_unanswered(&mut self, helpers: usize) {
        self.unanswered = self.unanswered.saturating_add(1 + helpers);
    }

    /// Notes a probe that got an ack or a nack.
    pub(crate) fn probe_answered(&mut self) {
        self.unanswered = 0;
    }

    /// Whether a sweep should begin: this node hears of nobody, or most members are suspected, and the
    /// suspicions need confirmations.
    pub(crate) fn is_due(&self, suspected: usize, live: usize, now: Time) -> bool {
        let is_majority = suspected >= MIN_SUSPECTED && 2 * suspected > live;
        let has_reason = self.unanswered >= MIN_UNANSWERED || is_majority;
        has_reason && self.current.is_none() && now >= self.not_before
    }

    /// Ends the current sweep, and returns it. No other begins before `not_before`.
    pub(crate) fn end(&mut self, not_before: Time) -> Option<Sweep> {
        self.unanswered = 0;
        self.not_before = not_before;
        self.current.take()
    }
}

impl Sweep {
    /// Begins a sweep of these targets, by the numbers of their probes.
    pub(crate) fn new(silent: BTreeMap<u32, Target>, round_end: Time) -> Self {
        let size = silent.len();
        let witnesses = BTreeMap::new();
        Self { silent, witnesses, size, rounds: 0, is_heard: false, round_end }
    }

    /// Handles an ack of a target, or one that a witness has passed on. Returns whether it is the
    /// first one of its probe.
    pub(crate) fn on_ack(&mut self, from: NodeId, number: u32) -> bool {
        self.is_heard |= self.witnesses.get(&number) == Some(&from);
        let Some(&(target, _)) = self.silent.get(&number) else { return false };
        if target == from {
            self.witnesses.insert(number, from);
        } else if !self.witnesses.values().any(|witness| *witness == from) {
            return false;
        }
        self.is_heard = true;
        self.silent.remove(&number);
        true
    }

    /// Ends a round. Another one would last until `next_end`.
    pub(crate) fn end_round(&mut self, next_end: Time) -> RoundOutcome {
        let is_heard = std::mem::take(&mut self.is_heard);
        self.rounds += 1;
        self.round_end = next_end;
        if !is_heard || 2 * self.silent.len() <= self.size {
            RoundOutcome::Void
        } else if self.rounds < ROUNDS {
            RoundOutcome::Repeat
        } else {
            RoundOutcome::Suspect
        }
    }

    /// Whether the members that stay silent in this round are suspected.
    pub(crate) fn is_last_round(&self) -> bool {
        self.rounds + 1 == ROUNDS
    }

    /// The members that have not acked, with the numbers of their probes.
    pub(crate) fn silent(&self) -> Vec<(u32, Target)> {
        self.silent.iter().map(|(number, target)| (*number, *target)).collect()
    }

    /// The members that have acked, with the numbers of their probes.
    pub(crate) fn witnesses(&self) -> Vec<(u32, NodeId)> {
        self.witnesses.iter().map(|(number, node)| (*number, *node)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 32])
    }

    /// A sweep of the nodes 1 to 9, whose probes have the same numbers.
    fn sweep() -> Sweep {
        let targets = (1..=9).map(|byte| (u32::from(byte), (node(byte), Version::default())));
        Sweep::new(targets.collect(), Time::default())
    }

    /// Runs a round in which these nodes ack.
    fn round(sweep: &mut Sweep, acks: &[u8]) -> RoundOutcome {
        acks.iter().for_each(|byte| _ = sweep.on_ack(node(*byte), u32::from(*byte)));
        sweep.end_round(Time::default())
    }

    #[test]
    fn members_are_suspected_only_if_a_witness_acks_in_every_round() {
        use RoundOutcome::{Repeat, Suspect, Void};
        let mut heard = sweep();
        assert_eq!([(); 4].map(|()| round(&mut heard, &[1])), [Repeat, Repeat, Repeat, Suspect]);
        assert_eq!(heard.silent().len(), 8);
        let mut cut_off = sweep();
        assert_eq!([round(&mut cut_off, &[1]), round(&mut cut_off, &[])], [Repeat, Void]);
        assert_eq!(round(&mut sweep(), &[]), Void);
        assert_eq!(round(&mut sweep(), &[1, 2, 3, 4, 5]), Void, "most members answer");
    }

    #[test]
    fn only_witnesses_pass_on_acks() {
        let mut sweep = sweep();
        assert!(!sweep.on_ack(node(1), 2) && !sweep.on_ack(node(77), 2));
        assert!(sweep.on_ack(node(1), 1) && sweep.on_ack(node(1), 2));
        assert_eq!((sweep.silent().len(), sweep.witnesses()), (7, vec![(1, node(1))]));
    }
}
