//! Where the messages of a joiner begin: how it requests watermarks, and what it takes from the replies.
//!
//! Before a node fetches the beginning of an origin from a member, it asks what that member already had when this
//! process began. Such a request is *dated*. Only the first one of a join is not, since nothing is owed until its reply.

use std::{mem::take, time::Duration};

use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        broadcaster::{
            Broadcasting,
            join_reply::{exact_mark, partial_mark},
        },
        topics::baseline::{Join, REPLY_TIMEOUT},
        tree::wire::TreeMessage,
    },
    message::{
        Body,
        lists::{DigestEntry, Watermark},
    },
    output::Via,
    signed::{accusation::short_id, batch::Sequence, signer::Signer},
    time::Time,
};

/// The members that a join asks in turn, before it ends without watermarks.
const MAX_ATTEMPTS: usize = 4;
/// The members that are asked in all. Messages are fetched from further ones without that.
const MAX_ASKED: usize = 64;

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Has a node that was never a member request watermarks, once it knows one.
    pub(super) fn want_topic_watermarks(&mut self) {
        if self.members.member_since.is_none() {
            self.tree.topics.baseline.join = Join::Begun;
        }
    }

    /// Asks a member that was just heard, if it is the first one or may know more than all that have replied. No
    /// digest names the origins that have been quiet for long.
    pub(super) fn ask_topic_watermarks(&mut self, from: NodeId, now: Time) {
        let baseline = &self.tree.topics.baseline;
        if baseline.join == Join::Begun && self.members.table.live_count() > 0 {
            self.continue_join(Some(from), now);
        } else if self.may_ask(from, now) && !baseline.is_joining() && !baseline.expects_reply(now)
        {
            let is_senior = self.is_senior(from);
            let is_uninformed = self.rumors.watermarks.is_provisional
                || (baseline.informants.is_empty() && self.may_be_older(self.epoch_of(from), now));
            if !is_senior && (!is_uninformed || baseline.requests.len() >= MAX_ATTEMPTS) {
                return;
            }
            if is_senior && self.members.member_since.is_none_or(|since| since == now) {
                // Only a dated reply has the watermarks of rumors.
                self.rumors.watermarks.begin(now);
                self.exchange_watermarks(from, now);
            }
            self.request_topic_watermarks(from, now);
        }
    }

    /// Returns whether the messages of an entry may be old, so that they wait for the reply of a member that has them.
    pub(super) fn ask_before_fetching(
        &mut self,
        member: NodeId,
        sequence: Sequence,
        entry: DigestEntry,
        now: Time,
    ) -> bool {
        let DigestEntry { by, epoch, highest, .. } = entry;
        if !self.may_ask(member, now)
            || !self.may_be_older(epoch, now)
            || by == short_id(self.node())
        {
            return false;
        }
        let topics = &self.tree.topics;
        let (floor, has_begun) = match sequence {
            Sequence::Rumors => (self.rumors.watermarks.get(by), false),
            Sequence::Topics => (topics.baseline.certain(by), topics.has_begun(by, epoch)),
        };
        // One member may have lagged. More replies would cost each joiner a list from each origin.
        let is_settled = floor > (epoch, 0) && topics.baseline.informants.len() > 1;
        let may_be_old = !has_begun && !is_settled && floor < (epoch, highest);
        if may_be_old && !self.tree.topics.baseline.is_waiting() {
            self.request_topic_watermarks(member, now);
        }
        may_be_old
    }

    /// Asks for the watermarks of the time when this process began, by the member's clock. The delay of either
    /// message can only make that time earlier. If the request named an age, its delay would hide owed messages.
    pub(super) fn handle_clock(&mut self, now: Time, from: NodeId, nanos: u64) {
        let baseline = &mut self.tree.topics.baseline;
        if let Some(request) = baseline.requests.get_mut(&from) {
            request.rumors.get_or_insert_default();
            let nanos = nanos.saturating_sub(now.since(baseline.started).as_nanos() as u64).max(1);
            self.send_tree(from, Via::Stream, &TreeMessage::DatedRequest { nanos });
        }
    }

    pub(super) fn handle_topic_watermarks(
        &mut self,
        now: Time,
        from: NodeId,
        page: &[Watermark],
        pages_left: u16,
    ) {
        let is_dated = !self.tree.topics.baseline.owes_nothing();
        let baseline = &mut self.tree.topics.baseline;
        // A reply before the date was sent is a late one to the first request.
        let Some(request) =
            baseline.requests.get_mut(&from).filter(|it| !is_dated || it.rumors.is_some())
        else {
            self.counters.rumors_stale += 1;
            return;
        };
        let marks = [partial_mark(from), exact_mark(from)];
        let room = baseline.capacity - request.topics.len();
        request.topics.extend(page.iter().filter(|it| !marks.contains(it)).take(room));
        if pages_left > 0 {
            return;
        }
        request.is_answered = true;
        let watermarks = take(&mut request.topics);
        let rumors = request.rumors.take().unwrap_or_default();
        let [is_partial, is_exact] = marks.map(|mark| page.contains(&mark));
        debug!(%from, count = watermarks.len(), is_partial, is_exact, "a member has sent its watermarks");
        if !rumors.is_empty() {
            let gaps = self.rumors.take_dated_watermarks(rumors.into_values(), self.date(), now);
            self.report_gaps(gaps);
        }
        if self.raise_floors(from, watermarks, is_exact, now) && !is_partial {
            let epoch = self.epoch_of(from);
            self.tree.topics.baseline.informants.insert(from, epoch);
        }
        if !self.tree.topics.baseline.owes_nothing() {
            // The replies name what was published meanwhile.
            self.send_tree(from, Via::Stream, &TreeMessage::Digest(Vec::new()));
            self.send(from, Via::Stream, &Body::RumorDigest(Vec::new()));
        }
        // A join that has met only leaving members still has to ask a live one.
        if self.tree.topics.baseline.is_waiting() {
            if is_partial {
                self.continue_join(None, now)
            } else {
                self.finish_join()
            }
            if !self.tree.topics.baseline.is_waiting() && self.rumors.watermarks.is_requesting() {
                if is_partial {
                    // All that were asked are joining, too. They would wait for each other, and repair no rumor meanwhile.
                    self.rumors.finish_watermarks(now);
                } else {
                    // This member was not asked for those of rumors, or was still joining then.
                    self.exchange_watermarks(from, now);
                }
            }
        }
    }

    pub(super) fn on_watermarks_timer(&mut self, now: Time) {
        if self.tree.topics.baseline.next_due().is_some_and(|due| due <= now) {
            self.continue_join(None, now);
        }
    }

    /// Asks the first member that was heard, or else the oldest one, which is the least likely to be joining itself.
    fn continue_join(&mut self, heard: Option<NodeId>, now: Time) {
        let baseline = &self.tree.topics.baseline;
        let attempts =
            if let Join::Waiting { attempts, .. } = baseline.join { attempts + 1 } else { 1 };
        let live = self.members.table.iter().filter(|it| it.standing.is_live());
        let unanswered = live.map(|it| it.record.node).filter(|node| !self.has_answered(*node));
        // The record of the one that was heard may be on a later page.
        let next = heard.filter(|node| self.members.table.get(*node).is_none()).or_else(|| {
            unanswered.min_by_key(|node| {
                (Some(*node) != heard, baseline.requests.contains_key(node), self.epoch_of(*node))
            })
        });
        let Some(next) = next.filter(|_| attempts <= MAX_ATTEMPTS) else {
            return self.finish_join();
        };
        self.tree.topics.baseline.join = Join::Waiting { deadline: now + REPLY_TIMEOUT, attempts };
        self.request_topic_watermarks(next, now);
    }

    fn finish_join(&mut self) {
        let baseline = &mut self.tree.topics.baseline;
        debug!(informants = baseline.informants.len(), "the join waits for no further watermarks");
        if baseline.owes_nothing() {
            baseline.requests.retain(|_, request| request.is_answered);
        }
        baseline.join = Join::Done;
    }

    fn request_topic_watermarks(&mut self, member: NodeId, now: Time) {
        let is_dated = !self.tree.topics.baseline.owes_nothing();
        if self.tree.topics.baseline.try_request(member, now) {
            debug!(%member, is_dated, "asking a member for its watermarks");
            let request = if is_dated {
                TreeMessage::DatedRequest { nanos: 0 }
            } else {
                TreeMessage::WatermarksRequest
            };
            self.send_tree(member, Via::Stream, &request);
        }
    }

    /// Takes what a reply shows to be old. Returns whether it has explained all that its sender knows.
    fn raise_floors(
        &mut self,
        from: NodeId,
        mut watermarks: Vec<Watermark>,
        is_exact: bool,
        now: Time,
    ) -> bool {
        let topics = &self.tree.topics;
        let is_safe = is_exact || topics.baseline.owes_nothing();
        let is_senior = self.is_senior(from);
        if topics.baseline.owes_nothing() {
            let epochs = self
                .members
                .table
                .iter()
                .map(|it| (short_id(it.record.node), it.record.version.epoch));
            self.tree.topics.baseline.set_epochs(epochs);
        } else if !is_safe {
            // These may hide owed messages. A gap is worth it only where a long replay would follow otherwise.
            watermarks.retain(|it| {
                let is_seed = topics.baseline.is_joining() && it.by == short_id(from);
                let is_old =
                    is_senior && self.is_long_before(it.epoch, self.members.own.version.epoch);
                let is_open =
                    topics.baseline.get(it.by).is_none() && !topics.has_begun(it.by, it.epoch);
                (is_seed || is_old) && is_open && it.highest > 0 && it.by != short_id(self.node())
            });
            if !watermarks.is_empty() {
                self.tree.topics.report_skipped();
            }
        }
        let at = if is_exact { self.date() } else { now };
        watermarks.retain(|watermark| self.tree.topics.baseline.raise(*watermark, at));
        for node in
            Vec::from_iter(watermarks.iter().flat_map(|it| self.members.table.matching(it.by)))
        {
            self.tree.topics.skip_to_floor(node, now);
            self.review_origin(node, now);
        }
        is_safe || is_senior
    }

    /// Whether a member has yet to say something of use. After `kept`, members have nothing from before this process.
    fn may_ask(&self, member: NodeId, now: Time) -> bool {
        let requests = &self.tree.topics.baseline.requests;
        // A node that knows only members that are leaving is no member yet, but fetches from them.
        self.members.member_since.is_none_or(|since| now.since(since) < self.config.rumors.kept)
            && requests.get(&member).map_or(requests.len() < MAX_ASKED, |it| !it.is_answered)
            && self.members.table.get(member).is_some()
    }

    fn has_answered(&self, member: NodeId) -> bool {
        self.tree.topics.baseline.requests.get(&member).is_some_and(|request| request.is_answered)
    }

    /// Whether a member is much older than this node and its informants, which may all have been apart from it.
    fn is_senior(&self, member: NodeId) -> bool {
        let informants = self.tree.topics.baseline.informants.values().copied();
        self.is_long_before(
            self.epoch_of(member),
            informants.fold(self.members.own.version.epoch, u64::min),
        )
    }

    fn is_long_before(&self, epoch: u64, other: u64) -> bool {
        Duration::from_millis(other.saturating_sub(epoch)) >= self.tree.topics.gap_timeout()
    }

    /// Clocks decide only whether this node asks. If its own was set back, older starts seem to lie in the future.
    fn may_be_older(&self, epoch: u64, now: Time) -> bool {
        epoch < self.members.own.version.epoch || epoch / 1000 > self.signer.unix_seconds(now)
    }

    fn epoch_of(&self, member: NodeId) -> u64 {
        self.members.table.get(member).map_or(u64::MAX, |it| it.record.version.epoch)
    }

    /// The time of dated watermarks. The request of an older process names the first nanosecond of this one's clock.
    fn date(&self) -> Time {
        self.tree.topics.baseline.started + Duration::from_nanos(1)
    }
}
