//! Probes of many members at once, for when most of a cluster has failed.
//!
//! SWIM probes one member in a period, and Lifeguard takes silent helpers for a sign that the node
//! itself is slow. So the few survivors of an outage would need minutes to suspect all the others.
//! A sweep pings many members together, for several rounds. Members that ack are witnesses: they show
//! that this node is neither slow nor cut off, and ping the silent members on its behalf. Only if
//! a witness acks in every round, and most members in none, are those suspected. With or without
//! witnesses, the node then knows its [`Reach`].
//!
//! A sweep begins with the neighbors, whose conns are open, so one that is not needed costs little.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_transport_api::NodeId;

use crate::{detector::reach::Reach, signed::record::Version, time::Time};

/// Decides when a sweep begins, and has the current one.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    pub(crate) current: Option<Sweep>,
    /// The targets and helpers of the latest probes, as long as none of them has answered.
    unanswered: usize,
    /// Whether the target of the latest probe was silent, and one of its helpers, too.
    has_silent_helper: bool,
    /// Whether a sweep has ended since the present suspicions began.
    has_swept: bool,
    reach: Reach,
    /// Whether the reach has changed since the driver took it.
    has_news: bool,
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
    /// All members that were pinged.
    targets: BTreeSet<NodeId>,
    /// Whether further members can be added after the first round.
    may_widen: bool,
    rounds: u32,
    /// Whether a witness has acked in each earlier round.
    is_witnessed: bool,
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
    /// Many neighbors are silent, so the sweep begins again with further members.
    Widen,
    /// The silent members are suspected.
    Suspect,
    /// Most members are silent, but this node may be the one that is cut off.
    Unwitnessed,
    /// The sweep ends without a result, since most members answer.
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
    /// Notes a probe without an ack. Of the `asked` helpers, `silent` did not even send a nack.
    pub(crate) fn probe_failed(&mut self, asked: usize, silent: usize) {
        self.has_silent_helper = silent > 0;
        self.unanswered =
            if silent == asked { self.unanswered.saturating_add(1 + asked) } else { 0 };
    }

    pub(crate) fn probe_acked(&mut self) {
        self.has_silent_helper = false;
        self.unanswered = 0;
    }

    /// Whether a sweep should begin: this node hears no member, or most members are silent or suspected.
    pub(crate) fn is_needed(&self, suspected: usize, live: usize) -> bool {
        let is_majority = suspected >= MIN_SUSPECTED && 2 * suspected > live;
        self.unanswered >= MIN_UNANSWERED || is_majority || self.reach.is_partial()
    }

    /// Whether there is a first sign that several members are silent at once.
    pub(crate) fn has_doubt(&self, suspected: usize, live: usize) -> bool {
        self.has_silent_helper || (are_many(suspected, live) && !self.has_swept)
    }

    /// Notes how many members are suspected. Suspicions outlast a sweep, and are a reason for only one.
    pub(crate) fn on_suspicions(&mut self, suspected: usize, live: usize) {
        self.has_swept &= are_many(suspected, live);
    }

    pub(crate) fn may_begin(&self, now: Time) -> bool {
        self.current.is_none() && now >= self.not_before
    }

    /// Notes that a sweep has ended. No other begins before `not_before`.
    pub(crate) fn pause_until(&mut self, not_before: Time) {
        self.has_silent_helper = false;
        self.unanswered = 0;
        self.has_swept = true;
        self.not_before = not_before;
    }

    /// Whether most members have been silent for a round or longer.
    pub(crate) fn is_outage(&self) -> bool {
        self.reach.is_partial() || self.current.as_ref().is_some_and(|sweep| sweep.rounds > 0)
    }

    pub(crate) fn reach(&self) -> &Reach {
        &self.reach
    }

    pub(crate) fn set_reach(&mut self, reach: Reach) {
        self.has_news |= self.reach != reach;
        self.reach = reach;
    }

    /// Returns the reach if it has changed since the last call.
    pub(crate) fn take_new_reach(&mut self) -> Option<Reach> {
        std::mem::take(&mut self.has_news).then(|| self.reach.clone())
    }

    /// Notes that a member has acked a ping.
    pub(crate) fn on_reply(&mut self, from: NodeId) {
        if self.reach.on_reply(from) {
            self.has_news = true;
            // The network may have healed, which the next sweep shows at once.
            self.not_before = Time::default();
        }
    }
}

impl Sweep {
    /// Begins a sweep of these targets, by the numbers of their probes, among so many live members.
    pub(crate) fn new(silent: BTreeMap<u32, Target>, live: usize, round_end: Time) -> Self {
        Self {
            targets: silent.values().map(|(node, _)| *node).collect(),
            may_widen: silent.len() < live,
            silent,
            witnesses: BTreeMap::new(),
            rounds: 0,
            is_witnessed: true,
            is_heard: false,
            round_end,
        }
    }

    pub(crate) fn targets(&self) -> &BTreeSet<NodeId> {
        &self.targets
    }

    pub(crate) fn may_widen(&self) -> bool {
        self.may_widen
    }

    /// Adds targets after [`RoundOutcome::Widen`].
    pub(crate) fn widen(&mut self, more: BTreeMap<u32, Target>) {
        self.targets.extend(more.values().map(|(node, _)| *node));
        self.silent.extend(more);
    }

    /// Handles an ack of a target, or one that a witness has passed on. Returns the target if it is the
    /// first ack of its probe.
    pub(crate) fn on_ack(&mut self, from: NodeId, number: u32) -> Option<NodeId> {
        self.is_heard |= self.witnesses.get(&number) == Some(&from);
        let (target, _) = *self.silent.get(&number)?;
        if target == from {
            self.witnesses.insert(number, from);
        } else if !self.witnesses.values().any(|witness| *witness == from) {
            return None;
        }
        self.is_heard = true;
        self.silent.remove(&number);
        Some(target)
    }

    /// Takes the silent members for which `is_late` holds as if they had acked.
    pub(crate) fn excuse(&mut self, is_late: impl Fn(NodeId) -> bool) {
        self.silent.retain(|_, (node, _)| !is_late(*node));
    }

    /// Ends a round. Another one would last until `next_end`.
    pub(crate) fn end_round(&mut self, next_end: Time) -> RoundOutcome {
        let is_heard = std::mem::take(&mut self.is_heard);
        self.round_end = next_end;
        // The neighbors are a small sample, in which a narrow majority may look like a minority.
        if std::mem::take(&mut self.may_widen) && 8 * self.silent.len() > 3 * self.targets.len() {
            return RoundOutcome::Widen;
        }
        self.rounds += 1;
        self.is_witnessed &= is_heard;
        if 2 * self.silent.len() <= self.targets.len() {
            RoundOutcome::Void
        } else if self.rounds < ROUNDS {
            RoundOutcome::Repeat
        } else if self.is_witnessed {
            RoundOutcome::Suspect
        } else {
            RoundOutcome::Unwitnessed
        }
    }

    pub(crate) fn is_first_round(&self) -> bool {
        self.rounds == 0
    }

    /// Whether the members that stay silent in this round are suspected.
    pub(crate) fn is_last_round(&self) -> bool {
        self.is_witnessed && self.rounds + 1 == ROUNDS
    }

    pub(crate) fn reach(&self) -> Reach {
        let silent: BTreeSet<_> = self.silent.values().map(|(node, _)| *node).collect();
        let replied = self.targets.difference(&silent).copied().collect();
        Reach::new(silent, replied)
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

fn are_many(suspected: usize, live: usize) -> bool {
    suspected >= 2 && 8 * suspected >= live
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
        Sweep::new(targets.collect(), 9, Time::default())
    }

    /// Runs a round in which these nodes ack.
    fn round(sweep: &mut Sweep, acks: &[u8]) -> RoundOutcome {
        acks.iter().for_each(|byte| _ = sweep.on_ack(node(*byte), u32::from(*byte)));
        sweep.end_round(Time::default())
    }

    #[test]
    fn members_are_suspected_only_if_a_witness_acks_in_every_round() {
        use RoundOutcome::{Repeat, Suspect, Unwitnessed, Void};
        let mut heard = sweep();
        assert_eq!([(); 4].map(|()| round(&mut heard, &[1])), [Repeat, Repeat, Repeat, Suspect]);
        assert_eq!(heard.silent().len(), 8);
        let mut cut_off = sweep();
        let outcomes = [&[1][..], &[], &[1], &[1]].map(|acks| round(&mut cut_off, acks));
        assert_eq!(outcomes, [Repeat, Repeat, Repeat, Unwitnessed]);
        assert_eq!(round(&mut sweep(), &[1, 2, 3, 4, 5]), Void, "most members answer");
    }

    #[test]
    fn only_witnesses_pass_on_acks() {
        let mut sweep = sweep();
        let acks = [(1, 2), (77, 2), (1, 1), (1, 2)];
        let targets = acks.map(|(from, number)| sweep.on_ack(node(from), number));
        assert_eq!(targets, [None, None, Some(node(1)), Some(node(2))]);
        assert_eq!((sweep.silent().len(), sweep.witnesses()), (7, vec![(1, node(1))]));
    }
}
