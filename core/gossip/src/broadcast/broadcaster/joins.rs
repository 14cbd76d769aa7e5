//! Makes a joiner known as quickly as its messages spread: its record crosses the tree once.
//!
//! The announcement is not acked. Each receiver also gossips the record, half as often as other updates, which soon
//! reaches the few members that were missed. Broadcasts pass the joiner by until it is known, so it then fetches
//! those from a member.

use std::iter::once;

use rand::Rng;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        broadcaster::Broadcasting,
        tree::{ring::Range, store::FORWARD_TIMEOUT},
    },
    message::Body,
    outbox::queue::UpdateKey,
    output::Via,
    push_pull::{self, LocalState},
    signed::{batch::Sequence, signer::Signer},
    time::Time,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Hands this node's record to the first member that it hears. That has the conns which a joiner lacks.
    pub(super) fn announce_join(&mut self, heard: NodeId, now: Time) {
        if self.tree.joins.is_announced() || !self.members.table.is_live(heard) {
            return;
        }
        self.refresh_ring();
        let mut members = once(heard).chain(self.tree.ring.members().iter().copied());
        let member = members.find(|member| self.members.table.is_alive(*member));
        let pause = self.config.gossip_interval.unwrap_or(self.config.probe_interval);
        self.tree.joins.on_announced(member, pause, now);
        let Some(member) = member else { return };
        debug!(%member, "announcing the join of this node");
        // The range of that member is the whole ring.
        let bound = self.tree.ring.bound(self.tree.ring.distance(member).wrapping_sub(1));
        self.outbox.send_record(
            member,
            Via::Stream,
            &Body::Join { node: self.node(), bound },
            self.members.own,
        );
    }

    /// Passes the record of a joiner on. It comes from the table, so it is verified.
    pub(super) fn handle_join(&mut self, now: Time, node: NodeId, bound: u64) {
        let Some(member) = self.members.table.get(node) else { return };
        let is_news = now.since(member.since) < FORWARD_TIMEOUT;
        if !is_news || !self.tree.joins.try_pass_on(node, member.record.version.epoch) {
            debug!(%node, "dropped the replay of a join");
            return;
        }
        self.refresh_ring();
        self.outbox.updates.halve(UpdateKey::Record(node), self.retransmits());
        let range = Range { after: 0, reach: self.tree.ring.reach(bound) };
        let mut reach = range.reach;
        for to in self.join_forwarders(node, range).into_iter().rev() {
            let join = Body::Join { node, bound: self.tree.ring.bound(reach) };
            let via = self.open_route(to).unwrap_or(Via::Stream);
            self.outbox.send_record(to, via, &join, &member.record);
            reach = self.tree.ring.distance(to) - 1;
        }
    }

    /// Fetches the joins and the broadcasts that have crossed the tree before this node was in it.
    pub(super) fn on_join_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let Some(mut member) = self.tree.joins.take_due(now) else { return };
        // In a rolling update, the seed may be the next to leave.
        if !self.members.table.is_alive(member) {
            let Some(other) = self.members.packet_targets(1, member, rng).pop() else { return };
            member = other;
        } else if let Some(other) = self.instead_of_busy(member, now) {
            debug!(%member, %other, "the seed is busy, so another member is asked from now on");
            self.tree.joins.continue_with(other);
            member = other;
        }
        debug!(%member, "asking a member what has passed this node by during its join");
        // Over one stream, the records arrive before the digests that name their members.
        if self.config.exchange_interval.is_some() {
            let state = LocalState { own: self.members.own, table: self.members.table };
            self.outbox.push_all(member, Via::Stream, push_pull::requests(state));
        }
        if self.config.rumors.repair_interval.is_some() {
            for sequence in [Sequence::Rumors, Sequence::Topics] {
                self.send_summary(member, Via::Stream, sequence, now, rng);
            }
        }
    }

    /// Returns the successor if a seed is late with its watermarks, as it is when many nodes join. It would reply to
    /// each request with the same members. The successor is watched, so its stream costs no further handshake.
    fn instead_of_busy(&self, seed: NodeId, now: Time) -> Option<NodeId> {
        let waited = self.tree.topics.baseline.unanswered_for(seed, now)?;
        if waited <= self.members.conns.round_trip_to(seed) * MAX_ROUND_TRIPS {
            return None;
        }
        let mut members = self.tree.ring.members().iter().copied();
        members.find(|member| *member != seed && self.members.table.is_alive(*member))
    }

    /// Returns the members that share a range, the nearest first. Each serves those before the next one.
    ///
    /// A cluster that never broadcasts has no conns to its children, and a join is not worth their handshakes. So
    /// any connected member can replace a child, and only the first member of the range may need a dial.
    fn join_forwarders(&self, joiner: NodeId, range: Range) -> Vec<NodeId> {
        let mut forwarders = Vec::new();
        for part in self.tree.ring.split(range) {
            let mut members = self.tree.ring.within(part).iter().copied();
            let forwarder = members.find(|&member| {
                member != joiner
                    && self.members.table.is_alive(member)
                    && (forwarders.is_empty() || self.open_route(member).is_some())
            });
            forwarders.extend(forwarder);
        }
        forwarders
    }

    /// How a message reaches a member without a dial.
    fn open_route(&self, to: NodeId) -> Option<Via> {
        let stream = self.members.conns.progress_to(to).map(|_| Via::Stream);
        stream.or_else(|| self.members.conns.is_responsive(to).then_some(Via::Packet))
    }
}

/// After so many round trips, watermarks are late. Dated ones take two.
const MAX_ROUND_TRIPS: u32 = 3;
