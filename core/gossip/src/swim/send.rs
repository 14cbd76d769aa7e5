//! Outgoing messages. Those with room to spare take updates along.

use bytes::BytesMut;
use rand::{Rng, RngExt};
use rumormill_endpoint::Restraint;
use rumormill_transport_api::NodeId;
use tracing::trace;

use crate::{
    detector::neighbors::MAX_NEIGHBORS,
    message::{Body, encode_accusation, encode_body},
    outbox::queue::UpdateKey,
    output::Via,
    push_pull::{self, LocalState},
    signed::{accusation::AccusationKind, signer::Signer},
    swim::Swim,
    time::Time,
};

impl<S: Signer + ?Sized> Swim<S> {
    /// Sends a message, and fills the rest of the packet with updates.
    pub(super) fn send(&mut self, to: NodeId, via: Via, body: &Body) {
        self.send_with(to, via, encode_body(body), None);
    }

    /// Sends a ping. A suspected target gets the suspicion as the first update (Lifeguard's buddy
    /// system).
    pub(super) fn ping(&mut self, to: NodeId, via: Via, number: u32) {
        let body = Body::Ping { number, via };
        if self.config.lifeguard.buddy && self.table.is_suspected(to) {
            self.send_with_suspicion(to, via, &body, to);
        } else {
            self.send(to, via, &body);
        }
    }

    /// Sends a message whose first update is an accusation against a suspected member.
    pub(super) fn send_with_suspicion(&mut self, to: NodeId, via: Via, body: &Body, of: NodeId) {
        let mut buf = encode_body(body);
        let first = self.outbox.updates.accusation_against(of);
        if first.is_none() {
            let accusation = self.accusation(AccusationKind::Suspect, of);
            buf.extend(accusation.iter().flat_map(encode_accusation));
        }
        self.send_with(to, via, buf, first);
    }

    /// Replies to a ping. A member that this node suspects or considers failed also gets the
    /// accusation, so that it can refute it.
    pub(super) fn acknowledge(&mut self, to: NodeId, via: Via, number: u32) {
        let ack = Body::Ack { number, digest: self.digest() };
        // An outage may have taken all gossip of the suspicion, and the next probe of the member may be a round away.
        if self.config.lifeguard.buddy && self.table.is_suspected(to) {
            return self.send_with_suspicion(to, via, &ack, to);
        }
        let mut buf = encode_body(&ack);
        let failure = self.table.get(to).and_then(|member| member.failure.as_deref());
        buf.extend(failure.into_iter().flat_map(encode_accusation));
        self.send_with(to, via, buf, None);
    }

    fn send_with(&mut self, to: NodeId, via: Via, mut buf: BytesMut, first: Option<UpdateKey>) {
        self.fill(&mut buf, first);
        self.outbox.push(to, via, buf.freeze());
    }

    fn fill(&mut self, buf: &mut BytesMut, first: Option<UpdateKey>) {
        let limit = self.config.retransmits(self.size());
        self.outbox.updates.fill(buf, self.outbox.room, limit, first);
    }

    /// Sends updates to random members, and to some that failed recently.
    pub(super) fn gossip(&mut self, now: Time, rng: &mut dyn Rng) {
        let mut targets =
            self.membership().packet_targets(self.config.gossip_fanout, self.node(), rng);
        if self.spares_handshakes(now) {
            targets = self.contacts.choose(targets, |node| self.table.is_alive(node), rng);
        }
        if targets.first().is_some_and(|to| self.gossip_backlog(*to)) {
            targets.clear();
        }
        targets.extend(self.random_recently_failed(now, rng));
        for to in targets {
            let mut buf = encode_body(&Body::Gossip);
            let empty = encode_body(&Body::Gossip).len();
            self.fill(&mut buf, None);
            if empty < buf.len() {
                self.outbox.push(to, Via::Packet, buf.freeze());
            }
            self.gossip_forgotten(to);
        }
    }

    /// Sends all packets of a turn to one member, if the updates fill them. Returns whether they do.
    ///
    /// As many updates spread as with a member for each packet. But one member wakes and acks instead of several,
    /// which is most of what a packet costs.
    fn gossip_backlog(&mut self, to: NodeId) -> bool {
        if self.prober.has_only_neighbors() || !self.conns.is_responsive(to) {
            return false;
        }
        let head = encode_body(&Body::Gossip);
        let limit = self.config.retransmits(self.size());
        let packets = self.outbox.updates.fill_packets(
            &head,
            self.config.gossip_fanout,
            self.outbox.room,
            limit,
        );
        let Some(packets) = packets else { return false };
        self.outbox.push_all(to, Via::Packet, packets.into_iter().map(BytesMut::freeze).collect());
        self.gossip_forgotten(to);
        true
    }

    /// Whether this node has joined many members so lately that its probes have not reached all neighbors.
    pub(super) fn spares_handshakes(&self, now: Time) -> bool {
        let round = self.config.probe_interval.saturating_mul(MAX_NEIGHBORS as u32);
        Restraint::is_large(self.live())
            && self.process.member_since.is_some_and(|since| now.since(since) < round)
    }

    /// Returns a member that failed recently, with the chance that it would have among all members.
    fn random_recently_failed(&self, now: Time, rng: &mut dyn Rng) -> Option<NodeId> {
        let is_recent = |node: &&NodeId| {
            let member = self.table.get(**node);
            member.is_some_and(|member| now.since(member.since) < self.config.gossip_to_failed)
        };
        let recent: Vec<NodeId> = self.table.failed().iter().filter(is_recent).copied().collect();
        let all =
            (recent.len() + self.table.live_count()).div_ceil(self.config.gossip_fanout.max(1));
        recent.get(rng.random_range(0..all.max(1))).copied()
    }

    /// Sends a node fingerprints of all known members, so that it replies with what differs.
    pub(super) fn request_state(&mut self, to: NodeId, via: Via) {
        trace!(%to, ?via, "requesting state");
        let requests = push_pull::requests(self.local_state());
        self.outbox.push_all(to, via, requests);
    }

    pub(super) fn local_state(&self) -> LocalState<'_> {
        LocalState { own: &self.own, table: &self.table }
    }

    pub(super) fn digest(&self) -> u64 {
        push_pull::digest(self.local_state())
    }
}
