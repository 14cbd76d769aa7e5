//! This node as an origin: signing its rumors and topic messages, and starting them on the tree.

use std::{mem::take, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::Features;
use rumormill_transport_api::NodeId;
use tracing::warn;

use crate::{
    broadcast::{
        broadcaster::Broadcasting,
        topics::marker::Marker,
        tree::{
            direct::{Burst, LOWERED_TIME, MAX_LAG, MAX_MEMBERS, MIN_BURST},
            ring::Range,
            zones::Scope,
        },
    },
    encoding::Zone,
    signed::{
        batch::{Batch, BatchId, Entry, Sequence},
        rumor::{BroadcastError, Rumor, RumorId},
        signer::Signer,
    },
    time::Time,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Numbers topic messages, and sends them now or with the next batch.
    pub(crate) fn publish(&mut self, now: Time, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            let id = self.tree.topics.next_number();
            self.counters.topic_published += 1;
            self.enqueue(Sequence::Topics, entry, id, now);
        }
        self.sign_due(now);
    }

    /// Whether the members accept topic messages at the default quota. A node without any may be about to join
    /// some with a lowered quota, which are owed what it publishes now.
    pub(crate) fn may_use_high_quota(&mut self) -> bool {
        self.refresh_ring();
        !self.tree.ring.lacking.contains(Features::HIGH_QUOTA)
            && !self.tree.ring.members().is_empty()
    }

    /// Gives a rumor its number, and sends it now or with the next batch.
    pub(crate) fn start_rumor(
        &mut self,
        now: Time,
        payload: Bytes,
    ) -> Result<RumorId, BroadcastError> {
        self.rumors.check_len(payload.len())?;
        if let Some(wait) = self.tree.full_for(Sequence::Rumors, now) {
            return Err(BroadcastError::Full { wait });
        }
        let (epoch, number) = self.rumors.reserve_number(payload.len(), now)?;
        self.enqueue(Sequence::Rumors, Entry::new(Bytes::new(), payload), (epoch, number), now);
        self.sign_due(now);
        Ok(RumorId { origin: self.node(), epoch, number })
    }

    /// Signs and sends all messages that wait for a batch.
    pub(crate) fn flush_batches(&mut self, now: Time) {
        self.sign_pending(Sequence::Rumors, now);
        self.sign_pending(Sequence::Topics, now);
    }

    /// Continues the rumors in another epoch. If no member can have received them, those that are kept are
    /// signed again.
    pub(crate) fn restart_rumors(&mut self, epoch: u64, is_unheard: bool, now: Time) {
        let Some(earlier) = self.rumors.restart(epoch, is_unheard) else { return };
        let origin = self.node();
        let from = BatchId { sequence: Sequence::Rumors, origin, epoch: earlier, first: 1 };
        let batches: Vec<Batch> = self.tree.store.covering(from, u64::MAX).cloned().collect();
        self.tree.unsent.clear();
        for batch in batches {
            let batch = self.sign_again(&batch, epoch);
            self.hold_unsent(batch.id);
            self.keep_batch(batch, now);
        }
    }

    /// Continues the topics in another epoch. If no member can have received their messages, those are
    /// signed again. Otherwise some members have them, and markers show the others their gap.
    pub(crate) fn restart_topics(&mut self, epoch: u64, is_unheard: bool, now: Time) {
        let (earlier, last) = self.tree.topics.last();
        if is_unheard || last == 0 {
            return self.sign_topics_again(earlier, epoch, now);
        }
        self.publish_marker(Marker::End, now);
        self.tree.topics.restart(epoch);
        self.publish_marker(Marker::Moved { epoch: earlier, last }, now);
    }

    /// Sends a marker at once, behind all topic messages and in a batch of its own.
    pub(super) fn publish_marker(&mut self, marker: Marker, now: Time) {
        self.sign_pending(Sequence::Topics, now);
        let id = self.tree.topics.next_number();
        self.tree.pending(Sequence::Topics).push(marker.entry(), id, None, now);
        self.sign_pending(Sequence::Topics, now);
    }

    fn sign_topics_again(&mut self, earlier: u64, epoch: u64, now: Time) {
        let origin = self.node();
        let from = BatchId { sequence: Sequence::Topics, origin, epoch: earlier, first: 1 };
        let last = self.tree.topics.last_batch(origin, earlier);
        let last = last.filter(|batch| !self.tree.store.contains(batch.id));
        let kept = self.tree.store.covering(from, u64::MAX).chain(last);
        let batches: Vec<Batch> = kept.cloned().collect();
        self.tree.topics.rename(epoch);
        for batch in batches {
            let batch = self.sign_again(&batch, epoch);
            self.tree.topics.accept_own(batch.clone(), now);
            self.keep_batch(batch, now);
        }
    }

    fn sign_again(&self, batch: &Batch, epoch: u64) -> Batch {
        let entry = |(topic, rumor): (Bytes, Rumor)| Entry::new(topic, rumor.bytes);
        let entries: Vec<Entry> = batch.entries().map(entry).collect();
        Batch::sign(BatchId { epoch, ..batch.id }, &entries, self.signer)
    }

    /// Signs and sends the batches that are due.
    pub(super) fn sign_due(&mut self, now: Time) {
        // Both are judged first, or the pause after one would starve the other.
        let batches = [Sequence::Rumors, Sequence::Topics]
            .map(|sequence| Some((sequence, self.tree.batch_due(sequence)?)));
        for (sequence, due) in batches.into_iter().flatten() {
            let pending = self.tree.pending(sequence);
            pending.is_paced |= pending.due() < Some(due);
            if due <= now {
                self.sign_pending(sequence, now);
            }
        }
    }

    fn enqueue(&mut self, sequence: Sequence, entry: Entry, id: (u64, u64), now: Time) {
        if !self.tree.pending(sequence).has_room(&entry, self.config.rumors.max_batch()) {
            self.sign_pending(sequence, now);
        }
        let is_first = self.tree.pending(sequence).due().is_none();
        let direct_wait = (is_first && sequence == Sequence::Topics).then(|| self.direct_wait(now));
        self.tree.pending(sequence).push(entry, id, direct_wait.flatten(), now);
    }

    /// How long the next batch of topic messages has to wait; `None` if members may have to verify it, as
    /// they do after a loss, when repair has to keep up with it.
    fn direct_wait(&mut self, now: Time) -> Option<Duration> {
        self.refresh_ring();
        let tree = &self.tree;
        let is_unverified = !tree.forwards.is_lossy(now);
        let wait = tree.direct.wait(tree.ring.members().len(), now);
        wait.filter(|_| is_unverified && self.is_small_cluster(now))
    }

    /// Whether a batch of topic messages goes to all members directly. Most need no look at the uplink.
    fn goes_directly(&mut self, batch: &Batch, now: Time) -> bool {
        let members = self.tree.ring.members().len();
        // The empty queues to members that are no children would hide that the tree fills the uplink.
        if self.tree.direct.was_refused() && self.room_of_conns(now) == 0 {
            return false;
        }
        let is_paced = self.tree.pending(Sequence::Topics).is_paced;
        let allows = |burst| self.tree.direct.allows(batch.whole.len(), members, burst, now);
        // Without the pause, its messages would have gone directly one by one. The tree would make each member verify
        // them, just when processor time is scarce.
        let is_held = is_paced && batch.whole.len() / batch.count() as usize * members <= MIN_BURST;
        self.is_small_cluster(now)
            && (allows(Burst::Least)
                || (is_held && allows(Burst::Full) && self.is_uplink_keeping_up())
                || (allows(Burst::Proven) && self.is_uplink_idle()))
    }

    /// Whether the members are few enough for direct copies. With zones, the tree also saves copies between them.
    fn is_small_cluster(&self, now: Time) -> bool {
        let ring = &self.tree.ring;
        let members = ring.members();
        members.len() <= MAX_MEMBERS
            || (members.len() <= self.tree.direct.max_local_members(now)
                && !ring.has_zones
                && self.zone() == Zone::NONE
                && members.iter().any(|member| self.is_local(*member)))
    }

    /// Returns to the tree if the uplink is slow in spite of its round trip, as behind a traffic shaper.
    fn check_direct_copies(&mut self, now: Time) {
        let members = self.tree.ring.members();
        // While its acks are overdue, a member does not count as local. So that is checked only until copies are late.
        let is_watched = members.len() > MAX_MEMBERS
            && (self.tree.direct.has_late_copies() || self.is_small_cluster(now));
        let is_late = |to: &&NodeId| self.tree.copies.lag(**to, now) >= MAX_LAG;
        let late = if is_watched { members.iter().filter(is_late).count() } else { 0 };
        if self.tree.direct.observe(late > members.len() / 2, now) {
            self.counters.direct_fallbacks += 1;
            warn!(
                late,
                members = members.len(),
                retry_in = ?LOWERED_TIME,
                "topic messages take the tree: the uplink is down, or too slow for direct copies"
            );
        }
    }

    fn sign_pending(&mut self, sequence: Sequence, now: Time) {
        let Some(((epoch, first), entries)) = self.tree.pending(sequence).take(now) else { return };
        let id = BatchId { sequence, origin: self.node(), epoch, first };
        let batch = Batch::sign(id, &entries, self.signer);
        if sequence == Sequence::Topics {
            self.tree.topics.accept_own(batch.clone(), now);
        }
        self.keep_batch(batch.clone(), now);
        self.send_own(&batch, now);
    }

    /// Sends a batch of this node, and shows it to the pace.
    fn send_own(&mut self, batch: &Batch, now: Time) {
        self.counters.batches_signed += 1;
        self.refresh_ring();
        if batch.id.sequence == Sequence::Rumors && self.tree.ring.members().is_empty() {
            return self.hold_unsent(batch.id);
        }
        let len = batch.whole.len();
        self.tree.pace.begin_batch(len, self.tree.ring.members().len(), now);
        self.tree.lagging.on_sent(len, now);
        let earlier = self.counters.forwarded;
        self.send_copies(batch, now);
        self.tree.pace.end_batch(len * (self.counters.forwarded - earlier) as usize);
        let is_paced = take(&mut self.tree.pending(batch.id.sequence).is_paced);
        self.counters.batches_paced += u64::from(is_paced);
    }

    /// Sends a batch of this node to all members: directly, over a tree for each zone, or over one tree.
    fn send_copies(&mut self, batch: &Batch, now: Time) {
        self.check_direct_copies(now);
        let members = self.tree.ring.members().len();
        let is_topics = batch.id.sequence == Sequence::Topics;
        let len = batch.whole.len();
        if is_topics && self.goes_directly(batch, now) {
            self.tree.direct.on_sent_directly(len, members, now);
            for index in 0..members {
                let reach = self.tree.ring.distance(self.tree.ring.members()[index]);
                self.delegate(batch, Scope::All, Range { after: reach - 1, reach }, 0, now);
            }
            return;
        }
        if !is_topics && !self.fits_forward(batch) {
            return self.send_to_children(batch, now);
        }
        let others = self.other_zones();
        let scope = if others.is_empty() { Scope::All } else { Scope::Zone(self.zone()) };
        for zone in others {
            self.delegate(batch, Scope::Zone(zone), Range::ALL, 0, now);
        }
        self.pass_on(batch.id, scope, u64::MAX, now);
        if is_topics {
            let copies = self.tree.copies.own_receivers().len();
            self.tree.direct.on_sent_over_tree(len * copies, now);
        }
    }
}
