//! Repair of batches: requests for ranges of numbers, and the digests of topics.

use std::{collections::BTreeSet, mem::take, time::Duration};

use rand::Rng;
use rumormill_endpoint::flow::Arriving;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        broadcaster::{
            Broadcasting, DIGEST_COST, LOOKUP_COST, forwarder::MAX_RETRANSMITTED,
            topic_ends::inquired,
        },
        rumors::{delivery_window::NumberRange, digest::choose_entries},
        tree::{
            Claim,
            copies::Reason,
            forwards::Forward,
            ring::Range,
            wire::{TreeMessage, WantedRange},
        },
    },
    message::lists::{DigestEntry, ListItem},
    output::Via,
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Sequence},
        signer::Signer,
    },
    time::{EXPIRE_EVERY, Time, next_tick},
};

/// No other member has the batches in the reserve, so a peer gets as much of them as from this many members. That
/// is half of its outbox at once.
const RESERVE_SHARES: usize = 4;

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Requests what a peer has and this node lacks, unless it arrives within the timeout of an ack.
    pub(super) fn note_claim(&mut self, claim: Claim, now: Time) {
        let due = now + self.tree.forwards.timeout();
        if !self.missing_ranges(claim).is_empty() && !self.tree.claims.insert(claim, due) {
            self.counters.rumors_unasked += 1;
        }
    }

    /// Sets the timer of digests, unless it runs.
    pub(super) fn resume_batch_repair(&mut self, now: Time) {
        if !self.tree.is_repairing() {
            self.tree.repair_at = next_tick(*self.repair_at, self.batch_repair_interval(), now);
        }
    }

    fn batch_repair_interval(&self) -> Duration {
        self.config.rumors.repair_interval.unwrap_or(EXPIRE_EVERY)
    }

    pub(super) fn on_batch_repair_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        while let Some(claim) = self.tree.claims.take_due(now) {
            self.request_batches(claim, now);
        }
        if !self.tree.is_repairing() || now < self.tree.repair_at {
            return;
        }
        self.tree.repair_at = next_tick(self.tree.repair_at, self.batch_repair_interval(), now);
        self.tree.store.expire(now, self.config.rumors.kept);
        self.tree.missing.expire(now, self.config.rumors.kept);
        self.tree.copies.expire(now);
        self.tree.topics.expire_catch_ups(now);
        if self.config.rumors.repair_interval.is_some() {
            self.send_digests(now, rng);
        }
    }

    fn send_digests(&mut self, now: Time, rng: &mut dyn Rng) {
        // Probes keep the conns to neighbors open. Any other member would cost a handshake.
        for to in self.members.prober.random_members(1, self.node(), rng) {
            let entries =
                choose_entries(self.tree.topics.recent(to, now), self.max_digest_entries(), rng);
            if self.is_full(&entries) {
                self.send_summary(to, Via::Packet, Sequence::Topics, now, rng);
            } else if !entries.is_empty() {
                self.send_tree(to, Via::Packet, &TreeMessage::Digest(entries));
            }
        }
    }

    /// Notes what the sender of a digest has and this node lacks. Returns whether it was looked at.
    pub(super) fn compare_topic_digest(
        &mut self,
        now: Time,
        peer: NodeId,
        entries: &[DigestEntry],
    ) -> bool {
        let is_inquiry = inquired(entries).is_some();
        // An inquiry concerns one origin, and many are due when a partition heals.
        let share = if is_inquiry { entries.len() } else { DigestEntry::MAX_COUNT };
        if !self.may_serve_batches(peer, DIGEST_COST / DigestEntry::MAX_COUNT * share, now) {
            return false;
        }
        for &entry in entries {
            let DigestEntry { by, epoch, highest, .. } = entry;
            let may_be_old = self.ask_before_fetching(peer, Sequence::Topics, entry, now);
            let origins = self.origins(by);
            if origins.is_empty() && !may_be_old {
                self.tree.topics.note_stranger(entry, now);
            }
            for (origin, _) in origins {
                let Some(standing) = self.standing(origin) else { continue };
                self.tree.topics.note_claim(origin, entry, standing, now);
                // Each reply to an inquiry counts, since its sender may be leaving. One member is asked at a time.
                let sequence = Sequence::Topics;
                self.note_claim(Claim { peer, sequence, origin, epoch, highest }, now);
            }
        }
        true
    }

    pub(super) fn reply_topic_digest(
        &mut self,
        now: Time,
        to: NodeId,
        theirs: &[DigestEntry],
        rng: &mut dyn Rng,
    ) {
        if let Some(by) = inquired(theirs) {
            return self.reply_inquiry(to, by);
        }
        let covers = |their: &DigestEntry, our: &DigestEntry| {
            (their.by, their.epoch) == (our.by, our.epoch) && their.prefix >= our.highest
        };
        let is_lacking = |our: &DigestEntry| !theirs.iter().any(|their| covers(their, our));
        let mut recent = self.tree.topics.recent(to, now);
        // The sender of a full digest probably has what it has left out, which would fill each reply.
        if !self.is_full(theirs) {
            recent.retain(|(_, our)| is_lacking(our));
        }
        let mut ours = choose_entries(recent, self.max_digest_entries(), rng);
        ours.retain(is_lacking);
        if !ours.is_empty() {
            self.send_tree(to, Via::Packet, &TreeMessage::DigestReply(ours));
        }
    }

    fn missing_ranges(&self, claim: Claim) -> Vec<NumberRange> {
        let Claim { sequence, origin, epoch, highest, .. } = claim;
        let Some(member) = self.members.table.get(origin) else { return Vec::new() };
        let current_epoch = member.record.version.epoch;
        match sequence {
            Sequence::Rumors => {
                let first_epoch = self.rumors.first_owed_epoch(member);
                self.rumors.missing_ranges(origin, epoch, highest, first_epoch)
            }
            Sequence::Topics => self.tree.topics.missing(origin, epoch, highest, current_epoch),
        }
    }

    /// Returns what is missing of a claim and not merely late, and the member to request it from. If all is
    /// late, the claim waits again.
    fn lost_ranges(&mut self, claim: Claim, now: Time) -> Option<(NodeId, Vec<NumberRange>)> {
        let Claim { sequence, origin, epoch, .. } = claim;
        let mut ranges = self.missing_ranges(claim);
        let &(number, _) = ranges.first()?;
        let entry = DigestEntry { by: short_id(origin), epoch, prefix: 0, highest: claim.highest };
        if self.ask_before_fetching(claim.peer, sequence, entry, now) {
            if self.members.table.is_live(claim.peer) {
                self.tree.claims.insert(claim, self.tree.forwards.next_check(now));
            }
            return None;
        }
        // The last messages of a running origin may be queued behind much else. One that later messages have
        // passed is lost, or has taken another path.
        let is_running = self.members.table.is_live(origin)
            && self.standing(origin).is_some_and(|standing| standing.epoch == epoch);
        let is_topics = sequence == Sequence::Topics;
        let received = if is_topics && is_running {
            self.tree.topics.received(origin, epoch)
        } else {
            u64::MAX
        };
        let arriving = self.members.conns.arriving();
        let pull_timeout = self.config.rumors.pull_timeout;
        let max_late = self.config.rumors.kept / 4;
        let late_for = arriving.map(|arriving| match arriving {
            Arriving::Messages if number < received => pull_timeout,
            Arriving::Messages | Arriving::Pieces => max_late,
        });

        let timeout = self.tree.forwards.timeout();
        // A node that forwards nothing has measured no acks, so that timeout may be shorter than a round trip.
        let reply_timeout = timeout.max(2 * self.members.conns.round_trip_to(claim.peer));
        let first = self.tree.missing.note(claim, number, now);
        let is_due = first.try_request(late_for, reply_timeout, now);
        let is_for_origin = is_due && is_running && first.try_origin(pull_timeout, now);
        if arriving == Some(Arriving::Pieces) {
            self.put_off_gap(BatchId { sequence, origin, epoch, first: number }, now);
        }
        if !is_due {
            self.tree.claims.insert(claim, self.tree.forwards.next_check(now));
            return None;
        }
        if arriving.is_some() && number < received {
            ranges.retain(|(from, _)| *from < received);
            ranges.truncate(WantedRange::MAX_COUNT);
        }
        let is_for_origin = is_for_origin || self.needs_reserve(claim, ranges[0]);
        let peer = if is_for_origin && !self.ask_before_fetching(origin, sequence, entry, now) {
            origin
        } else {
            claim.peer
        };
        debug!(%peer, %origin, ?sequence, number, ?arriving, "requesting missing messages");
        Some((peer, ranges))
    }

    /// Handles the reply that requested batches are under way.
    pub(super) fn handle_pending(&mut self, now: Time, ranges: &[WantedRange]) {
        for &WantedRange { sequence, by, epoch, from: first, .. } in ranges {
            for (origin, _) in self.origins(by) {
                self.put_off_gap(BatchId { sequence, origin, epoch, first }, now);
            }
        }
    }

    /// Keeps waiting for the first missing batch of a topic, which may be arriving. A gap gains nothing while members
    /// keep it, and what is requested after a long wait needs time, too.
    fn put_off_gap(&mut self, id: BatchId, now: Time) {
        let is_kept = |since| now.since(since) < self.config.rumors.kept * 3 / 4;
        if id.sequence == Sequence::Topics && self.tree.missing.since(id).is_some_and(is_kept) {
            self.tree.topics.note_progress(id.origin, id.epoch, now);
        }
    }

    fn request_batches(&mut self, claim: Claim, now: Time) {
        let Some((peer, mut ranges)) = self.lost_ranges(claim, now) else { return };
        let Some(&(_, end)) = ranges.last() else { return };
        // The last range of a request covers all that have no room in it.
        ranges.truncate(WantedRange::MAX_COUNT);
        ranges.last_mut().into_iter().for_each(|(_, to)| *to = end);
        let Claim { sequence, origin, epoch, .. } = claim;
        let wanted = |(from, to)| WantedRange { sequence, by: short_id(origin), epoch, from, to };
        let request = TreeMessage::Request(ranges.into_iter().map(wanted).collect());
        self.counters.repair_requests += 1;
        self.send_tree(peer, Via::Stream, &request);
    }

    /// Whether only the origin is likely to have a missing range: this node has displaced the batch that follows it.
    fn needs_reserve(&self, claim: Claim, (_, last): NumberRange) -> bool {
        let Claim { sequence, origin, epoch, .. } = claim;
        sequence == Sequence::Topics
            && last < self.tree.topics.received(origin, epoch)
            && self
                .tree
                .store
                .covering(BatchId { sequence, origin, epoch, first: last + 1 }, last + 1)
                .next()
                .is_none()
            && self.members.table.is_alive(origin)
            && self.standing(origin).is_some_and(|standing| standing.epoch == epoch)
    }

    /// Sends the requested batches that are not under way, as far as the limit for this peer allows. Short
    /// ones share a message.
    pub(super) fn serve_batches(&mut self, now: Time, peer: NodeId, ranges: &[WantedRange]) {
        let under_way = self.tree.copies.under_way(peer);
        let requested = |range: &WantedRange| self.requested(now, peer, *range, &under_way);
        let found: Vec<Batch> = ranges.iter().flat_map(requested).collect();
        let max_page = self.config.rumors.max_batch();
        let mut page = Vec::new();
        let mut len: usize = 0;
        for batch in found {
            if !page.is_empty() && len + batch.whole.len() > max_page {
                self.send_repair(peer, take(&mut page), now);
                len = 0;
            }
            len += batch.whole.len();
            page.push(batch);
        }
        if !page.is_empty() {
            self.send_repair(peer, page, now);
        }
    }

    pub(super) fn send_repair(&mut self, to: NodeId, page: Vec<Batch>, now: Time) {
        let ids: Vec<_> = page.iter().map(|batch| batch.id).collect();
        self.send_batches(to, Reason::Repair, &ids, &TreeMessage::Batches(page), now);
    }

    fn requested(
        &mut self,
        now: Time,
        peer: NodeId,
        range: WantedRange,
        under_way: &BTreeSet<BatchId>,
    ) -> Vec<Batch> {
        let WantedRange { sequence, by, epoch, from, to } = range;
        let mut found = Vec::new();
        if !self.may_serve_batches(peer, LOOKUP_COST, now) {
            return found;
        }
        let own = Some(self.node()).filter(|own| short_id(*own) == by);
        for origin in own.into_iter().chain(self.members.table.matching(by)).collect::<Vec<_>>() {
            let first = BatchId { sequence, origin, epoch, first: from };
            let mut next = self.tree.store.covering(first, to).next().cloned();
            while let Some(batch) = next {
                let after = BatchId { first: batch.last + 1, ..first };
                let is_under_way = under_way.contains(&batch.id)
                    || self.awaits_forwarder(&batch, peer)
                    || self.tree.copies.has_just_crossed(batch.id, now);
                let may_go_on = if is_under_way {
                    // Only the first missing batch can become a gap, so one reply is enough.
                    if batch.id.first == from && batch.whole.len() > MAX_RETRANSMITTED {
                        let pending = TreeMessage::Pending(vec![WantedRange { to: 0, ..range }]);
                        self.send_tree(peer, Via::Stream, &pending);
                    }
                    self.may_serve_batches(peer, LOOKUP_COST, now)
                } else {
                    self.give_out(batch, peer, now, &mut found)
                };
                if !may_go_on {
                    return found;
                }
                let kept = self.tree.store.covering(after, to).next();
                next = kept.filter(|_| after.first <= to).cloned();
            }
            let last = match sequence {
                Sequence::Rumors => {
                    self.rumors.catch_up.last_batch(origin, epoch).filter(|it| it.id.first <= to)
                }
                Sequence::Topics => self.tree.topics.last_batch(origin, epoch),
            };
            let last = last.filter(|batch| {
                batch.last >= from
                    && !self.tree.store.contains(batch.id)
                    && !under_way.contains(&batch.id)
            });
            if let Some(batch) = last.cloned() {
                self.give_out(batch, peer, now, &mut found);
            }
        }
        found
    }

    /// Whether a member that requests a batch has to wait for the copy that is under way to its forwarder.
    ///
    /// Short batches go to all members directly, and so overtake a long one in the tree. All that wait for it
    /// then request it, and their copies would share the uplink with the forwards.
    fn awaits_forwarder(&self, batch: &Batch, member: NodeId) -> bool {
        let covers = |&Forward { to, scope, reach, .. }: &Forward| {
            let rest = Range { after: self.tree.ring.distance(to), reach };
            self.tree.within(scope, rest).contains(&member)
                && self.tree.copies.forwarded_at(to, batch.id).is_some()
        };
        batch.whole.len() > MAX_RETRANSMITTED && self.tree.forwards.awaited(batch.id).any(covers)
    }

    /// Adds a batch to a reply, unless it is forged or the peer has reached its limit. Returns whether it
    /// was added.
    fn give_out(&mut self, batch: Batch, peer: NodeId, now: Time, into: &mut Vec<Batch>) -> bool {
        let sources = if self.tree.store.is_in_reserve(batch.id) { RESERVE_SHARES } else { 1 };
        let is_given = self.may_serve_batches(peer, LOOKUP_COST + batch.whole.len() / sources, now)
            && self.verify_for(&batch, peer, now);
        into.extend(is_given.then_some(batch));
        is_given
    }

    pub(super) fn may_serve_batches(&mut self, peer: NodeId, cost: usize, now: Time) -> bool {
        let is_served =
            self.members.table.get(peer).is_some() && self.rumors.may_serve(peer, cost, now);
        self.counters.rumors_unserved += u64::from(!is_served);
        is_served
    }
}
