//! Received messages: first their updates, then their body.

use bytes::Bytes;
use rand::Rng;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::tree::wire::is_tree_message,
    detector::probe::AckMatch,
    members::member::MemberStatus,
    message::{Body, Message, StateRequest, encode_body},
    output::{Event, Via},
    push_pull,
    signed::{record::Version, signer::Signer},
    swim::{Swim, exchange::Lacking},
    time::Time,
};

/// How long after its request a node gets the nack of a helper without an ack, as a part of the probe timeout.
const NACK_AT: f64 = 0.8;

impl<S: Signer + ?Sized> Swim<S> {
    pub(super) fn receive(&mut self, now: Time, from: NodeId, bytes: &[u8], rng: &mut dyn Rng) {
        if is_tree_message(bytes) {
            return self.broadcasting().receive_tree(now, from, bytes, rng);
        }
        let Message { body, updates } = match Message::read(bytes) {
            Ok(message) => message,
            Err(error) => {
                debug!(%from, len = bytes.len(), %error, "dropped a message");
                self.counters.malformed += 1;
                return;
            }
        };
        self.owes_record = false;
        self.known_forgotten.clear();
        let known = self.prober.order().len();
        let is_returned_record = self.is_returned_record(&body, &updates);
        match &body {
            Body::State { .. } => self.take_state(from, updates, now, rng),
            _ => self.take_updates(from, updates, now, rng),
        }
        if self.is_over {
            return;
        }
        let added = self.prober.order().len().saturating_sub(known);
        if matches!(body, Body::State { .. }) {
            self.on_members_exchanged(added);
        }
        if added > 0 {
            self.exchange_after_joins(now);
        }
        if self.owes_record {
            self.outbox.send_record(from, Via::Packet, &Body::Gossip, &self.own);
        }
        // Two restarted nodes may each know the other's former record, and would reply in turns.
        if !is_returned_record {
            self.inform_other_session(from);
        }
        self.answer_forgotten(from);
        self.review_alerts(from, now);
        self.review_withheld(now);
        if makes_contact(&body) && self.spares_handshakes(now) && self.conns.is_responsive(from) {
            self.contacts.add(from);
        }
        self.handle_body(now, from, body, rng);
        self.broadcasting().after_message(now, from, rng);
    }

    fn handle_body(&mut self, now: Time, from: NodeId, body: Body, rng: &mut dyn Rng) {
        match body {
            Body::Ping { number, via } => {
                self.acknowledge(from, via, number);
                self.meet_prober(from, now);
            }
            Body::Ack { number, digest } => self.handle_ack(now, from, number, digest, rng),
            Body::PingRequest { number, target } => {
                self.handle_ping_request(now, from, number, target)
            }
            Body::Nack { number } => {
                self.prober.note_straggler(number, now);
                self.prober.on_nack(from, number);
            }
            Body::Refused { node, is_closed } => {
                self.handle_refused(from, node, is_closed, now, rng)
            }
            Body::Check { number } => self.answer_check(from, number, now),
            Body::CheckAck { number, has_trouble } => {
                self.on_check_ack(from, number, has_trouble, now)
            }
            Body::Leave => self.handle_leave(from),
            Body::LeaveAck { version } => self.handle_leave_ack(now, from, version),
            Body::StateRequest(request) => self.handle_state_request(now, from, &request, rng),
            Body::RangeSums(sums) => self.handle_range_sums(now, from, &sums),
            Body::State { wanted } => self.send_wanted_state(now, from, &wanted, rng),
            Body::MetadataRequest { about, hash } => {
                self.handle_metadata_request(now, from, about, &hash)
            }
            Body::Metadata { about, bytes } => self.handle_metadata(about, bytes),
            Body::Forget | Body::Gossip => (),
            body => self.broadcasting().handle_body(now, from, body, rng),
        }
    }

    fn handle_ack(&mut self, now: Time, from: NodeId, number: u32, digest: u64, rng: &mut dyn Rng) {
        self.prober.late_acks.on_ack(from, number, now);
        self.prober.note_straggler(number, now);
        self.sweeper.on_reply(from);
        match self.prober.on_ack(from, number) {
            AckMatch::Own => {
                self.sweeper.last_acked = Some(from);
                self.end_period_if_prompt(now);
            }
            AckMatch::Indirect { requester, number } => {
                let digest = self.digest();
                self.send(requester, Via::Packet, &Body::Ack { number, digest });
            }
            AckMatch::Nothing => return self.on_sweep_ack(from, number, now),
        }
        self.compare_member_digest(now, from, digest, rng);
    }

    /// Probes a member on behalf of another one that got no ack.
    fn handle_ping_request(&mut self, now: Time, from: NodeId, number: u32, target: NodeId) {
        self.broadcaster.note_loss(now);
        let is_known = self.table.get(from).is_some() && self.table.get(target).is_some();
        // On a long path, the nack would come after the probe has ended, and the requester would think itself slow.
        let wait = self.config.probe_timeout.mul_f64(NACK_AT);
        let nack = wait.saturating_sub(self.conns.round_trip_to(from));
        let nack = self.config.lifeguard.probe.then_some(nack);
        let end = self.config.probe_interval;
        let begun =
            is_known.then(|| self.prober.begin_indirect(from, number, target, now, nack, end));
        match begun.flatten() {
            Some(_) if self.membership().is_given_up(target) => {
                debug!(%from, %target, "the member is not dialled for a helper's ping")
            }
            Some(number) => self.ping(target, Via::Packet, number),
            None => {
                debug!(%from, %target, "dropped a request to probe a member");
                self.outbox.unserved += 1;
            }
        }
    }

    fn handle_leave(&mut self, from: NodeId) {
        let member = self.table.get(from).filter(|member| member.standing == MemberStatus::Left);
        if let Some(version) = member.map(|member| member.record.version) {
            self.send(from, Via::Packet, &Body::LeaveAck { version });
        }
    }

    fn handle_leave_ack(&mut self, now: Time, from: NodeId, version: Version) {
        let linger = self.linger();
        if let Some(leave) = self.leave.as_mut().filter(|_| version == self.own.version) {
            leave.confirm(from, now, linger);
        }
    }

    fn send_wanted_state(&mut self, now: Time, from: NodeId, wanted: &[u64], rng: &mut dyn Rng) {
        if !wanted.is_empty() && self.outbox.may_serve(from, now) {
            self.probe_lacking(from, Lacking::Wanted(wanted), now, rng);
            let pages = push_pull::wanted_entries(self.local_state(), wanted);
            self.outbox.serve(from, pages);
        }
    }

    fn handle_state_request(
        &mut self,
        now: Time,
        from: NodeId,
        request: &StateRequest,
        rng: &mut dyn Rng,
    ) {
        if self.outbox.may_serve(from, now) {
            self.on_exchange_requested(from, now);
            self.probe_lacking(from, Lacking::NotIn(request), now, rng);
            let pages = push_pull::reply(self.local_state(), request);
            self.outbox.serve(from, pages);
        }
    }

    /// Sends the metadata of a member, if their hash is the requested one.
    fn handle_metadata_request(&mut self, now: Time, to: NodeId, about: NodeId, hash: &[u8; 16]) {
        let bytes = if about == self.node() {
            (self.own.metadata == *hash).then(|| self.profile.metadata.clone())
        } else {
            self.metadata.get(about, hash)
        };
        if let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty())
            && self.outbox.may_serve(to, now)
        {
            self.outbox.page_limit.count(to, 1);
            self.outbox.push(
                to,
                Via::Packet,
                encode_body(&Body::Metadata { about, bytes }).freeze(),
            );
        }
    }

    fn handle_metadata(&mut self, about: NodeId, bytes: Bytes) {
        if self.metadata.take(about, bytes) {
            self.event(Event::Described(about))
        } else {
            self.counters.unwanted += 1
        }
    }
}

/// Whether a new node may gossip with the sender. If replies to a join counted, all joiners would gossip with their seed.
fn makes_contact(body: &Body) -> bool {
    matches!(
        body,
        Body::Ping { .. }
            | Body::Ack { .. }
            | Body::PingRequest { .. }
            | Body::Gossip
            | Body::Join { .. }
    )
}
