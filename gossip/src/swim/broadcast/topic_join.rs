//! The watermarks of topics: how a joiner requests them, and what members reply.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use rand::{Rng, seq::IndexedRandom};
use rumormill_endpoint::Features;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        topics::baseline::{Baseline, REPLY_TIMEOUT},
        tree::{Tree, ring::has_tree, wire::TreeMessage},
        wire::{ListItem, Watermark},
    },
    signed::{accusation::short_id, signer::Signer},
    swim::{
        Swim,
        members::member::MemberStatus,
        message::{Body, encode_body, encode_record},
        output::Via,
    },
    time::Time,
};

/// The members that are asked if the first reply is not enough. One of them may have crashed.
const MAX_WITNESSES: usize = 2;
/// The origins that are asked if the witnesses confirm nothing. The watermarks of further ones stay in doubt.
const MAX_ASKED_ORIGINS: usize = 64;
/// The probe intervals for which their replies are awaited.
const ORIGIN_INTERVALS: u32 = 4;

impl<S: Signer + ?Sized> Swim<S> {
    /// Whether this node knows members, and waits for their watermarks of topics.
    pub(crate) fn awaits_watermarks(&self) -> bool {
        self.tree.topics.baseline.next_due().is_some()
    }

    /// Has a node that was never a member request watermarks, once it knows one.
    pub(super) fn want_topic_watermarks(&mut self) {
        if self.process.member_since.is_none() && self.has_tree(self.node()) {
            self.tree.topics.baseline.begin();
        }
    }

    /// Sets whether the program was told that it gets each topic message or a gap.
    pub(crate) fn set_topics_promised(&mut self, is_promised: bool) {
        self.tree.topics.baseline.is_promised = is_promised;
    }

    /// Notes the epoch of another start. One that is older than all known ones shows that this node is no founder.
    /// Clocks decide only whether it asks for watermarks, and not what they are.
    pub(super) fn note_epoch(&mut self, epoch: u64, now: Time) {
        let baseline = &mut self.tree.topics.baseline;
        // If this node's clock was set back, older starts seem to lie in the future.
        let is_ahead = epoch / 1000 > self.signer.unix_seconds(now) && !baseline.was_requested();
        // Later on, members keep nothing from before this process.
        let is_new =
            self.process.member_since.is_none_or(|at| now.since(at) < self.config.rumors.kept);
        baseline.is_outdated |= is_new && (epoch < baseline.oldest_epoch || is_ahead);
        baseline.oldest_epoch = baseline.oldest_epoch.min(epoch);
    }

    /// Asks a member that was just heard how far the topics have come, if this node needs to know.
    pub(in crate::swim) fn ask_topic_watermarks(&mut self, from: NodeId, now: Time) {
        let baseline = &self.tree.topics.baseline;
        if baseline.is_outdated && !baseline.is_requesting() && self.has_tree(self.node()) {
            debug!(%from, "the cluster is older than this node; asking where its topics were");
            let baseline = &mut self.tree.topics.baseline;
            baseline.is_outdated = false;
            baseline.is_late = true;
            baseline.begin();
            self.skip_earlier_rumors(from, now);
        }
        if !self.tree.topics.baseline.is_unasked() || self.live() == 0 {
            return;
        }
        if self.is_live(from) && self.has_tree(from) {
            self.request_topic_watermarks(&[from], now + REPLY_TIMEOUT);
        } else if self.table.get(from).is_some() {
            self.weigh_topic_watermarks(now);
        } else if !self.awaits_watermarks() {
            // Its record is on a later page.
            self.request_topic_watermarks(&[], now + REPLY_TIMEOUT);
        }
    }

    /// Requests the watermarks of rumors, too, if the first members are much older than this node.
    fn skip_earlier_rumors(&mut self, from: NodeId, now: Time) {
        if self.process.member_since == Some(now)
            && !self.has_begun_lately(self.tree.topics.baseline.oldest_epoch)
        {
            self.rumors.watermarks.begin(now);
            self.exchange_watermarks(from, now);
        }
    }

    /// Asks for the watermarks of the time when this process began, by the member's clock. The delay of either
    /// message can only make that time earlier. If the request named an age, its delay would hide owed messages.
    pub(super) fn handle_clock(&mut self, now: Time, from: NodeId, nanos: u64) {
        let baseline = &self.tree.topics.baseline;
        if baseline.is_dated() && baseline.was_asked(from) {
            let nanos = nanos.saturating_sub(now.since(baseline.started).as_nanos() as u64).max(1);
            self.send_tree(from, Via::Stream, &TreeMessage::DatedRequest { nanos });
        }
    }

    pub(super) fn handle_dated_request(&mut self, now: Time, from: NodeId, nanos: u64) {
        if nanos == 0 {
            self.send_tree(
                from,
                Via::Stream,
                &TreeMessage::Clock { nanos: now.0.as_nanos() as u64 },
            );
        } else {
            self.send_topic_watermarks(now, from, Some(Time(Duration::from_nanos(nanos))));
        }
    }

    pub(super) fn handle_topic_watermarks(
        &mut self,
        now: Time,
        from: NodeId,
        page: &[Watermark],
        pages_left: u16,
    ) {
        if !self.tree.topics.baseline.take_page(from, page, pages_left) {
            self.counters.rumors_stale += 1;
        } else if pages_left == 0 {
            self.weigh_topic_watermarks(now);
        }
    }

    /// Asks another member if none has replied, and otherwise stops waiting for the witnesses.
    pub(super) fn on_watermarks_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let baseline = &mut self.tree.topics.baseline;
        if baseline.next_due().is_none_or(|due| now < due) {
            return;
        }
        if baseline.has_reply() || !baseline.retry() {
            return self.ask_origins_or_finish(now);
        }
        self.refresh_ring();
        let member = self.tree.ring.members().choose(rng).copied();
        self.request_topic_watermarks(member.as_slice(), now + REPLY_TIMEOUT);
    }

    /// Sends the watermarks of the topics. A node that still waits for those of others says so, which
    /// a joiner of 0.3 would not understand.
    pub(super) fn send_topic_watermarks(&mut self, now: Time, to: NodeId, date: Option<Time>) {
        let is_partial = self.tree.topics.baseline.is_requesting();
        if (is_partial && !self.has_topic_ends(to)) || !self.may_serve(to, now) {
            return;
        }
        let topics = &self.tree.topics;
        let mut all = topics.all_watermarks(now);
        if is_partial {
            all.retain(|it| it.by == short_id(self.node()));
        } else {
            // The joiner will find these in digests, even if they are forgotten.
            let recent: BTreeSet<_> = topics.recent(to, now).iter().map(|(_, it)| it.by).collect();
            let mut kept: Vec<_> = all.extract_if(.., |it| recent.contains(&it.by)).collect();
            self.drop_forgotten_watermarks(&mut all, now);
            all.append(&mut kept);
        }
        if let Some(date) = date {
            all = self.dated_watermarks(all, date);
        }
        all.extend(is_partial.then(|| Baseline::partial_mark(self.node())));
        let count = all.len().div_ceil(Watermark::MAX_COUNT).max(1);
        let mut chunks = all.chunks(Watermark::MAX_COUNT);
        let page = |pages_left: usize| {
            let watermarks = chunks.next().unwrap_or_default().to_vec();
            let pages_left = u16::try_from(pages_left).unwrap_or(u16::MAX);
            TreeMessage::<Bytes>::Watermarks { pages_left, watermarks }.encode()
        };
        let pages = self.awaited_records(to).chain((0..count).rev().map(page));
        self.serve(to, pages.collect());
    }

    /// Returns the watermarks of an earlier time as far as this node knows them, with a mark if they are exact.
    fn dated_watermarks(&self, present: Vec<Watermark>, date: Time) -> Vec<Watermark> {
        let Tree { topics, store, .. } = &self.tree;
        let mut dated = present.clone();
        let has_published = topics.rewind(&mut dated, date, store);
        // A founder that was alone then had no cluster to which the other node could return. That is a late joiner.
        let was_alone = self.process.member_since.is_none_or(|since| since >= date);
        if has_published && was_alone && !topics.baseline.was_requested() {
            return present;
        }
        let is_kept = !has_published || store.removed_until < Some(date);
        if is_kept && topics.baseline.set_at < Some(date) {
            dated.push(Baseline::exact_mark(self.node()));
        }
        dated
    }

    /// Returns messages with the records of members whose watermarks this node awaits. A joiner may have got
    /// its state before this node knew them, and would have no member left to ask.
    fn awaited_records(&self, to: NodeId) -> impl Iterator<Item = Bytes> {
        let awaited = self.tree.topics.baseline.awaited().filter(move |node| *node != to);
        awaited.filter_map(|node| self.table.get(node)).take(MAX_WITNESSES).map(|member| {
            let mut message = encode_body(&Body::Gossip);
            message.extend_from_slice(&encode_record(&member.record));
            message.freeze()
        })
    }

    fn request_topic_watermarks(&mut self, members: &[NodeId], deadline: Time) {
        self.tree.topics.baseline.wait_for(members, deadline);
        for member in members {
            if self.tree.topics.baseline.is_late && members.len() <= MAX_WITNESSES {
                // The records of the origins have to arrive before their watermarks.
                self.request_state(*member, Via::Stream);
            }
            let is_dated = self.tree.topics.baseline.is_dated()
                && self.has_feature(*member, Features::DATED_WATERMARKS);
            let request = if is_dated {
                TreeMessage::DatedRequest { nanos: 0 }
            } else {
                TreeMessage::WatermarksRequest
            };
            self.send_tree(*member, Via::Stream, &request);
        }
    }

    /// Ends the request if the replies suffice or no further one can come, and otherwise asks witnesses.
    fn weigh_topic_watermarks(&mut self, now: Time) {
        let baseline = &self.tree.topics.baseline;
        let is_inexact = baseline.is_dated()
            && baseline.agreed().iter().any(|it| baseline.exact(it.by).is_none());
        if !baseline.has_reply() || is_inexact || self.unconfirmed_watermarks().next().is_some() {
            if self.tree.topics.baseline.may_ask_witnesses() {
                self.request_topic_watermarks(&self.witnesses(), now + self.config.probe_interval);
            }
            if self.tree.topics.baseline.awaited().next().is_some() {
                return;
            }
        } else if self.tree.topics.baseline.awaits_disputed_origin() {
            return;
        }
        self.ask_origins_or_finish(now);
    }

    /// Asks the origins of unconfirmed watermarks, each of which would cause a gap. That is usual when all nodes
    /// start at once.
    fn ask_origins_or_finish(&mut self, now: Time) {
        let origins =
            self.unconfirmed_watermarks().flat_map(|watermark| self.table.matching(watermark.by));
        let may_reply = |node: &NodeId| {
            self.is_alive(*node)
                && self.has_topic_ends(*node)
                && !self.tree.topics.baseline.was_asked(*node)
        };
        let origins: Vec<NodeId> = origins.filter(may_reply).take(MAX_ASKED_ORIGINS).collect();
        if origins.is_empty() || !self.tree.topics.baseline.may_ask_origins() {
            return self.finish_topic_watermarks(now);
        }
        debug!(count = origins.len(), "asking origins for their own watermarks");
        // The link of a joiner may be full of states, and no further attempt follows.
        self.request_topic_watermarks(
            &origins,
            now + self.config.probe_interval * ORIGIN_INTERVALS,
        );
    }

    /// Whether a start has begun after this node's, or shortly before.
    fn has_begun_lately(&self, epoch: u64) -> bool {
        let earlier = Duration::from_millis(self.own.version.epoch.saturating_sub(epoch));
        earlier < self.tree.topics.gap_timeout()
    }

    /// The oldest members that were not asked. They are the least likely to be joining themselves.
    fn witnesses(&self) -> Vec<NodeId> {
        let alive = self.table.iter().filter(|member| member.standing == MemberStatus::Alive);
        let mut records: Vec<_> = alive.map(|member| &member.record).collect();
        records.retain(|it| has_tree(it) && !self.tree.topics.baseline.was_asked(it.node));
        records.sort_by_key(|record| record.version.epoch);
        records.iter().take(MAX_WITNESSES).map(|record| record.node).collect()
    }

    /// The watermarks of starts that may still publish, which one member alone has stated.
    fn unconfirmed_watermarks(&self) -> impl Iterator<Item = Watermark> {
        self.tree.topics.baseline.unconfirmed().filter(|&Watermark { by, epoch, .. }| {
            let mut members = self.table.matching(by).filter_map(|node| self.table.get(node));
            let has_ended = members.any(|member| {
                let current = member.record.version.epoch;
                current > epoch || (current == epoch && member.standing == MemberStatus::Left)
            });
            !has_ended && by != short_id(self.node())
        })
    }

    /// Returns the watermarks to take: those of the time when this process began, and those of a later time.
    fn new_watermarks(&self) -> (Vec<Watermark>, Vec<Watermark>) {
        let topics = &self.tree.topics;
        let baseline = &topics.baseline;
        let new = baseline
            .agreed()
            .into_iter()
            .filter(|it| !baseline.is_late || !topics.has_beginning(it.by));
        let (exact, mut later): (Vec<_>, Vec<_>) =
            new.partition(|it| baseline.exact(it.by).is_some());
        // Members still keep all messages of such starts, and a few earlier ones are better than a gap.
        if baseline.is_late
            && later.iter().all(|it| it.highest == 0 || self.has_begun_lately(it.epoch))
        {
            later.clear();
        }
        (exact, later)
    }

    fn finish_topic_watermarks(&mut self, now: Time) {
        let unconfirmed: Vec<Watermark> = self.unconfirmed_watermarks().collect();
        if !unconfirmed.is_empty() {
            debug!("no second member has confirmed the watermarks of topics");
        }
        let records = self.table.iter().map(|member| &member.record);
        let epochs = records.map(|record| (short_id(record.node), record.version.epoch));
        self.tree.topics.baseline.set_epochs(epochs);
        let is_dated = self.tree.topics.baseline.is_dated();
        let (exact, skipping) = self.new_watermarks();
        debug!(
            is_dated,
            exact = exact.len(),
            skipping = skipping.len(),
            "the watermarks of topics are settled"
        );
        if is_dated && let Some(member) = self.tree.topics.baseline.best_informed() {
            // The reply names what was published meanwhile.
            self.send_tree(member, Via::Stream, &TreeMessage::Digest(Vec::new()));
        }
        self.tree.topics.finish_baseline(&skipping);
        for mut watermark in exact.into_iter().chain(skipping) {
            let Watermark { by, epoch, .. } = watermark;
            let origins = self.origins(by);
            if unconfirmed.contains(&watermark) {
                // An epoch that no record bears out would hide all starts before it.
                if origins.iter().any(|(_, current)| *current == epoch) {
                    self.tree.topics.baseline.set(watermark, now);
                }
                self.tree.topics.baseline.doubt(watermark);
                continue;
            }
            if let [(_, current)] = origins[..]
                && current > epoch
                && !is_dated
            {
                // A start that has ended before this node is ready owes it nothing, even if the watermark lags.
                watermark = Watermark { by, epoch: current, highest: 0 };
            }
            self.tree.topics.baseline.set(watermark, now);
        }
        let watermarks = self.tree.topics.baseline.watermarks();
        let origins: Vec<NodeId> = watermarks.flat_map(|it| self.table.matching(it.by)).collect();
        for node in origins {
            self.tree.topics.skip_to_watermark(node, now);
            self.review_origin(node, now);
        }
    }
}
