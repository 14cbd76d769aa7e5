//! A member that half works: it finds that out by checks, and says so in its record.
//!
//! With most of its packets lost, a member still refutes each suspicion in time. Observers cannot take its
//! work away on their own, since the owners of keys have to agree. So the member itself decides.

mod assessment;
mod checks;

use std::{collections::BTreeSet, time::Duration};

use rand::Rng;
use rumormill_transport_api::NodeId;

use self::{assessment::Assessment, checks::Check};
use crate::{
    config::{Config, Lifeguard},
    detector::{probe::Probe, suspicion::Timing},
    members::{
        member::{Member, MemberStatus},
        table::MemberChange,
    },
    message::{Body, encode_body},
    output::Via,
    signed::{condition::Condition, record::RecordState, signer::Signer},
    swim::Swim,
    time::Time,
};

/// What this node knows of its own condition, and how it reports that of others.
#[derive(Debug)]
pub(super) struct Degradation {
    is_enabled: bool,
    assessment: Assessment,
    /// The members that are reported as suspected until they are steady, whatever they refute meanwhile.
    held: BTreeSet<NodeId>,
}

/// The checks of a round.
const ROUND_CHECKS: usize = 3;

impl Degradation {
    pub(super) fn new(config: &Config) -> Self {
        Self { is_enabled: false, assessment: Assessment::new(config), held: BTreeSet::new() }
    }

    pub(super) fn condition(&self) -> Condition {
        self.assessment.condition()
    }

    pub(super) fn next_due(&self) -> Option<Time> {
        self.assessment.next_due()
    }

    pub(super) fn on_pause(&mut self, len: Duration, now: Time) {
        self.assessment.on_pause(len, now);
    }

    /// Whether a member is still reported as suspected from an earlier time.
    pub(super) fn is_held(&self, node: NodeId) -> bool {
        self.held.contains(&node)
    }

    /// Notes that a member has failed, or is forgotten.
    pub(super) fn release(&mut self, node: NodeId) {
        self.held.remove(&node);
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    /// Sets whether this node finds out that it is degraded. At first it does not.
    pub fn set_degradation(&mut self, is_enabled: bool, now: Time) {
        self.degradation.is_enabled = is_enabled;
        if !is_enabled {
            self.assess(now, Assessment::end_episode);
        }
    }

    /// Whether a live member, which may be this node, is degraded.
    pub(crate) fn is_degraded(&self, node: NodeId) -> bool {
        if node == self.node() {
            return self.degradation.condition() == Condition::Degraded;
        }
        let member = self.table.get(node).filter(|member| member.status().is_live());
        member.is_some_and(|member| member.record.condition() == Condition::Degraded)
    }

    /// The status of a member, as the events have it.
    pub(crate) fn reported_status(&self, member: &Member) -> MemberStatus {
        let is_held = self.degradation.is_held(member.record.node);
        if is_held { MemberStatus::Suspected } else { member.status() }
    }

    /// Returns how a new record is reported. A member that is not steady stays suspected, unless it has
    /// changed its name, addresses or metadata. Otherwise each refutation would cause two events.
    pub(super) fn damp(
        &mut self,
        node: NodeId,
        change: MemberChange,
        is_changed: bool,
    ) -> MemberChange {
        let was_held = self.degradation.held.remove(&node);
        let change = match change {
            MemberChange::Noted | MemberChange::Updated if was_held => MemberChange::Cleared,
            _ => change,
        };
        let condition = self.table.get(node).map(|member| member.record.condition());
        if change == MemberChange::Cleared && condition != Some(Condition::Steady) && !is_changed {
            self.degradation.held.insert(node);
            return MemberChange::Noted;
        }
        change
    }

    /// The timing for a suspicion of this member. That of a degraded one is always the longest: it has no
    /// work, and would otherwise fail and return whenever a refutation is late.
    pub(super) fn suspicion_timing(&self, node: NodeId) -> Timing {
        if !self.is_degraded(node) {
            return Timing::new(&self.config, self.size());
        }
        let config = Config {
            suspicion_mult: self.config.suspicion_mult * self.config.suspicion_max_mult.max(1.0),
            lifeguard: Lifeguard { suspicion: false, ..self.config.lifeguard },
            ..self.config.clone()
        };
        Timing::new(&config, self.size())
    }

    /// Notes a suspicion, if it is of this node. That is refuted next, which publishes its condition.
    pub(super) fn assess_suspicion(&mut self, about: NodeId, by: NodeId, now: Time) {
        if about == self.node() && self.may_check(now) {
            self.degradation.assessment.on_suspicion(by, now);
        }
    }

    /// Notes the result of a probe.
    pub(super) fn assess_probe(&mut self, probe: &Probe, now: Time) {
        let (asked, silent) = probe.helper_counts();
        self.degradation.assessment.on_probe(probe.target, probe.is_acked && asked == 0);
        if !probe.is_acked && silent == asked && self.may_check(now) {
            self.degradation.assessment.on_silence(now);
        }
    }

    /// Ends a round of checks if that is due, and begins the next one.
    pub(super) fn on_check_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        if self.degradation.next_due().is_none_or(|due| now < due) {
            return;
        }
        let live = self.table.live_count();
        self.assess(now, |assessment| assessment.end_round(live, now));
        if self.degradation.next_due().is_some() {
            let members = self.prober.random_members(ROUND_CHECKS, self.node(), rng);
            let checks = members.into_iter().map(|to| self.send_check(to, now)).collect();
            self.degradation.assessment.begin_round(checks, now);
        }
    }

    /// Replies to a check, with whether this node has trouble with members other than its sender.
    pub(super) fn answer_check(&mut self, from: NodeId, number: u32, now: Time) {
        let counts = |node| node != from && self.table.is_live(node);
        let has_trouble = self.degradation.assessment.has_trouble(now, counts);
        self.outbox.push(
            from,
            Via::Packet,
            encode_body(&Body::CheckAck { number, has_trouble }).freeze(),
        );
    }

    pub(super) fn on_check_ack(&mut self, from: NodeId, number: u32, has_trouble: bool, now: Time) {
        // A node whose link is full is slow, but it loses nothing. Moving its keys would only add to the load.
        if self.has_moving_backlog(from) {
            self.degradation.assessment.excuse_delay(from, number, now);
        }
        self.degradation.assessment.on_reply(from, number, has_trouble, now);
        // Not only when the round ends: a member that returns from a stall would get its keys back meanwhile.
        let live = self.table.live_count();
        self.assess(now, |assessment| assessment.degrade_if_stalling(live, now));
    }

    /// Whether an episode of checks may begin. A new member of a large cluster has few conns yet.
    fn may_check(&self, now: Time) -> bool {
        self.degradation.is_enabled && self.table.live_count() > 1 && !self.spares_handshakes(now)
    }

    /// Sends a check. At first those of a degraded node carry its record, since gossip may lose all copies.
    fn send_check(&mut self, to: NodeId, now: Time) -> Check {
        let number = self.prober.new_number();
        let body = Body::Check { number };
        if self.degradation.assessment.has_news(now) {
            self.outbox.send_record(to, Via::Packet, &body, &self.own);
        } else {
            self.outbox.push(to, Via::Packet, encode_body(&body).freeze());
        }
        Check { to, number, is_acked: false }
    }

    /// Changes the assessment, and signs a new record if the condition has changed.
    fn assess(&mut self, now: Time, change: impl FnOnce(&mut Assessment)) {
        let before = self.degradation.condition();
        change(&mut self.degradation.assessment);
        if self.degradation.condition() != before && self.own.state == RecordState::Alive {
            self.reissue(RecordState::Alive, now);
        }
    }
}
