//! The state machine of broadcasts: it sends, accepts and repairs them.
//!
//! Membership passes it the messages and timers that concern broadcasts, and reports each change of an origin.
//! The broadcaster reads the members, and cannot change them.

mod early;
mod forwarder;
mod joins;
mod origin;
mod unforwarded;
mod uplink;
mod zones;

mod batch_repair;
mod rumor_repair;
mod summaries;

mod join_reply;
mod topic_ends;
mod topic_join;

use std::time::Duration;

use bytes::Bytes;
use rand::{Rng, RngExt};
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        quota_config::QuotaConfig,
        rumors::RumorState,
        topics::Delivery,
        tree::{
            Tree,
            compressed::{Expanded, is_compressed},
            wire::TreeMessage,
            zones::Scope,
        },
    },
    config::Config,
    counters::Counters,
    members::{leave::Leave, membership::Membership},
    message::{
        Body, encode_body,
        lists::{DigestEntry, ListItem},
    },
    outbox::Outbox,
    output::{Output, Via},
    signed::{
        accusation::{ShortId, short_id},
        record::Record,
        rumor::Gap,
        signer::{ClusterSigner, Signer},
    },
    time::{Time, next_tick},
};

/// The tree, the rumors and topics, and their repair.
#[derive(Debug)]
pub(crate) struct Broadcaster {
    tree: Tree,
    rumors: RumorState,
    /// When the next digest of rumors is due.
    repair_at: Time,
}

/// The [`Broadcaster`] during one call, with what membership lends it.
pub(crate) struct Broadcasting<'a, S: ?Sized> {
    tree: &'a mut Tree,
    rumors: &'a mut RumorState,
    repair_at: &'a mut Time,
    members: Membership<'a>,
    config: &'a Config,
    signer: &'a ClusterSigner<S>,
    outbox: &'a mut Outbox,
    counters: &'a mut Counters,
    /// The leave of this node, which waits until members have its topic messages.
    leave: Option<&'a mut Leave>,
}

/// Why a rumor was rejected. With several candidate origins, the greatest reason is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RumorRejection {
    Unknown,
    Stale,
    Unpolled,
    Excessive,
    Forged,
}

impl Broadcaster {
    pub(crate) fn new(config: &Config, own: &Record, now: Time, rng: &mut dyn Rng) -> Self {
        let quota = QuotaConfig::from(&config.rumors);
        let epoch = own.version.epoch;
        let interval = config.rumors.repair_interval.unwrap_or_default();
        Self {
            tree: Tree::new(config, quota, own.node, epoch, now),
            rumors: RumorState::new(
                &config.rumors,
                quota,
                own.node,
                epoch,
                config.members_max,
                now,
            ),
            repair_at: now + interval.mul_f64(rng.random()),
        }
    }

    pub(crate) fn with<'a, S: ?Sized>(
        &'a mut self,
        members: Membership<'a>,
        config: &'a Config,
        signer: &'a ClusterSigner<S>,
        outbox: &'a mut Outbox,
        counters: &'a mut Counters,
        leave: Option<&'a mut Leave>,
    ) -> Broadcasting<'a, S> {
        let Self { tree, rumors, repair_at } = self;
        Broadcasting { tree, rumors, repair_at, members, config, signer, outbox, counters, leave }
    }

    /// When the next task is due; `None` if there was no recent broadcast.
    pub(crate) fn next_due(&self, config: &Config, has_peers: bool) -> Option<Time> {
        let is_repairing = config.rumors.repair_interval.is_some() && self.rumors.is_active();
        let due = [
            (has_peers && is_repairing).then_some(self.repair_at),
            self.rumors.next_due(),
            self.rumors.watermarks.next_due().filter(|_| has_peers),
            self.tree.next_due(),
        ];
        due.into_iter().flatten().min()
    }

    /// Notes that a probe has got no ack in time, so that forwards may get lost, too.
    pub(crate) fn note_loss(&mut self, now: Time) {
        self.tree.forwards.note_loss(now);
    }

    /// Notes that the process of a failed member has ended.
    pub(crate) fn note_crash(&mut self, node: NodeId, now: Time) {
        self.tree.topics.note_crash(node, now);
    }

    /// Whether this node knows members, and waits for their watermarks of topics.
    pub(crate) fn awaits_watermarks(&self) -> bool {
        self.tree.topics.baseline.is_waiting()
    }

    /// Sets whether the program was told that it gets each topic message or a gap.
    pub(crate) fn set_topics_promised(&mut self, is_promised: bool) {
        self.tree.topics.baseline.is_promised = is_promised;
    }

    pub(crate) fn on_own_wait(&mut self, late: Duration, backlog: Duration) {
        self.tree.pace.on_own_wait(late, backlog);
    }

    /// Returns what the subscribers of topics get next. Nothing is kept for them before the first call.
    pub(crate) fn poll_topics(&mut self) -> Option<Delivery> {
        self.tree.topics.poll()
    }

    /// Adds what was dropped here to the counters.
    pub(crate) fn count(&self, counters: &Counters) -> Counters {
        Counters {
            rumors_displaced: self.tree.store.displaced,
            topic_lost: self.tree.topics.lost(),
            rumors_lost: self.rumors.lost,
            rumors_unknown: counters.rumors_unknown + self.tree.early.dropped,
            last_batches_dropped: self.rumors.catch_up.dropped + self.tree.topics.dropped_last(),
            ..*counters
        }
    }
}

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Handles the body of a message that is not about membership.
    pub(crate) fn handle_body(&mut self, now: Time, from: NodeId, body: Body, rng: &mut dyn Rng) {
        match body {
            Body::Join { node, bound } => self.handle_join(now, node, bound),
            Body::RumorDigest(entries) => {
                let newer = self.compare_rumor_digest(now, from, &entries, DIGEST_COST);
                self.reply_rumor_digest(now, from, &entries, newer, rng);
            }
            Body::RumorDigestReply(entries) => {
                // It gets no reply, for which all origins would be looked at.
                let cost = DIGEST_COST / DigestEntry::MAX_COUNT * entries.len();
                self.compare_rumor_digest(now, from, &entries, cost);
            }
            Body::WatermarksRequest => self.send_watermarks(now, from),
            Body::Watermarks { watermarks, pages_left } => {
                self.handle_watermarks(now, from, watermarks, pages_left)
            }
            _ => debug_assert!(false, "invariant: membership handles {body:?}"),
        }
    }

    /// Does what has waited for a member, since a message may have brought its record.
    pub(crate) fn after_message(&mut self, now: Time, from: NodeId, rng: &mut dyn Rng) {
        self.announce_join(from, now);
        self.release_unsent(now);
        self.ask_topic_watermarks(from, now);
        self.release_early_forwards(now, rng);
    }

    /// Forgets what is too old for the repair of rumors.
    pub(crate) fn expire_rumors(&mut self, now: Time) {
        self.rumors.expire(now);
    }

    /// Sets the timer of repair, if no rumor is kept or missing yet.
    fn resume_repair(&mut self, now: Time) {
        if !self.rumors.is_active() {
            // Keep the phase of the timer, so that nodes do not get into step.
            let interval = self.config.rumors.repair_interval.unwrap_or_default();
            *self.repair_at = next_tick(*self.repair_at, interval, now);
        }
    }

    fn count_rejection(&mut self, rejection: RumorRejection) {
        match rejection {
            RumorRejection::Unknown => self.counters.rumors_unknown += 1,
            RumorRejection::Stale => self.counters.rumors_stale += 1,
            RumorRejection::Unpolled => self.outbox.unsent += 1,
            RumorRejection::Excessive => self.counters.rumors_excessive += 1,
            RumorRejection::Forged => self.counters.forged += 1,
        }
    }

    /// A rumor of this node that comes back is stale, not unknown.
    fn rejection_without_origin(&self, by: ShortId) -> RumorRejection {
        if by == short_id(self.node()) { RumorRejection::Stale } else { RumorRejection::Unknown }
    }

    /// The other members that a short id may stand for, with the epoch of each.
    fn origins(&self, by: ShortId) -> Vec<(NodeId, u64)> {
        let with_epoch = |node| Some((node, self.members.table.get(node)?.record.version.epoch));
        self.members.table.matching(by).filter_map(with_epoch).collect()
    }

    fn report_gaps(&mut self, gaps: Vec<Gap>) {
        gaps.into_iter().for_each(|gap| self.outbox.emit(Output::Gap(gap)));
    }

    /// Reports what is still missing from a member that was forgotten.
    pub(crate) fn forget_rumors_of(&mut self, node: NodeId) {
        let gaps = self.rumors.forget(node);
        self.report_gaps(gaps);
    }

    pub(crate) fn receive_tree(
        &mut self,
        now: Time,
        from: NodeId,
        bytes: &[u8],
        rng: &mut dyn Rng,
    ) {
        let expanded = is_compressed(bytes).then(|| Expanded::new(bytes));
        let read = match &expanded {
            None => TreeMessage::read(bytes).map(|message| (message, bytes)),
            Some(Ok(expanded)) => expanded.read().map(|message| (message, &*expanded.whole)),
            Some(Err(error)) => Err(*error),
        };
        let (message, bytes) = match read {
            Ok(read) => read,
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
            TreeMessage::Ack { token } => {
                self.tree.forwards.ack(from, token, now);
                self.tree.pace.on_ack(from, token, now);
            }
            TreeMessage::Request(ranges) => self.serve_batches(now, from, &ranges),
            TreeMessage::Batches(batches) => self.handle_batches(now, from, &batches),
            TreeMessage::Pending(ranges) if self.members.table.is_live(from) => {
                self.handle_pending(now, &ranges)
            }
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
        // An ack or a batch may have ended the pause.
        self.sign_due(now);
        self.send_inquiries(Some(from), now, rng);
    }

    pub(crate) fn on_timers(&mut self, now: Time, rng: &mut dyn Rng) {
        self.on_rumor_timer(now, rng);
        self.tree.pace.on_timer(now);
        self.tree.lagging.on_timer(now);
        self.sign_due(now);
        self.on_forward_timer(now);
        self.tree.early.expire(now);
        self.on_join_timer(now, rng);
        self.on_watermarks_timer(now);
        self.tree.topics.on_timer(now, |by| self.members.table.matching(by).next().is_some());
        self.send_inquiries(None, now, rng);
        self.on_batch_repair_timer(now, rng);
    }

    fn refresh_ring(&mut self) {
        let tree = &mut self.tree;
        let live = self.members.table.iter().filter(|member| member.standing.is_live());
        if tree.ring.refresh(self.members.table.digest(), live.map(|member| &member.record)) {
            tree.forwards.retain_silent(|node| tree.ring.contains(node));
        }
    }

    fn node(&self) -> NodeId {
        self.members.own.node
    }

    /// How often gossip sends an update.
    fn retransmits(&self) -> u32 {
        self.config.retransmits(self.members.table.live_count() + 1)
    }

    /// Sends a message, and fills the rest of the packet with updates.
    fn send(&mut self, to: NodeId, via: Via, body: &Body) {
        let mut buf = encode_body(body);
        let limit = self.retransmits();
        self.outbox.updates.fill(&mut buf, self.outbox.room, limit, None);
        self.outbox.push(to, via, buf.freeze());
    }

    fn send_tree(&mut self, to: NodeId, via: Via, message: &TreeMessage<Bytes>) {
        self.outbox.push(to, via, message.encode());
    }
}

/// What it costs to compare a digest, as bytes served.
const DIGEST_COST: usize = 64 << 10;

/// What it costs to verify a kept batch, as bytes served.
const VERIFY_COST: usize = 4 << 10;

/// What it costs to look up a rumor, as bytes served, whether it is found or not.
const LOOKUP_COST: usize = 64;

#[cfg(test)]
impl Broadcaster {
    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    pub(crate) fn tree_mut(&mut self) -> &mut Tree {
        &mut self.tree
    }

    pub(crate) fn rumors(&self) -> &RumorState {
        &self.rumors
    }
}
