//! How the state machine sends, accepts and repairs broadcasts. Their state is in
//! [`broadcast`](crate::broadcast).

mod forwarder;
mod origin;

mod batch_repair;
mod rumor_repair;

use bytes::Bytes;
use rand::Rng;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        rumors::RumorPrecheck,
        topics::Delivery,
        tree::{ring::has_tree, wire::TreeMessage},
    },
    counters::broadcast::BroadcastCounters,
    signed::{
        accusation::{ShortId, short_id},
        batch::{Batch, Sequence},
        record::RecordState,
        rumor::{Announcement, BroadcastError, Gap, RUMOR_OVERHEAD, RawRumor, Rumor, RumorId},
        signer::Signer,
    },
    swim::{
        MAX_OUTPUTS, Swim,
        output::{Output, Via},
        timers::next_tick,
    },
    time::Time,
};

/// Why a rumor was rejected. With several candidate origins, the greatest reason is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RumorRejection {
    Unknown,
    Stale,
    Unpolled,
    Excessive,
    Forged,
}

impl<S: Signer> Swim<S> {
    /// Broadcasts a rumor to all members.
    ///
    /// A member that is connected to one that has the rumor gets it once, or a [`Gap`] that covers
    /// it. This node does not receive it. It may be empty.
    ///
    /// # Errors
    /// [`BroadcastError`]; nothing was sent.
    pub fn broadcast(&mut self, now: Time, bytes: Bytes) -> Result<RumorId, BroadcastError> {
        if self.is_over || self.own.state == RecordState::Leaving {
            return Err(BroadcastError::Over);
        }
        self.handle_pause(now);
        self.start_rumor(now, bytes)
    }

    /// What the tree has carried.
    pub fn broadcast_counters(&self) -> BroadcastCounters {
        BroadcastCounters { topic_lost: self.tree.topics.lost, ..self.tree.counters }
    }

    /// Keeps a rumor for others and queues it: whole if it is short, otherwise its id. A whole
    /// rumor fits into a packet, whatever is configured.
    pub(super) fn keep_rumor(&mut self, rumor: Rumor, now: Time) {
        self.resume_repair(now);
        if self.has_tree(self.node()) {
            self.store_batch(Batch::single(&rumor), now);
        }
        let max_pushed = self.room().saturating_sub(2 + RUMOR_OVERHEAD);
        self.rumors.keep(rumor, max_pushed, now);
    }

    /// Sets the timer of repair, if no rumor is kept or missing yet.
    pub(super) fn resume_repair(&mut self, now: Time) {
        if !self.rumors.is_active() {
            // Keep the phase of the timer, so that nodes do not get into step.
            let interval = self.config.rumors.repair_interval.unwrap_or_default();
            self.timers.repair = next_tick(self.timers.repair, interval, now);
        }
    }

    pub(super) fn take_rumor(&mut self, raw: &RawRumor, now: Time) {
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

    pub(super) fn count_rejection(&mut self, rejection: RumorRejection) {
        match rejection {
            RumorRejection::Unknown => self.counters.rumors_unknown += 1,
            RumorRejection::Stale => self.counters.rumors_stale += 1,
            RumorRejection::Unpolled => self.counters.unsent += 1,
            RumorRejection::Excessive => self.counters.rumors_excessive += 1,
            RumorRejection::Forged => self.counters.forged += 1,
        }
    }

    /// A rumor of this node that comes back is stale, not unknown.
    pub(super) fn rejection_without_origin(&self, by: ShortId) -> RumorRejection {
        if by == short_id(self.node()) { RumorRejection::Stale } else { RumorRejection::Unknown }
    }

    /// The other members that a short id may stand for, with the epoch of each.
    pub(super) fn origins(&self, by: ShortId) -> Vec<(NodeId, u64)> {
        let with_epoch = |node| Some((node, self.table.get(node)?.record.version.epoch));
        self.table.matching(by).filter_map(with_epoch).collect()
    }

    /// Checks a rumor and delivers it. The cheapest checks come first.
    fn accept_rumor(
        &mut self,
        raw: &RawRumor,
        origin: NodeId,
        current_epoch: u64,
        now: Time,
    ) -> Result<(), RumorRejection> {
        match self.rumors.precheck(raw.id(origin), raw.len(), current_epoch, now) {
            RumorPrecheck::Stale => return Err(RumorRejection::Stale),
            RumorPrecheck::Excessive => return Err(RumorRejection::Excessive),
            RumorPrecheck::Wanted if MAX_OUTPUTS <= self.outputs.len() => {
                return Err(RumorRejection::Unpolled);
            }
            RumorPrecheck::Wanted => (),
        }
        let rumor = raw.resolve(origin);
        if !rumor.is_genuine(&self.signer) {
            return Err(RumorRejection::Forged);
        }
        let gaps = self.rumors.accept(&rumor, now);
        self.report_gaps(gaps);
        self.emit(Output::Rumor(rumor.clone()));
        self.keep_rumor(rumor, now);
        Ok(())
    }

    pub(super) fn report_gaps(&mut self, gaps: Vec<Gap>) {
        gaps.into_iter().for_each(|gap| self.emit(Output::Gap(gap)));
    }

    /// Reports what is still missing from a member that was forgotten.
    pub(super) fn forget_rumors_of(&mut self, node: NodeId) {
        let gaps = self.rumors.forget(node);
        self.report_gaps(gaps);
    }

    /// Handles the announcement of a rumor that is too long for packets.
    pub(super) fn take_announcement(
        &mut self,
        from: NodeId,
        announcement: Announcement,
        now: Time,
    ) {
        let origins = self.origins(announcement.by);
        if self.table.get(from).is_none()
            || self.rejection_without_origin(announcement.by) == RumorRejection::Unknown
                && origins.is_empty()
        {
            self.counters.rumors_unknown += 1;
            return;
        }
        for (origin, current_epoch) in origins {
            let id = announcement.id(origin);
            match self.rumors.precheck(id, 0, current_epoch, now) {
                RumorPrecheck::Wanted => self.rumors.pulls.offer(id, from, now),
                RumorPrecheck::Stale => self.counters.rumors_stale += 1,
                RumorPrecheck::Excessive => self.counters.rumors_excessive += 1,
            }
        }
    }

    /// Returns what the subscribers of topics get next. Nothing is kept for them before the first call.
    pub(crate) fn poll_topics(&mut self) -> Option<Delivery> {
        self.tree.topics.deliveries.get_or_insert_default().pop_front()
    }

    pub(super) fn receive_tree(
        &mut self,
        now: Time,
        from: NodeId,
        bytes: &[u8],
        rng: &mut impl Rng,
    ) {
        let message = match TreeMessage::read(bytes) {
            Ok(message) => message,
            Err(error) => {
                debug!(%from, len = bytes.len(), %error, "dropped a message");
                self.counters.malformed += 1;
                return;
            }
        };
        match message {
            TreeMessage::Forward { token, bound, batch } => {
                self.handle_forward(now, from, (token, bound), &batch)
            }
            TreeMessage::Ack { token } => self.tree.forwards.ack(from, token, now),
            TreeMessage::Request(ranges) => self.serve_batches(now, from, &ranges),
            TreeMessage::Batches(batches) => self.handle_batches(now, from, &batches),
            TreeMessage::Digest(entries) => {
                if self.compare_topic_digest(now, from, &entries) {
                    self.reply_topic_digest(now, from, &entries, rng);
                }
            }
            TreeMessage::DigestReply(entries) => _ = self.compare_topic_digest(now, from, &entries),
            TreeMessage::WatermarksRequest => self.send_topic_watermarks(now, from),
            TreeMessage::Watermarks { pages_left, watermarks } => {
                self.handle_topic_watermarks(watermarks, pages_left)
            }
        }
    }

    pub(super) fn tree_due(&self) -> Option<Time> {
        let watermarks = self.tree.topics.watermarks.next_due().filter(|_| self.live() > 0);
        self.tree.next_due().into_iter().chain(watermarks).min()
    }

    pub(super) fn on_tree_timer(&mut self, now: Time, rng: &mut impl Rng) {
        for sequence in [Sequence::Rumors, Sequence::Topics] {
            self.sign_if_due(sequence, now);
        }
        self.on_forward_timer(now);
        self.tree.topics.give_up(now);
        self.on_batch_repair_timer(now, rng);
    }

    /// Whether the record of a member, or of this node, has the tree.
    pub(super) fn has_tree(&self, node: NodeId) -> bool {
        let record = self.table.get(node).map(|member| &member.record);
        record.or_else(|| (node == self.node()).then_some(&self.own)).is_some_and(has_tree)
    }

    fn refresh_ring(&mut self) {
        let tree = &mut self.tree;
        let live = self.table.iter().filter(|member| member.standing.is_live());
        if tree.ring.refresh(self.table.digest(), live.map(|member| &member.record)) {
            tree.forwards.retain_silent(|node| tree.ring.contains(node));
        }
    }

    fn send_tree(&mut self, to: NodeId, via: Via, message: &TreeMessage<Bytes>) {
        self.push(to, via, message.encode());
    }
}
