//! The watermarks of topics: how a joiner requests them, and what members reply.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        topics::baseline::{Baseline, REPLY_TIMEOUT},
        tree::{ring::has_tree, wire::TreeMessage},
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

    /// Requests watermarks from the first node that a joiner has reached, if other joiners have reached this one
    /// before. It would otherwise take itself for the founder, which is owed all messages that were ever published.
    pub(crate) fn request_late_watermarks(&mut self, contact: NodeId, now: Time) {
        let is_new = |since| now.since(since) < self.tree.topics.gap_timeout();
        if self.process.member_since.is_some_and(is_new)
            && !self.tree.topics.baseline.was_requested()
            && self.has_tree(self.node())
            && contact != self.node()
        {
            debug!(%contact, "other nodes have joined this one before its own join");
            self.tree.topics.baseline.begin();
            self.tree.topics.baseline.is_late = true;
            self.request_topic_watermarks(&[contact], now + REPLY_TIMEOUT);
        }
    }

    /// Asks the first member that a joiner hears from how far the topics have come.
    pub(in crate::swim) fn ask_topic_watermarks(&mut self, from: NodeId, now: Time) {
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
    pub(super) fn send_topic_watermarks(&mut self, now: Time, to: NodeId) {
        let is_partial = self.tree.topics.baseline.is_requesting();
        if (is_partial && !self.has_topic_ends(to)) || !self.may_serve(to, now) {
            return;
        }
        let topics = &self.tree.topics;
        let mut all = topics.all_watermarks(now);
        if is_partial {
            all.retain(|it| it.by == short_id(self.node()));
            all.push(Baseline::partial_mark(self.node()));
        } else {
            // The joiner will find these in digests, even if they are forgotten.
            let recent: BTreeSet<_> = topics.recent(to, now).iter().map(|(_, it)| it.by).collect();
            let mut kept: Vec<_> = all.extract_if(.., |it| recent.contains(&it.by)).collect();
            self.drop_forgotten_watermarks(&mut all, now);
            all.append(&mut kept);
        }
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
            self.send_tree(*member, Via::Stream, &TreeMessage::WatermarksRequest);
        }
    }

    /// Ends the request if the replies suffice or no further one can come, and otherwise asks witnesses.
    fn weigh_topic_watermarks(&mut self, now: Time) {
        if !self.tree.topics.baseline.has_reply() || self.unconfirmed_watermarks().next().is_some()
        {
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

    fn finish_topic_watermarks(&mut self, now: Time) {
        let unconfirmed: Vec<Watermark> = self.unconfirmed_watermarks().collect();
        if !unconfirmed.is_empty() {
            debug!("no second member has confirmed the watermarks of topics");
        }
        let records = self.table.iter().map(|member| &member.record);
        let epochs = records.map(|record| (short_id(record.node), record.version.epoch));
        self.tree.topics.baseline.set_epochs(epochs);
        self.tree.topics.finish_baseline();
        for Watermark { by, epoch, .. } in unconfirmed {
            if self.origins(by).iter().any(|(_, current)| *current == epoch) {
                self.tree.topics.baseline.doubt(by);
            } else {
                // An epoch that no record bears out would hide all starts before it.
                self.tree.topics.baseline.discard(by);
            }
        }
        // A start that has ended before this node is ready owes it nothing, even if the watermark lags.
        for Watermark { by, epoch, .. } in
            self.tree.topics.baseline.watermarks().collect::<Vec<_>>()
        {
            if let [(_, current)] = self.origins(by)[..]
                && current > epoch
            {
                self.tree.topics.baseline.skip_to(by, current);
            } else if self.tree.topics.baseline.is_late && self.has_begun_lately(epoch) {
                // It may have joined this node, and published since. Members still keep all of that.
                self.tree.topics.baseline.skip_to(by, epoch);
            }
        }
        let watermarks = self.tree.topics.baseline.watermarks();
        let origins: Vec<NodeId> = watermarks.flat_map(|it| self.table.matching(it.by)).collect();
        for node in origins {
            self.tree.topics.skip_to_watermark(node, now);
            self.review_origin(node, now);
        }
    }
}
