//! Rumors for members without the tree, which are those of versions 0.1 and 0.2.
//!
//! Each rumor is signed singly. Gossip pushes short ones with member updates. Of longer ones only the ids
//! are pushed, and members that lack a rumor pull it.
//!
//! Two kinds of rumors take this path even if all members have the tree, and need another one before this
//! module can go: those of a node that has no members yet, and those so long that their forward would
//! exceed the longest message.
//!
//! If a packet has no room for both, member updates or rumors go first, whichever got fewer bytes so far. If an older
//! member appears while batches are kept, their origin signs the rumors that it requests singly.

mod pulls;
mod store;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        broadcaster::{
            Broadcasting, LOOKUP_COST, RumorRejection,
            legacy::{pulls::Pulls, store::Store},
        },
        quota::Quota,
        quota_config::QuotaConfig,
        rumors::RumorPrecheck,
    },
    config::Dissemination,
    counters::Counters,
    message::{
        Body, MAX_PAGE, encode_body,
        lists::{DigestEntry, ListItem},
        wanted::WantedNumbers,
    },
    outbox::{
        MAX_OUTPUTS,
        queue::{BroadcastQueue, UpdateKey},
    },
    output::{Output, Via},
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Sequence},
        rumor::{Announcement, RUMOR_OVERHEAD, RawRumor, Rumor, RumorId},
        signer::Signer,
    },
    time::Time,
};

/// The rumors that are gossiped, kept and requested singly.
#[derive(Debug)]
pub(super) struct Legacy {
    pub(super) queue: BroadcastQueue<RumorId>,
    /// How many more bytes rumors got than member updates, in packets that had no room for both.
    surplus: i64,
    store: Store,
    pulls: Pulls,
    /// When this node last signed rumors together, which older members cannot read.
    pub(super) batched_at: Option<Time>,
    /// The quota of this node while a member lacks the tree.
    own_quota: Quota,
    /// The quota of every other origin: twice that, since rumors arrive in bursts.
    quota: Quota,
}

/// The live members that a rumor is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Audience {
    /// Some lack the tree, or this node does.
    Mixed,
    /// All have the tree.
    Tree,
}

/// Rumors in the broadcast queue, at most; beyond it, those that were sent most are dropped and
/// counted. Repair brings them.
const MAX_SPREAD: usize = 2048;

/// The largest difference between the bytes of rumors and of member updates that is made up for: a
/// few packets.
const MAX_RUMOR_SURPLUS: i64 = 4096;

/// What it costs to sign a rumor of a batch singly, as bytes served.
const SIGNATURE_COST: usize = 8 << 10;

impl Legacy {
    pub(super) fn new(config: &Dissemination, quota: QuotaConfig) -> Self {
        Self {
            queue: BroadcastQueue::new(MAX_SPREAD),
            surplus: 0,
            store: Store::new(config.kept_bytes),
            pulls: Pulls::new(config.pull_timeout.max(Duration::from_millis(1))),
            batched_at: None,
            own_quota: Quota::new(quota.without_tree(), 1),
            quota: Quota::new(quota.without_tree(), 2),
        }
    }

    /// Whether rumors are kept for other members.
    pub(super) fn has_kept(&self) -> bool {
        !self.store.is_empty()
    }

    /// When the next request times out.
    pub(super) fn next_due(&self) -> Option<Time> {
        self.pulls.next_due()
    }

    /// Fills a message with member updates and rumors, `first` before all others.
    ///
    /// The kind that got fewer bytes so far goes before the other one. So each gets half of the room,
    /// however long single updates are.
    pub(super) fn fill(
        &mut self,
        member_queue: &mut BroadcastQueue<UpdateKey>,
        buf: &mut BytesMut,
        room: usize,
        limit: u32,
        first: Option<UpdateKey>,
    ) {
        let is_contended = !member_queue.is_empty() && !self.queue.is_empty();
        let (member_bytes, rumor_bytes) = if first.is_none() && self.surplus < 0 {
            let (rumor_bytes, member_bytes) = self.queue.fill(member_queue, buf, room, limit, None);
            (member_bytes, rumor_bytes)
        } else {
            member_queue.fill(&mut self.queue, buf, room, limit, first)
        };
        if is_contended {
            self.surplus = (self.surplus + rumor_bytes as i64 - member_bytes as i64)
                .clamp(-MAX_RUMOR_SURPLUS, MAX_RUMOR_SURPLUS);
        }
    }

    /// Ends the requests for rumors that have arrived in a batch.
    pub(super) fn on_delivered(&mut self, rumors: &[Rumor]) {
        rumors.iter().for_each(|rumor| self.pulls.done(rumor.id()));
    }

    /// Keeps the rumor of a batch, if it is signed singly. Nothing is queued for gossip.
    pub(super) fn keep_batch(&mut self, batch: &Batch, now: Time) {
        if batch.is_single()
            && let Some((_, rumor)) = batch.entries().next()
        {
            self.keep(rumor, now);
        }
    }

    /// Removes the rumors that are older than `age`.
    pub(super) fn expire(&mut self, now: Time, age: Duration) {
        self.store.expire(now, age).into_iter().for_each(|id| self.queue.remove(id));
    }

    /// Adds what was dropped here to the counters.
    pub(super) fn count(&self, counters: Counters) -> Counters {
        Counters {
            rumors_unspread: self.queue.dropped,
            rumors_displaced: counters.rumors_displaced + self.store.displaced,
            rumors_unasked: counters.rumors_unasked + self.pulls.over_limit,
            rumors_unanswered: self.pulls.failed,
            ..counters
        }
    }

    fn keep(&mut self, rumor: Rumor, now: Time) {
        self.store.put(rumor, now).into_iter().for_each(|id| self.queue.remove(id));
    }
}

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// The quota of this node's rumors, if they are gossiped.
    pub(super) fn gossip_quota(&mut self) -> Option<Quota> {
        (self.audience() == Audience::Mixed).then_some(self.legacy.own_quota)
    }

    /// Continues the rumors in another epoch. If no member can have received them, those that are kept are
    /// signed again.
    pub(crate) fn restart_rumors(&mut self, epoch: u64, is_unheard: bool, now: Time) {
        let Some((earlier, last)) = self.rumors.restart(epoch, is_unheard) else { return };
        let origin = self.node();
        let kept = (1..=last).filter_map(|number| {
            let id = RumorId { origin, epoch: earlier, number };
            self.legacy.queue.remove(id);
            Some((number, self.legacy.store.get(id)?.bytes.clone()))
        });
        for (number, bytes) in kept.collect::<Vec<_>>() {
            let rumor = Rumor::sign(epoch, number, &bytes, self.signer);
            self.keep_rumor(rumor, now);
        }
    }

    /// Requests the rumors of an origin that an entry of a digest claims and this node lacks.
    pub(super) fn pull_claimed(
        &mut self,
        now: Time,
        from: NodeId,
        origin: NodeId,
        current_epoch: u64,
        entry: &DigestEntry,
        rng: &mut dyn Rng,
    ) {
        let missing = self.rumors.missing(origin, entry, current_epoch, rng);
        missing.into_iter().for_each(|id| self.legacy.pulls.offer(id, from, now));
    }

    /// Sends an older member a digest of this node's own rumors, if it has signed some together. Only the
    /// origin can sign those for that member.
    pub(super) fn offer_batched_rumors(&mut self, now: Time, rng: &mut dyn Rng) {
        let has_batched =
            self.legacy.batched_at.is_some_and(|at| now.since(at) < self.config.rumors.kept);
        if let Some(to) = self.tree.ring.older().choose(rng).filter(|_| has_batched) {
            let own = self.rumors.own_entry().into_iter().collect();
            self.send(*to, Via::Packet, &Body::RumorDigest(own));
        }
    }

    /// Keeps a rumor for others and queues it: whole if it is short, otherwise its id. A whole
    /// rumor fits into a packet, whatever is configured.
    pub(super) fn keep_rumor(&mut self, rumor: Rumor, now: Time) {
        self.resume_repair(now);
        if self.has_tree(self.node()) {
            self.store_batch(Batch::single(&rumor), now);
        }
        let max_pushed = self.outbox.room.saturating_sub(2 + RUMOR_OVERHEAD);
        let is_pushed = rumor.bytes.len() <= self.config.rumors.small.min(max_pushed);
        let update = if is_pushed { rumor.whole().clone() } else { rumor.announcement() };
        self.legacy.queue.put(rumor.id(), update);
        self.legacy.keep(rumor, now);
    }

    pub(crate) fn take_rumor(&mut self, raw: &RawRumor, now: Time) {
        let mut rejection = self.rejection_without_origin(raw.by);
        // There are several only if ids share a prefix; the signature then shows the right one.
        for (origin, current_epoch) in self.origins(raw.by) {
            match self.accept_rumor(raw, origin, current_epoch, now) {
                Ok(()) => return,
                Err(reason) => rejection = rejection.max(reason),
            }
        }
        self.count_rejection(rejection);
    }

    /// Handles the announcement of a rumor that is too long for packets.
    pub(crate) fn take_announcement(
        &mut self,
        from: NodeId,
        announcement: Announcement,
        now: Time,
    ) {
        let origins = self.origins(announcement.by);
        if self.members.table.get(from).is_none()
            || self.rejection_without_origin(announcement.by) == RumorRejection::Unknown
                && origins.is_empty()
        {
            self.counters.rumors_unknown += 1;
            return;
        }
        for (origin, current_epoch) in origins {
            let id = announcement.id(origin);
            match self.rumors.precheck(id, 0, current_epoch, self.legacy.quota, now) {
                RumorPrecheck::Wanted => self.legacy.pulls.offer(id, from, now),
                RumorPrecheck::Stale => self.counters.rumors_stale += 1,
                RumorPrecheck::Excessive => self.counters.rumors_excessive += 1,
            }
        }
    }

    /// Whether rumors need no gossip. Those of a node without members wait in the queue of gossip.
    pub(super) fn is_tree_enough(&mut self) -> bool {
        self.audience() == Audience::Tree && !self.tree.ring.members().is_empty()
    }

    /// Sends the requests for rumors that are due.
    pub(super) fn request_rumors(&mut self, now: Time) {
        for (to, ids) in self.legacy.pulls.take_requests(now) {
            for wanted in WantedNumbers::of(&ids).chunks(WantedNumbers::MAX_COUNT) {
                self.outbox.push(
                    to,
                    Via::Stream,
                    encode_body(&Body::RumorRequest(wanted.to_vec())).freeze(),
                );
            }
        }
    }

    /// Sends the requested rumors. Short ones share a page.
    pub(super) fn serve_rumors(&mut self, now: Time, from: NodeId, wanted: &[WantedNumbers]) {
        let mut page = encode_body(&Body::Rumors);
        let is_member = self.members.table.get(from).is_some();
        for id in wanted.iter().flat_map(|want| self.requested_ids(*want)).collect::<Vec<_>>() {
            let kept = self.legacy.store.get(id).cloned();
            let signed = (is_member && kept.is_none()).then(|| self.sign_singly(id)).flatten();
            let effort = if signed.is_some() { SIGNATURE_COST } else { LOOKUP_COST };
            let whole = kept.or(signed).map(|rumor| rumor.whole().clone());
            let cost = effort + whole.as_ref().map_or(0, Bytes::len);
            if !is_member || !self.rumors.may_serve(from, cost, now) {
                self.counters.rumors_unserved += 1;
                break;
            }
            self.add_to_page(&mut page, from, &whole.unwrap_or_default());
        }
        self.send_page(from, page);
    }

    /// Checks a rumor and delivers it. The cheapest checks come first.
    fn accept_rumor(
        &mut self,
        raw: &RawRumor,
        origin: NodeId,
        current_epoch: u64,
        now: Time,
    ) -> Result<(), RumorRejection> {
        match self.rumors.precheck(raw.id(origin), raw.len(), current_epoch, self.legacy.quota, now)
        {
            RumorPrecheck::Stale => return Err(RumorRejection::Stale),
            RumorPrecheck::Excessive => return Err(RumorRejection::Excessive),
            RumorPrecheck::Wanted if self.outbox.outputs.len() >= MAX_OUTPUTS => {
                return Err(RumorRejection::Unpolled);
            }
            RumorPrecheck::Wanted => (),
        }
        let rumor = raw.resolve(origin);
        if !rumor.is_genuine(self.signer) {
            return Err(RumorRejection::Forged);
        }
        self.legacy.pulls.done(rumor.id());
        let gaps = self.rumors.accept(&rumor, self.legacy.quota, now);
        self.report_gaps(gaps);
        self.outbox.emit(Output::Rumor(rumor.clone()));
        self.keep_rumor(rumor, now);
        Ok(())
    }

    fn audience(&mut self) -> Audience {
        if !self.has_tree(self.node()) {
            return Audience::Mixed;
        }
        self.refresh_ring();
        if self.tree.ring.older().is_empty() { Audience::Tree } else { Audience::Mixed }
    }

    /// Returns a rumor of this node that was sent in a batch, signed singly. An older member that this
    /// node did not know then can get it in no other way.
    fn sign_singly(&self, id: RumorId) -> Option<Rumor> {
        let RumorId { origin, epoch, number } = id;
        let from = BatchId { sequence: Sequence::Rumors, origin, epoch, first: number };
        let batch =
            self.tree.store.covering(from, number).next().filter(|_| origin == self.node())?;
        let (_, rumor) = batch.entries().find(|(_, rumor)| rumor.number == number)?;
        Some(Rumor::sign(epoch, number, &rumor.bytes, self.signer))
    }

    /// The rumors that a request may stand for.
    fn requested_ids(&self, wanted: WantedNumbers) -> Vec<RumorId> {
        let own = Some(self.node()).filter(|own| short_id(*own) == wanted.by);
        let origins: Vec<NodeId> =
            own.into_iter().chain(self.members.table.matching(wanted.by)).collect();
        let id = |number, origin| RumorId { origin, epoch: wanted.epoch, number };
        let ids = wanted.numbers().flat_map(|number| origins.iter().map(move |it| id(number, *it)));
        ids.collect()
    }

    fn add_to_page(&mut self, page: &mut BytesMut, to: NodeId, whole: &Bytes) {
        if MAX_PAGE < page.len() + whole.len() {
            let full = std::mem::replace(page, encode_body(&Body::Rumors));
            self.send_page(to, full);
        }
        page.extend_from_slice(whole);
    }

    fn send_page(&mut self, to: NodeId, page: BytesMut) {
        if encode_body(&Body::Rumors).len() < page.len() {
            self.outbox.push(to, Via::Stream, page.freeze());
        }
    }
}
