//! Runs sweeps: sends their pings, and suspects the members that stay silent.

use std::collections::BTreeMap;

use rand::{Rng, seq::IndexedRandom};
use rumormill_endpoint::Restraint;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    detector::{
        neighbors::{MAX_NEIGHBORS, distance},
        reach::Reach,
        suspicion::Timing,
        sweep::{MAX_TARGETS, RoundOutcome, Sweep, Target},
    },
    message::{Body, encode_accusation, encode_body},
    output::Via,
    signed::{accusation::AccusationKind, signer::Signer},
    swim::Swim,
    time::Time,
};

/// The probe intervals between the end of a sweep and the next one.
const SWEEP_PAUSE: u32 = 5;
/// The witnesses that are pinged again in each round, and get the accusations, at most.
const MAX_WITNESSES: usize = 8;
/// For how many probe intervals after its join the handshakes of a node may explain silent members.
const JOIN_INTERVALS: u32 = 5;

impl<S: Signer + ?Sized> Swim<S> {
    /// Ends the round of a sweep if that is due, or begins a sweep if there is a reason.
    pub(super) fn on_sweep_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        if self.sweeper.reach().is_partial()
            && !self.sweeper.reach().silent().any(|it| self.table.is_live(it))
        {
            self.sweeper.set_reach(Reach::default());
        }
        let interval = self.config.probe_interval;
        let Some(mut sweep) = self.sweeper.current.take_if(|sweep| now >= sweep.round_end) else {
            return self.maybe_sweep(now, rng);
        };
        sweep.excuse(|node| self.has_moving_backlog(node));
        let outcome = sweep.end_round(now + interval);
        let is_narrow = self.restraint(now).is_starved;
        match outcome {
            // So few witnesses are no narrow majority.
            RoundOutcome::Widen if is_narrow && sweep.witnesses().len() < MAX_WITNESSES => {
                debug!("this node is starved, so its sweep keeps to the neighbors")
            }
            RoundOutcome::Widen => {
                let mut nodes = self.prober.random_members(MAX_TARGETS, self.node(), rng);
                nodes.retain(|node| !sweep.targets().contains(node));
                nodes.truncate(MAX_TARGETS - sweep.targets().len());
                sweep.widen(self.sweep_targets(nodes));
            }
            RoundOutcome::Suspect | RoundOutcome::Unwitnessed => {
                debug!(silent = sweep.silent().len(), ?outcome, "most members are silent");
                self.sweeper.set_reach(sweep.reach());
            }
            RoundOutcome::Repeat | RoundOutcome::Void => (),
        }
        if matches!(outcome, RoundOutcome::Repeat | RoundOutcome::Widen) {
            self.sweeper.current = Some(sweep);
            return self.repeat_sweep(now, rng);
        }
        self.sweeper.pause_until(now + interval.saturating_mul(SWEEP_PAUSE));
        if outcome == RoundOutcome::Suspect {
            self.accuse_silent(&sweep, now, rng);
        }
    }

    /// Makes up for a pause, in which the acks of the current sweep were not read.
    pub(super) fn on_sweep_paused(&mut self, now: Time) {
        let resumes = self.restraint(now).is_starved;
        match &mut self.sweeper.current {
            Some(sweep) if resumes => sweep.round_end = now + self.config.probe_interval,
            current => *current = None,
        }
    }

    /// Whether most members are silent or this node is starved, so that a failed dial says little about its member.
    pub(crate) fn is_cut_off_or_slow(&self, now: Time) -> bool {
        self.sweeper.is_outage() || self.restraint(now).is_starved
    }

    /// Returns which members this node reaches, if that has changed since the last call.
    pub(crate) fn take_new_reach(&mut self) -> Option<Reach> {
        self.sweeper.take_new_reach()
    }

    fn maybe_sweep(&mut self, now: Time, rng: &mut dyn Rng) {
        let is_allowed = self.config.lifeguard.haste && self.config.lifeguard.probe;
        let suspected = self.table.suspected_count();
        let live = self.table.live_count();
        self.sweeper.on_suspicions(suspected, live);
        let has_reason = self.sweeper.is_needed(suspected, live)
            || (self.sweeper.has_doubt(suspected, live) && !self.is_busy_joining(now));
        // With one other member, there is no witness.
        if !is_allowed || live < 2 || !has_reason || !self.sweeper.may_begin(now) {
            return;
        }
        let survivor = self.sweeper.last_acked.filter(|node| self.table.is_live(*node));
        let mut nodes =
            self.prober.random_members(MAX_NEIGHBORS, survivor.unwrap_or(self.own.node), rng);
        nodes.extend(survivor);
        debug!(
            targets = nodes.len(),
            suspected, "many members may have failed; pinging them at once"
        );
        let sweep = Sweep::new(self.sweep_targets(nodes), live, now + self.config.probe_interval);
        // Loss alone should not widen a sweep, since the further members cost a handshake each.
        let pings = if sweep.may_widen() { 2 } else { 1 };
        // Only acks end a partial reach, so a node that has one pings them all.
        let mut targets = sweep.silent();
        targets.retain(|(_, (node, _))| {
            self.sweeper.reach().is_partial() || !self.membership().is_given_up(*node)
        });
        for _ in 0..pings {
            for (number, (node, _)) in &targets {
                self.ping_alone(*node, Via::Packet, *number);
            }
        }
        self.sweeper.current = Some(sweep);
    }

    /// Whether members may be silent because this node is new and slow. A sweep would add handshakes to that.
    fn is_busy_joining(&self, now: Time) -> bool {
        let join = self.config.probe_interval.saturating_mul(JOIN_INTERVALS);
        let is_joining = self.process.member_since.is_some_and(|since| now.since(since) < join);
        self.spares_handshakes(now) && (is_joining || self.prober.late_acks.is_recent(now))
    }

    fn sweep_targets(&mut self, nodes: Vec<NodeId>) -> BTreeMap<u32, Target> {
        let targets = nodes.into_iter().filter_map(|node| {
            Some((self.prober.new_number(), (node, self.table.get(node)?.record.version)))
        });
        targets.collect()
    }

    /// Pings the silent members again, in the last round in all the ways of a probe, and some witnesses.
    fn repeat_sweep(&mut self, now: Time, rng: &mut dyn Rng) {
        let Some(sweep) = &self.sweeper.current else { return };
        let mut silent = sweep.silent();
        silent.retain(|(_, (node, _))| !self.membership().is_given_up(*node));
        let witnesses = sweep.witnesses();
        // Of so many witnesses, the closest to a member has a conn to it, and this node need not dial.
        let is_indirect = witnesses.len() >= MAX_WITNESSES && !self.prober.has_only_neighbors();
        // A request costs four packets, and often a dial of the helper.
        let are_few = silent.len() <= Restraint::FEW_MEMBERS;
        let asks_helpers = sweep.is_first_round() || sweep.is_last_round() || are_few;
        let uses_streams = sweep.is_last_round() && self.probes_over_streams(now);
        for (number, witness) in witnesses.sample(rng, MAX_WITNESSES) {
            self.ping(*witness, Via::Packet, *number);
        }
        for (number, (target, _)) in silent {
            if !is_indirect || self.conns.is_responsive(target) {
                self.ping_alone(target, Via::Packet, number);
                if uses_streams {
                    self.ping_alone(target, Via::Stream, number);
                }
            }
            let helper = if is_indirect {
                witnesses.iter().min_by_key(|(_, witness)| distance(*witness, target))
            } else {
                witnesses.choose(rng)
            };
            if let Some((_, helper)) = helper.filter(|_| asks_helpers) {
                let request = encode_body(&Body::PingRequest { number, target });
                self.outbox.push(*helper, Via::Packet, request.freeze());
            }
        }
    }

    /// Sends a ping without queued updates: each is sent only a few times, and the target has probably failed.
    /// A suspected target still learns of its suspicion.
    fn ping_alone(&mut self, to: NodeId, via: Via, number: u32) {
        let mut buf = encode_body(&Body::Ping { number, via });
        if self.config.lifeguard.buddy && self.table.is_suspected(to) {
            let accusation = self.accusation(AccusationKind::Suspect, to);
            buf.extend(accusation.iter().flat_map(encode_accusation));
        }
        self.outbox.push(to, via, buf.freeze());
    }

    /// Suspects the silent members that have signed no new record meanwhile. The witnesses get the
    /// accusations directly, since gossip would mostly go to failed members.
    fn accuse_silent(&mut self, sweep: &Sweep, now: Time, rng: &mut dyn Rng) {
        let mut packets = vec![encode_body(&Body::Gossip)];
        for (_, (node, version)) in sweep.silent() {
            let accusation = self.accusation(AccusationKind::Suspect, node);
            let Some(accusation) =
                accusation.filter(|it| it.version == version && self.is_news(it))
            else {
                continue;
            };
            self.suspect(&accusation, now);
            let encoded = encode_accusation(&accusation);
            if packets.last().is_some_and(|packet| packet.len() + encoded.len() > self.outbox.room)
            {
                packets.push(encode_body(&Body::Gossip));
            }
            packets.last_mut().into_iter().for_each(|packet| packet.extend_from_slice(&encoded));
        }
        // Too few members are left to confirm the suspicions, and the witnesses have done that already.
        if sweep.witnesses().len() < Timing::new(&self.config, self.size()).confirmations() {
            for (_, (node, version)) in sweep.silent() {
                self.table.hasten(node, version);
            }
        }
        let packets: Vec<_> = packets.into_iter().map(|packet| packet.freeze()).collect();
        for (_, witness) in sweep.witnesses().sample(rng, MAX_WITNESSES) {
            self.outbox.push_all(*witness, Via::Packet, packets.clone());
        }
    }

    /// Handles an ack that may belong to the current sweep.
    pub(super) fn on_sweep_ack(&mut self, from: NodeId, number: u32, now: Time) {
        let sweep = self.sweeper.current.as_mut();
        let Some(target) = sweep.and_then(|sweep| sweep.on_ack(from, number)) else { return };
        self.sweeper.last_acked = Some(from);
        self.sweeper.on_reply(target);
        // An ack counts in any round, so it does not show that a slow node has recovered.
        if !self.prober.late_acks.has_stragglers(now) {
            self.awareness.probe_acked();
        }
    }
}
