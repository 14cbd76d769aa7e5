//! How the state machine sends, accepts and repairs broadcasts. Their state is in
//! [`broadcast`](crate::broadcast).

mod early;
mod forwarder;
mod joins;
mod origin;
mod uplink;
mod zones;

mod batch_repair;
mod rumor_repair;
mod summaries;

mod join_reply;
mod topic_ends;
mod topic_join;

use bytes::Bytes;
use rand::Rng;
use rumormill_endpoint::Features;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        topics::Delivery,
        tree::{ring::has_tree, wire::TreeMessage, zones::Scope},
    },
    counters::BroadcastCounters,
    encoding::unpack_features,
    signed::{
        accusation::{ShortId, short_id},
        batch::Sequence,
        record::RecordState,
        rumor::{BroadcastError, Gap, RumorId},
        signer::Signer,
    },
    swim::{
        Swim,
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

impl<S: Signer + ?Sized> Swim<S> {
    /// Broadcasts a rumor to all members.
    ///
    /// A member that is connected to one that has the rumor gets it once, or a [`Gap`] that covers
    /// it, unless this node starts again before. This node does not receive it. It may be empty.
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
        BroadcastCounters { topic_lost: self.tree.topics.lost(), ..self.tree.counters }
    }

    /// Removes the rumors that are too old to be requested.
    pub(super) fn expire_rumors(&mut self, now: Time) {
        self.legacy.expire(now, self.config.rumors.kept);
        self.rumors.expire(now);
    }

    /// Sets the timer of repair, if no rumor is kept or missing yet.
    pub(super) fn resume_repair(&mut self, now: Time) {
        if !self.needs_repair() {
            // Keep the phase of the timer, so that nodes do not get into step.
            let interval = self.config.rumors.repair_interval.unwrap_or_default();
            self.timers.repair = next_tick(self.timers.repair, interval, now);
        }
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

    pub(super) fn report_gaps(&mut self, gaps: Vec<Gap>) {
        gaps.into_iter().for_each(|gap| self.emit(Output::Gap(gap)));
    }

    /// Reports what is still missing from a member that was forgotten.
    pub(super) fn forget_rumors_of(&mut self, node: NodeId) {
        let gaps = self.rumors.forget(node);
        self.report_gaps(gaps);
    }

    /// Returns what the subscribers of topics get next. Nothing is kept for them before the first call.
    pub(crate) fn poll_topics(&mut self) -> Option<Delivery> {
        self.tree.topics.poll()
    }

    pub(super) fn receive_tree(
        &mut self,
        now: Time,
        from: NodeId,
        bytes: &[u8],
        rng: &mut dyn Rng,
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
            TreeMessage::Forward { batch, .. } | TreeMessage::ZoneForward { batch, .. }
                if self.is_unknown_origin(batch.by) =>
            {
                self.hold_early_forward(from, batch.by, bytes, now)
            }
            TreeMessage::Forward { token, bound, batch } => {
                self.handle_forward(now, from, token, Scope::All, bound, &batch)
            }
            TreeMessage::ZoneForward { token, bound, batch } => {
                self.handle_forward(now, from, token, Scope::Zone(self.zone()), bound, &batch)
            }
            TreeMessage::Ack { token } => self.tree.forwards.ack(from, token, now),
            TreeMessage::Request(ranges) => self.serve_batches(now, from, &ranges),
            TreeMessage::Batches(batches) => self.handle_batches(now, from, &batches),
            TreeMessage::Pending(ranges) if self.is_live(from) => self.handle_pending(now, &ranges),
            TreeMessage::Pending(_) => (),
            TreeMessage::Digest(entries) => {
                if self.compare_topic_digest(now, from, &entries) {
                    self.reply_topic_digest(now, from, &entries, rng);
                }
            }
            TreeMessage::DigestReply(entries) => {
                if self.compare_topic_digest(now, from, &entries) {
                    self.note_topic_reply(now, from, &entries);
                }
            }
            TreeMessage::Summary(summary) => self.handle_summary(now, from, &summary, rng),
            TreeMessage::WatermarksRequest => self.send_topic_watermarks(now, from, None),
            TreeMessage::DatedRequest { nanos } => self.handle_dated_request(now, from, nanos),
            TreeMessage::Clock { nanos } => self.handle_clock(now, from, nanos),
            TreeMessage::Watermarks { pages_left, watermarks } => {
                self.handle_topic_watermarks(now, from, &watermarks, pages_left)
            }
        }
        self.send_inquiries(Some(from), now, rng);
    }

    pub(super) fn on_tree_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        for sequence in [Sequence::Rumors, Sequence::Topics] {
            self.sign_if_due(sequence, now);
        }
        self.on_forward_timer(now);
        self.tree.early.expire(now);
        self.on_join_timer(now, rng);
        self.on_watermarks_timer(now);
        self.tree.topics.on_timer(now, |by| self.table.matching(by).next().is_some());
        self.send_inquiries(None, now, rng);
        self.on_batch_repair_timer(now, rng);
    }

    /// Whether the record of a member, or of this node, has the tree.
    pub(super) fn has_tree(&self, node: NodeId) -> bool {
        let record = self.table.get(node).map(|member| &member.record);
        record.or_else(|| (node == self.node()).then_some(&self.own)).is_some_and(has_tree)
    }

    fn has_feature(&self, node: NodeId, feature: Features) -> bool {
        self.table
            .get(node)
            .is_some_and(|it| unpack_features(&it.record.addresses).contains(feature))
    }

    fn has_own_feature(&self, feature: Features) -> bool {
        unpack_features(&self.own.addresses).contains(feature)
    }

    /// Whether rumors are kept or missing.
    fn needs_repair(&self) -> bool {
        self.legacy.has_kept() || self.rumors.is_active()
    }

    pub(super) fn refresh_ring(&mut self) {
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

/// What it costs to compare a digest, as bytes served.
const DIGEST_COST: usize = 64 << 10;

/// What it costs to verify a kept batch, as bytes served.
const VERIFY_COST: usize = 4 << 10;

/// What it costs to look up a rumor, as bytes served, whether it is found or not.
pub(super) const LOOKUP_COST: usize = 64;
