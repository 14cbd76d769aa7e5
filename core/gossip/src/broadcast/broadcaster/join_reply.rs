//! What a member replies when a [joiner](super::topic_join) requests its watermarks.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        broadcaster::Broadcasting,
        topics::baseline::{Join, REPLY_TIMEOUT},
        tree::{Tree, wire::TreeMessage},
    },
    message::lists::{ListItem, Watermark},
    output::Via,
    signed::{accusation::short_id, signer::Signer},
    time::Time,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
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

    /// Sends the watermarks of the topics. A node that still waits for those of others says so.
    pub(super) fn send_topic_watermarks(&mut self, now: Time, to: NodeId, date: Option<Time>) {
        let baseline = &self.tree.topics.baseline;
        // The other node fetches all that a partial reply leaves out, so only a new member may send one.
        let is_new = self.members.member_since.is_none_or(|since| now.since(since) < REPLY_TIMEOUT);
        let is_partial = baseline.is_joining()
            || (is_new && baseline.informants.is_empty() && baseline.expects_reply(now));
        if !self.outbox.may_serve(to, now) {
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
        all.extend(is_partial.then(|| partial_mark(self.node())));
        let count = all.len().div_ceil(Watermark::MAX_COUNT).max(1);
        let mut chunks = all.chunks(Watermark::MAX_COUNT);
        let page = |pages_left: usize| {
            let watermarks = chunks.next().unwrap_or_default().to_vec();
            let pages_left = u16::try_from(pages_left).unwrap_or(u16::MAX);
            TreeMessage::<Bytes>::Watermarks { pages_left, watermarks }.encode()
        };
        // The receiver would take the watermarks of rumors as complete.
        let date = date.filter(|_| !is_partial && !self.rumors.watermarks.is_requesting());
        let mut pages = date.map(|_| self.watermark_pages(date, now)).unwrap_or_default();
        pages.extend((0..count).rev().map(page));
        self.outbox.serve(to, pages);
    }

    /// Returns the watermarks of an earlier time as far as this node knows them, with a mark if they are exact.
    fn dated_watermarks(&self, present: Vec<Watermark>, date: Time) -> Vec<Watermark> {
        let Tree { topics, store, .. } = &self.tree;
        let mut dated = present.clone();
        let has_published = topics.rewind(&mut dated, date, store);
        // A founder that was alone then had no cluster to which the other node could return. That is a late joiner.
        let was_alone = self.members.member_since.is_none_or(|since| since >= date);
        if has_published
            && was_alone
            && topics.baseline.join == Join::None
            && topics.baseline.requests.is_empty()
        {
            return present;
        }
        let is_kept = !has_published || store.removed_until < Some(date);
        if is_kept && topics.baseline.set_at < Some(date) {
            dated.push(exact_mark(self.node()));
        }
        dated
    }
}

/// The entry by which a member says that it is joining, too.
pub(super) fn partial_mark(own: NodeId) -> Watermark {
    Watermark { by: short_id(own), epoch: 0, highest: 0 }
}

/// The entry by which a member says that its watermarks are of the requested time.
pub(super) fn exact_mark(own: NodeId) -> Watermark {
    Watermark { by: short_id(own), epoch: 0, highest: 1 }
}
