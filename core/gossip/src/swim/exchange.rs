//! When a node exchanges state, with which member, and in which form.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use rand::{Rng, seq::IndexedRandom};
use rumormill_endpoint::Restraint;
use rumormill_transport_api::NodeId;
use tracing::{debug, trace};

use crate::{
    members::{
        member::{Member, MemberStatus},
        ranges::{MIN_MEMBERS, RangeSums},
    },
    message::{Body, StateRequest, encode_body},
    outbox::queue::UpdateKey,
    output::Via,
    signed::{record::Version, signer::Signer},
    swim::Swim,
    time::Time,
};

/// What decides about exchanges out of turn.
#[derive(Debug, Default)]
pub(super) struct Exchanges {
    /// Since when acks have shown that other nodes know different members.
    differs_since: Option<Time>,
    /// The earliest time of the next exchange for that reason.
    not_before: Time,
    partners: Partners,
    /// The latest joins that were queued for gossip, the oldest first.
    joins: VecDeque<(NodeId, Version)>,
}

/// The members that were chosen for an exchange lately, and since when.
///
/// While members join or are suspected, a node exchanges state up to five times a second. Each new
/// partner costs a stream and its handshake, which a starved node can afford least.
#[derive(Debug, Default)]
struct Partners(Vec<(NodeId, Time)>);

/// How a state exchange shows the members that a peer lacks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lacking<'a> {
    /// It asks for these fingerprints.
    Wanted(&'a [u64]),
    /// They are in the range of its request, and not among its fingerprints.
    NotIn(&'a StateRequest),
}

/// How long exchanges may fail to make the digests agree before this node doubts its own table.
const DISAGREEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a member has been alive before all others should know it, and it should know them.
const MIN_SETTLED_AGE: Duration = Duration::from_secs(30);

/// How long digests have to differ before they cause an exchange: two acks in a row, if a probe is
/// sent every second.
const DIGEST_MISMATCH_TIMEOUT: Duration = Duration::from_millis(900);

/// The shortest time between two such exchanges.
const MIN_EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// Up to how many members that time suffices. Under steady churn digests always differ, and an exchange
/// grows with the cluster, so from here on the time does, too.
const MEMBERS_PER_INTERVAL: f64 = 256.0;

/// From so many members on, an unknown node that probes this one is taken for a joiner.
const MANY_MEMBERS: usize = 8;

/// The joins that are gossiped at a time. Beyond it, the oldest are left to exchanges: a thousand would
/// fill all packets for three minutes.
const MAX_GOSSIPED_JOINS: usize = 64;

/// How many new members in one exchange show that gossip does not keep up with the joins.
const MIN_MISSED_JOINS: usize = 2;

/// The partners at a time. Beyond it, one of them is chosen instead of any other member.
const MAX_PARTNERS: usize = 4;

/// How long a member stays a partner.
const PARTNER_TIMEOUT: Duration = Duration::from_secs(60);

impl<S: Signer + ?Sized> Swim<S> {
    /// Exchanges state if a peer knows other members, and the difference lasts.
    pub(super) fn compare_member_digest(
        &mut self,
        now: Time,
        from: NodeId,
        digest: u64,
        rng: &mut dyn Rng,
    ) {
        if digest == self.digest() {
            self.exchanges.differs_since = None;
            return;
        }
        let since = *self.exchanges.differs_since.get_or_insert(now);
        let is_due =
            now.since(since) >= DIGEST_MISMATCH_TIMEOUT && now >= self.exchanges.not_before;
        if is_due && self.config.exchange_interval.is_some() {
            let factor = (self.size() as f64 / MEMBERS_PER_INTERVAL).max(1.0);
            self.exchanges.not_before = now + MIN_EXCHANGE_INTERVAL.mul_f64(factor);
            debug!(%from, "a member knows other members; exchanging state");
            self.exchange_out_of_turn(from, now, rng);
        }
    }

    /// Exchanges state with an unknown node that probes this one, if this one knows few members. It has then
    /// restarted without a seed, and acks in place of its former self, so no member would look for it.
    pub(super) fn meet_prober(&mut self, from: NodeId, now: Time) {
        let is_apart = self.table.get(from).is_none() && self.live() < MANY_MEMBERS;
        if is_apart && now >= self.exchanges.not_before && self.config.exchange_interval.is_some() {
            self.exchanges.not_before = now + MIN_EXCHANGE_INTERVAL;
            debug!(%from, "an unknown node takes this one for a member; exchanging state");
            self.request_state(from, Via::Stream);
        }
    }

    /// Probes one of the members that a peer lacks although this node has long listed them as alive.
    ///
    /// They may have ended while this node was away. Once the others have dropped them, they refuse their
    /// records without a reply, and only a probe finds out. Neighbors get one anyway.
    pub(super) fn probe_lacking(
        &mut self,
        peer: NodeId,
        lacking: Lacking<'_>,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        let is_settled = |member: &&Member| {
            member.status() == MemberStatus::Alive && now.since(member.since) >= MIN_SETTLED_AGE
        };
        let differs_for = self.exchanges.differs_since.map(|since| now.since(since));
        if differs_for.is_none_or(|time| time < DISAGREEMENT_TIMEOUT)
            || self.prober.has_only_neighbors()
            || self.table.get(peer).filter(is_settled).is_none()
        {
            return;
        }
        let listed: BTreeSet<&u64> = match lacking {
            Lacking::Wanted(wanted) => wanted.iter().collect(),
            Lacking::NotIn(request) => request.fingerprints.iter().collect(),
        };
        let is_lacking = |member: &&Member| match lacking {
            Lacking::Wanted(_) => listed.contains(&member.fingerprint),
            Lacking::NotIn(request) => {
                (request.first..=request.last).contains(&member.record.node)
                    && !listed.contains(&member.fingerprint)
            }
        };
        let members = self.table.iter().filter(is_settled).filter(is_lacking);
        let nodes: Vec<NodeId> = members.map(|member| member.record.node).collect();
        if let Some(node) = nodes.choose(rng) {
            debug!(%node, %peer, "a member lacks another one that it should know; probing that");
            self.prober.prioritize(*node);
        }
    }

    /// Notes that a member has failed. Nodes drop it at different moments, so their digests differ meanwhile.
    pub(super) fn expect_digest_mismatch(&mut self) {
        if self.table.suspected_count() > 0 {
            self.exchanges.differs_since = None;
        }
    }

    /// Notes that the first record of a member was queued for gossip.
    pub(super) fn on_join_queued(&mut self, node: NodeId, version: Version) {
        self.exchanges.joins.push_back((node, version));
        self.keep_latest_joins(MAX_GOSSIPED_JOINS);
    }

    /// Handles that a state exchange has added so many live members. If they are several, this node is new or
    /// members join faster than gossip spreads them. Its packets would then mostly repeat what exchanges bring.
    pub(super) fn on_members_exchanged(&mut self, count: usize) {
        if count >= MIN_MISSED_JOINS && Restraint::is_large(self.live()) {
            debug!(count, "an exchange is ahead of gossip; joins are left to exchanges");
            self.keep_latest_joins(0);
        }
    }

    fn keep_latest_joins(&mut self, count: usize) {
        let surplus = self.exchanges.joins.len().saturating_sub(count);
        for (node, version) in self.exchanges.joins.drain(..surplus) {
            let is_first_record =
                self.table.get(node).is_some_and(|it| it.record.version == version);
            if is_first_record && self.config.exchange_interval.is_some() {
                self.outbox.updates.remove(UpdateKey::Record(node));
            }
        }
    }

    /// Exchanges state with any member, so that no part of the cluster depends on its neighbors alone.
    pub(super) fn exchange_in_turn(&mut self, rng: &mut dyn Rng) {
        let member = if self.prober.has_only_neighbors() {
            self.prober.random_members(1, self.node(), rng).pop()
        } else {
            self.prober.order().choose(rng).copied()
        };
        member.into_iter().for_each(|node| self.exchange(node));
    }

    /// Exchanges state with `wanted`, or in a large cluster with a member that has a stream already.
    pub(super) fn exchange_out_of_turn(&mut self, wanted: NodeId, now: Time, rng: &mut dyn Rng) {
        if self.prober.has_only_neighbors() && !self.spares_handshakes(now) {
            return self.exchange(wanted);
        }
        let is_alive = |node| self.table.is_alive(node);
        let partner = self.exchanges.partners.choose(wanted, is_alive, now, rng);
        self.exchange(partner);
    }

    /// Notes that a member has a stream to this node, so that it costs nothing as a partner.
    pub(super) fn on_exchange_requested(&mut self, from: NodeId, now: Time) {
        self.exchanges.partners.admit(from, now);
    }

    /// Replies to the sums of another node with the fingerprints of the ranges that differ.
    pub(super) fn handle_range_sums(&mut self, now: Time, from: NodeId, sums: &RangeSums) {
        if self.outbox.may_serve(from, now) {
            let requests = sums.requests(self.local_state());
            self.outbox.serve(from, requests);
        }
    }

    /// Begins an exchange: with the sums of ranges if the table is large and the member is live.
    fn exchange(&mut self, with: NodeId) {
        if self.size() < MIN_MEMBERS || !self.table.is_live(with) {
            return self.request_state(with, Via::Stream);
        }
        trace!(%with, "comparing ranges of members");
        let sums = Body::RangeSums(RangeSums::of(self.local_state()));
        self.outbox.push(with, Via::Stream, encode_body(&sums).freeze());
    }
}

impl Partners {
    /// Returns `wanted` if it is a partner or there is room for it, or else a random partner.
    fn choose(
        &mut self,
        wanted: NodeId,
        is_alive: impl Fn(NodeId) -> bool,
        now: Time,
        rng: &mut dyn Rng,
    ) -> NodeId {
        self.0.retain(|(node, since)| now.since(*since) < PARTNER_TIMEOUT && is_alive(*node));
        if self.admit(wanted, now) {
            return wanted;
        }
        self.0.choose(rng).map_or(wanted, |(node, _)| *node)
    }

    /// Adds a partner if there is room. Returns whether it is one.
    fn admit(&mut self, node: NodeId, now: Time) -> bool {
        let is_known = self.0.iter().any(|(partner, _)| *partner == node);
        let is_added = !is_known && self.0.len() < MAX_PARTNERS;
        self.0.extend(is_added.then_some((node, now)));
        is_known || is_added
    }
}
