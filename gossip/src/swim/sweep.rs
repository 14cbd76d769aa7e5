//! Runs sweeps: sends their pings, and suspects the members that stay silent.

use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    signed::{accusation::AccusationKind, signer::Signer},
    swim::{
        Swim,
        detector::sweep::{MAX_TARGETS, RoundOutcome, Sweep},
        message::{Body, encode_accusation, encode_body},
        output::Via,
    },
    time::Time,
};

/// The probe intervals between the end of a sweep and the next one.
const SWEEP_PAUSE: u32 = 5;
/// The witnesses that are pinged again in each round, and get the accusations, at most.
const MAX_WITNESSES: usize = 8;

impl<S: Signer + ?Sized> Swim<S> {
    /// Ends the round of a sweep if that is due, or begins a sweep if there is a reason.
    pub(super) fn on_sweep_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let interval = self.config.probe_interval;
        let Some(sweep) = &mut self.sweeper.current else { return self.maybe_sweep(now, rng) };
        if now < sweep.round_end {
            return;
        }
        let outcome = sweep.end_round(now + interval);
        if outcome == RoundOutcome::Repeat {
            return self.repeat_sweep(now, rng);
        }
        let sweep = self.sweeper.end(now + interval.saturating_mul(SWEEP_PAUSE));
        if let Some(sweep) = sweep.filter(|_| outcome == RoundOutcome::Suspect) {
            self.accuse_silent(&sweep, now, rng);
        }
    }

    fn maybe_sweep(&mut self, now: Time, rng: &mut dyn Rng) {
        let is_allowed = self.config.lifeguard.haste && self.config.lifeguard.probe;
        let suspected = self.table.suspected_count();
        let live = self.table.live_count();
        // With one other member, there is no witness.
        if !is_allowed || live < 2 || !self.sweeper.is_due(suspected, live, now) {
            return;
        }
        let survivor = self.sweeper.last_acked.filter(|node| self.is_live(*node));
        let mut nodes =
            self.prober.random_members(MAX_TARGETS, survivor.unwrap_or(self.own.node), rng);
        nodes.extend(survivor);
        debug!(
            targets = nodes.len(),
            suspected, "many members may have failed; pinging them at once"
        );
        let targets = nodes.into_iter().filter_map(|node| {
            Some((self.prober.new_number(), (node, self.table.get(node)?.record.version)))
        });
        let sweep = Sweep::new(targets.collect(), now + self.config.probe_interval);
        sweep
            .silent()
            .into_iter()
            .for_each(|(number, (node, _))| self.ping_alone(node, Via::Packet, number));
        self.sweeper.current = Some(sweep);
    }

    /// Pings the silent members again, in the last round in all the ways of a probe, and some witnesses.
    fn repeat_sweep(&mut self, now: Time, rng: &mut dyn Rng) {
        let Some(sweep) = &self.sweeper.current else { return };
        let silent = sweep.silent();
        let witnesses = sweep.witnesses();
        let uses_streams = sweep.is_last_round() && self.probes_over_streams(now);
        for (number, witness) in witnesses.sample(rng, MAX_WITNESSES) {
            self.ping(*witness, Via::Packet, *number);
        }
        for (number, (target, _)) in silent {
            self.ping_alone(target, Via::Packet, number);
            if uses_streams {
                self.ping_alone(target, Via::Stream, number);
            }
            if let Some((_, helper)) = witnesses.choose(rng) {
                let request = encode_body(&Body::PingRequest { number, target });
                self.push(*helper, Via::Packet, request.freeze());
            }
        }
    }

    /// Sends a ping without updates: each is sent only a few times, and the target has probably failed.
    fn ping_alone(&mut self, to: NodeId, via: Via, number: u32) {
        self.push(to, via, encode_body(&Body::Ping { number, via }).freeze());
    }

    /// Suspects the silent members that have signed no new record meanwhile. The witnesses get the
    /// accusations directly, since gossip would mostly go to failed members.
    fn accuse_silent(&mut self, sweep: &Sweep, now: Time, rng: &mut dyn Rng) {
        let mut packets = vec![encode_body(&Body::Gossip)];
        for (_, (node, version)) in sweep.silent() {
            let accusation = self.accusation(AccusationKind::Suspect, node);
            let Some(accusation) =
                accusation.filter(|it| it.version == version && self.table.wants(it))
            else {
                continue;
            };
            self.suspect(&accusation, now);
            let encoded = encode_accusation(&accusation);
            if packets.last().is_some_and(|packet| packet.len() + encoded.len() > self.room()) {
                packets.push(encode_body(&Body::Gossip));
            }
            packets.last_mut().into_iter().for_each(|packet| packet.extend_from_slice(&encoded));
        }
        let packets: Vec<_> = packets.into_iter().map(|packet| packet.freeze()).collect();
        for (_, witness) in sweep.witnesses().sample(rng, MAX_WITNESSES) {
            self.push_all(*witness, Via::Packet, packets.clone());
        }
    }

    /// Handles an ack that may belong to the current sweep.
    pub(super) fn on_sweep_ack(&mut self, from: NodeId, number: u32) {
        if self.sweeper.current.as_mut().is_some_and(|sweep| sweep.on_ack(from, number)) {
            self.sweeper.last_acked = Some(from);
            self.awareness.probe_acked();
        }
    }
}
