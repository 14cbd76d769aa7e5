//! Repair of rumors: comparing digests, and the watermarks of a joiner.

use bytes::Bytes;
use rand::Rng;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{broadcaster::Broadcasting, rumors::digest::choose_entries, tree::Claim},
    members::member::{Member, MemberStatus},
    message::{
        Body, encode_body,
        lists::{DigestEntry, ListItem, Watermark},
    },
    output::Via,
    signed::{
        accusation::short_id,
        batch::Sequence,
        record::{Record, RecordState},
        signer::Signer,
    },
    time::{EXPIRE_EVERY, Time, next_tick},
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    pub(super) fn on_rumor_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let gaps = self.rumors.give_up(now);
        self.report_gaps(gaps);
        self.request_watermarks(now, rng);
        let Some(interval) = self.config.rumors.repair_interval else { return };
        if now < *self.repair_at || !self.rumors.is_active() {
            return;
        }
        *self.repair_at = next_tick(*self.repair_at, interval, now);
        self.expire_rumors(now);
        if !self.rumors.is_active() {
            return;
        }
        for to in self.members.prober.random_members(1, self.node(), rng) {
            let entries = self.rumors.digest(to, self.max_digest_entries(), now, rng);
            if self.is_full(&entries) {
                self.send_summary(to, Via::Packet, Sequence::Rumors, now, rng);
            } else {
                self.send(to, Via::Packet, &Body::RumorDigest(entries));
            }
        }
    }

    /// Has digests show a failed member that returns what it has missed, even if no member keeps that any more.
    pub(super) fn catch_up_rumors(&mut self, record: &Record, now: Time) {
        let has_failed = |known: &&Member| {
            known.standing == MemberStatus::Failed && known.record.session == record.session
        };
        let failed_at = self.members.table.get(record.node).filter(has_failed).map(Member::since);
        if let Some(failed_at) = failed_at
            && record.state == RecordState::Alive
            && self.config.rumors.repair_interval.is_some()
        {
            self.resume_repair(now);
            self.rumors.on_return(record.node, failed_at, now);
        }
    }

    /// The number of digest entries that fit into a packet.
    pub(super) fn max_digest_entries(&self) -> usize {
        (self.outbox.room.saturating_sub(4) / DigestEntry::LEN).clamp(1, DigestEntry::MAX_COUNT)
    }

    /// Requests the rumors that the sender of a digest has and this node lacks. Returns the entries
    /// in which this node is ahead; `None` if the digest was not looked at.
    pub(super) fn compare_rumor_digest(
        &mut self,
        now: Time,
        from: NodeId,
        entries: &[DigestEntry],
        cost: usize,
    ) -> Option<Vec<DigestEntry>> {
        if !self.may_serve_batches(from, cost, now) {
            return None;
        }
        let mut newer = Vec::new();
        for entry in entries {
            let own = self.node();
            let origins = self.origins(entry.by);
            if short_id(own) == entry.by {
                newer.push(self.rumors.entry_if_newer(own, entry, now))
            } else {
                self.counters.rumors_unknown += u64::from(origins.is_empty())
            }
            for (origin, _) in origins {
                let sequence = Sequence::Rumors;
                let DigestEntry { epoch, highest, .. } = *entry;
                self.note_claim(Claim { peer: from, sequence, origin, epoch, highest }, now);
                newer.push(self.rumors.entry_if_newer(origin, entry, now));
            }
        }
        Some(newer.into_iter().flatten().collect())
    }

    /// Replies to a digest with what its sender may lack, including starts that it did not mention
    /// although it had room for them.
    pub(super) fn reply_rumor_digest(
        &mut self,
        now: Time,
        to: NodeId,
        theirs: &[DigestEntry],
        newer: Option<Vec<DigestEntry>>,
        rng: &mut dyn Rng,
    ) {
        let Some(mut newer) = newer else { return };
        let max_entries = self.max_digest_entries();
        if !self.is_full(theirs) {
            let is_unmentioned = |entry: &DigestEntry| {
                theirs.iter().all(|other| (other.by, other.epoch) != (entry.by, entry.epoch))
            };
            let unmentioned =
                self.rumors.recent(to, now).filter(|(_, entry)| is_unmentioned(entry));
            newer.extend(choose_entries(unmentioned.collect(), max_entries, rng));
        }
        newer.truncate(max_entries);
        if !newer.is_empty() {
            self.send(to, Via::Packet, &Body::RumorDigestReply(newer));
        }
    }

    /// Exchanges watermarks with a node that was reached: a new node requests them, and any other
    /// node sends its own.
    pub(crate) fn exchange_watermarks(&mut self, node: NodeId, now: Time) {
        let has_no_members = self.members.table.iter().next().is_none();
        if has_no_members {
            self.want_topic_watermarks();
        }
        if has_no_members && self.rumors.is_fresh() {
            self.rumors.watermarks.begin(now);
        }
        match (self.rumors.watermarks.is_requesting(), has_no_members) {
            (true, _) => {
                self.outbox.push(node, Via::Stream, encode_body(&Body::WatermarksRequest).freeze())
            }
            (false, false) => self.send_watermarks(now, node),
            (false, true) => (),
        }
    }

    fn request_watermarks(&mut self, now: Time, rng: &mut dyn Rng) {
        if self.members.prober.order().is_empty() || !self.rumors.watermarks.is_due(now) {
            return;
        }
        if self.rumors.watermarks.is_exhausted() {
            self.rumors.finish_watermarks(now);
            return;
        }
        for to in self.members.prober.random_members(1, self.node(), rng) {
            self.outbox.push(to, Via::Stream, encode_body(&Body::WatermarksRequest).freeze());
        }
    }

    /// Sends this node's watermarks, unless it is still waiting for those of others.
    pub(super) fn send_watermarks(&mut self, now: Time, to: NodeId) {
        if self.rumors.watermarks.is_requesting() || !self.outbox.may_serve(to, now) {
            return;
        }
        self.outbox.serve(to, self.watermark_pages(None, now));
    }

    /// Returns the messages with the watermarks of rumors, as they are now or were at an earlier time.
    pub(super) fn watermark_pages(&self, date: Option<Time>, now: Time) -> Vec<Bytes> {
        let mut watermarks = match date {
            Some(date) => self.rumors.dated_watermarks(date, &self.tree.store),
            None => self.rumors.all_watermarks(),
        };
        self.drop_forgotten_watermarks(&mut watermarks, now);
        let mut pages: Vec<&[Watermark]> = watermarks.chunks(Watermark::MAX_COUNT).collect();
        if pages.is_empty() {
            pages.push(&[]);
        }
        let counts = (0..pages.len()).rev().map(|count| u16::try_from(count).unwrap_or(u16::MAX));
        let page = |(watermarks, pages_left): (&[Watermark], u16)| {
            encode_body(&Body::Watermarks { watermarks: watermarks.to_vec(), pages_left }).freeze()
        };
        pages.into_iter().zip(counts).map(page).collect()
    }

    /// Those of forgotten members would pass from joiner to joiner for good, and displace those of live
    /// ones. A new node may not know all members yet.
    pub(super) fn drop_forgotten_watermarks(&self, watermarks: &mut Vec<Watermark>, now: Time) {
        if self.members.member_since.is_some_and(|since| now.since(since) >= EXPIRE_EVERY) {
            let own = short_id(self.node());
            watermarks
                .retain(|it| it.by == own || self.members.table.matching(it.by).next().is_some());
        }
    }

    /// Stores the watermarks of another node, if this one has requested them or is new and was
    /// contacted first.
    pub(super) fn handle_watermarks(
        &mut self,
        now: Time,
        from: NodeId,
        watermarks: Vec<Watermark>,
        pages_left: u16,
    ) {
        let baseline = &mut self.tree.topics.baseline;
        if let Some(dated) = baseline.requests.get_mut(&from).and_then(|it| it.rumors.as_mut()) {
            // They count once those of the topics follow. The dated ones come last, and replace any others.
            if dated.len() <= baseline.capacity {
                dated.extend(watermarks.into_iter().map(|watermark| (watermark.by, watermark)));
            }
            return;
        }
        let is_new_node = self.members.table.iter().next().is_none() && self.rumors.is_fresh();
        if !self.rumors.watermarks.is_requesting() && !is_new_node {
            self.counters.rumors_stale += 1;
            return;
        }
        if is_new_node {
            self.want_topic_watermarks();
        }
        self.rumors.watermarks.begin(now);
        if !watermarks.is_empty() {
            self.rumors.watermarks.set_at = Some(now);
            self.rumors.watermarks.is_provisional = !self.tree.topics.baseline.owes_nothing();
        }
        watermarks.into_iter().for_each(|watermark| self.rumors.watermarks.insert(watermark));
        if pages_left == 0 {
            self.rumors.finish_watermarks(now);
        }
    }
}
