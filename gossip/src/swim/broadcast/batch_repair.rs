//! Repair among members with the tree: requests for ranges of numbers, and the digests and watermarks of
//! topics. The digests of rumors are those that older members send, too.

use std::time::Duration;

use bytes::Bytes;
use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        rumors::{delivery_window::NumberRange, digest::choose_entries},
        tree::{
            Claim,
            wire::{TreeMessage, WantedRange},
        },
        wire::{DigestEntry, ListItem, Watermark},
    },
    signed::{
        accusation::short_id,
        batch::{BatchId, Sequence},
        signer::Signer,
    },
    swim::{
        EXPIRE_EVERY, Swim,
        broadcast::{DIGEST_COST, LOOKUP_COST},
        output::Via,
        timers::next_tick,
    },
    time::Time,
};

impl<S: Signer> Swim<S> {
    /// Requests what a peer has and this node lacks, unless it arrives within the timeout of an ack.
    pub(in crate::swim) fn note_claim(&mut self, claim: Claim, now: Time) {
        let due = now + self.tree.forwards.timeout();
        if !self.missing_ranges(claim).is_empty() && !self.tree.claims.insert(claim, due) {
            self.counters.rumors_unasked += 1;
        }
    }

    /// Asks the first member with the tree that a joiner hears from how far the topics have come.
    pub(in crate::swim) fn ask_topic_watermarks(&mut self, node: NodeId) {
        let topics = &self.tree.topics;
        if topics.watermarks.is_requesting() && !topics.has_asked && self.has_tree(node) {
            self.tree.topics.has_asked = true;
            self.send_tree(node, Via::Stream, &TreeMessage::WatermarksRequest);
        }
    }

    pub(super) fn batch_repair_interval(&self) -> Duration {
        self.config.rumors.repair_interval.unwrap_or(EXPIRE_EVERY)
    }

    pub(super) fn on_batch_repair_timer(&mut self, now: Time, rng: &mut impl Rng) {
        while let Some(claim) = self.tree.claims.take_due(now) {
            self.request_batches(claim);
        }
        if self.live() > 0 && self.tree.topics.watermarks.is_due(now) {
            self.repeat_watermarks_request(rng);
        }
        if self.tree.store.is_empty() || now < self.tree.repair_at {
            return;
        }
        self.tree.repair_at = next_tick(self.tree.repair_at, self.batch_repair_interval(), now);
        self.tree.store.expire(now, self.config.rumors.kept);
        if self.config.rumors.repair_interval.is_some() {
            self.send_digests(now, rng);
        }
    }

    fn send_digests(&mut self, now: Time, rng: &mut impl Rng) {
        self.refresh_ring();
        let entries = self.topic_digest(now, rng);
        if let Some(to) = self.tree.ring.members().choose(rng).filter(|_| !entries.is_empty()) {
            self.send_tree(*to, Via::Packet, &TreeMessage::Digest(entries));
        }
        self.offer_batched_rumors(now, rng);
    }

    fn topic_digest(&self, now: Time, rng: &mut impl Rng) -> Vec<DigestEntry> {
        choose_entries(self.tree.topics.recent(now), self.max_digest_entries(), rng)
    }

    /// Notes what the sender of a digest has and this node lacks. Returns whether it was looked at.
    pub(super) fn compare_topic_digest(
        &mut self,
        now: Time,
        peer: NodeId,
        entries: &[DigestEntry],
    ) -> bool {
        if !self.may_serve_batches(peer, DIGEST_COST, now) {
            return false;
        }
        for &DigestEntry { by, epoch, highest, .. } in entries {
            for (origin, _) in self.origins(by) {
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
        rng: &mut impl Rng,
    ) {
        let mut ours = self.topic_digest(now, rng);
        let covers = |their: &DigestEntry, our: &DigestEntry| {
            their.by == our.by && (their.epoch, their.prefix) >= (our.epoch, our.highest)
        };
        ours.retain(|our| !theirs.iter().any(|their| covers(their, our)));
        if !ours.is_empty() {
            self.send_tree(to, Via::Packet, &TreeMessage::DigestReply(ours));
        }
    }

    fn missing_ranges(&self, claim: Claim) -> Vec<NumberRange> {
        let Claim { sequence, origin, epoch, highest, .. } = claim;
        let Some(member) = self.table.get(origin) else { return Vec::new() };
        let current_epoch = member.record.version.epoch;
        match sequence {
            Sequence::Rumors => self.rumors.missing_ranges(origin, epoch, highest, current_epoch),
            Sequence::Topics => self.tree.topics.missing(origin, epoch, highest, current_epoch),
        }
    }

    fn request_batches(&mut self, claim: Claim) {
        let mut ranges = self.missing_ranges(claim);
        let Some((_, end)) = ranges.last().copied().filter(|_| self.has_tree(claim.peer)) else {
            return;
        };
        // The last range of a request covers all that have no room in it.
        ranges.truncate(WantedRange::MAX_COUNT);
        ranges.last_mut().into_iter().for_each(|(_, to)| *to = end);
        let Claim { peer, sequence, origin, epoch, .. } = claim;
        let wanted = |(from, to)| WantedRange { sequence, by: short_id(origin), epoch, from, to };
        let request = TreeMessage::Request(ranges.into_iter().map(wanted).collect());
        self.tree.counters.repair_requests += 1;
        self.send_tree(peer, Via::Stream, &request);
    }

    /// Sends the requested batches, as far as the limit for this peer allows. Short ones share a message.
    pub(super) fn serve_batches(&mut self, now: Time, peer: NodeId, ranges: &[WantedRange]) {
        let mut page: Vec<Bytes> = Vec::new();
        let mut len: usize = 0;
        for whole in ranges.iter().flat_map(|it| self.requested(now, peer, *it)).collect::<Vec<_>>()
        {
            if !page.is_empty() && len + whole.len() > self.config.rumors.max_batch() {
                self.send_tree(peer, Via::Stream, &TreeMessage::Batches(std::mem::take(&mut page)));
                len = 0;
            }
            len += whole.len();
            page.push(whole);
        }
        if !page.is_empty() {
            self.send_tree(peer, Via::Stream, &TreeMessage::Batches(page));
        }
    }

    fn requested(&mut self, now: Time, peer: NodeId, range: WantedRange) -> Vec<Bytes> {
        let WantedRange { sequence, by, epoch, from, to } = range;
        let mut found = Vec::new();
        if !self.may_serve_batches(peer, LOOKUP_COST, now) {
            return found;
        }
        let own = Some(self.node()).filter(|own| short_id(*own) == by);
        for origin in own.into_iter().chain(self.table.matching(by)) {
            let first = BatchId { sequence, origin, epoch, first: from };
            for batch in self.tree.store.covering(first, to) {
                if !self.rumors.may_serve(peer, LOOKUP_COST + batch.whole.len(), now) {
                    self.counters.rumors_unserved += 1;
                    return found;
                }
                found.push(batch.whole.clone());
            }
        }
        found
    }

    fn may_serve_batches(&mut self, peer: NodeId, cost: usize, now: Time) -> bool {
        let is_served = self.table.get(peer).is_some() && self.rumors.may_serve(peer, cost, now);
        self.counters.rumors_unserved += u64::from(!is_served);
        is_served
    }

    fn repeat_watermarks_request(&mut self, rng: &mut impl Rng) {
        if self.tree.topics.watermarks.is_exhausted() {
            return self.tree.topics.watermarks.finish();
        }
        self.refresh_ring();
        if let Some(to) =
            self.tree.ring.members().choose(rng).filter(|_| self.has_tree(self.node()))
        {
            self.send_tree(*to, Via::Stream, &TreeMessage::WatermarksRequest);
        }
    }

    /// Sends the watermarks of the topics, unless this node is still waiting for those of others.
    pub(super) fn send_topic_watermarks(&mut self, now: Time, to: NodeId) {
        if self.tree.topics.watermarks.is_requesting() || !self.may_serve(to, now) {
            return;
        }
        let mut all = self.tree.topics.all_watermarks();
        self.drop_forgotten_watermarks(&mut all, now);
        let count = all.len().div_ceil(Watermark::MAX_COUNT).max(1);
        let mut chunks = all.chunks(Watermark::MAX_COUNT);
        let page = |pages_left: usize| {
            let watermarks = chunks.next().unwrap_or_default().to_vec();
            let pages_left = u16::try_from(pages_left).unwrap_or(u16::MAX);
            TreeMessage::<Bytes>::Watermarks { pages_left, watermarks }.encode()
        };
        self.serve(to, (0..count).rev().map(page).collect());
    }

    pub(super) fn handle_topic_watermarks(&mut self, page: Vec<Watermark>, pages_left: u16) {
        let watermarks = &mut self.tree.topics.watermarks;
        if !watermarks.is_requesting() {
            self.counters.rumors_stale += 1;
            return;
        }
        page.into_iter().for_each(|watermark| watermarks.insert(watermark));
        if pages_left == 0 {
            watermarks.finish();
        }
    }
}
