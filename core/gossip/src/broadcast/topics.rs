//! The topic messages of all origins: their numbers, and their delivery in order.
//!
//! An origin numbers the messages of all its topics together, from 1 in each [start]. A batch that arrives
//! early is held until repair has brought those before it, or until they are given up as a gap.
//!
//! For each subscriber, the messages of an origin have a beginning and an end. The [baseline] says where
//! they begin for a joiner. A start ends with a [marker] if its node leaves. Without one, the members are
//! asked what they have kept, and the rest is a gap of unknown size.

pub(crate) mod baseline;
pub(crate) mod gap_reason;
pub(crate) mod marker;
mod origin;
mod start;
mod strangers;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        quota::Quota,
        quota_config::QuotaConfig,
        rumors::{RumorPrecheck, delivery_window::NumberRange},
        topics::{
            baseline::Baseline,
            gap_reason::GapReason,
            marker::Marker,
            origin::{Inquiry, Origin, Timeouts},
            start::{Phase, Sink, Start},
            strangers::Strangers,
        },
        tree::store::BatchStore,
    },
    config::{Config, Dissemination},
    message::lists::{DigestEntry, Watermark},
    signed::{
        accusation::{ShortId, short_id},
        batch::{Batch, BatchId, Proof, Sequence},
        rumor::Gap,
    },
    time::Time,
};

/// The state of the topic messages of a node.
#[derive(Debug)]
pub(crate) struct Topics {
    config: Dissemination,
    /// The quota of every other origin: twice what it may publish, since batches arrive in bursts.
    quota: Quota,
    timeouts: Timeouts,
    own: NodeId,
    /// The state of each origin. This node is one, since its subscribers get its own messages.
    origins: BTreeMap<NodeId, Origin>,
    origins_max: usize,
    /// The timer of each origin that waits for something.
    due: BTreeSet<(Time, NodeId)>,
    /// The origins about which members are to be asked.
    inquiries: BTreeSet<NodeId>,
    strangers: Strangers,
    /// The members that are back after an absence. At most `origins_max`; further ones get usual digests.
    returned: BTreeMap<NodeId, CatchUp>,
    /// When a partition has last healed. Its other side may have messages of unknown starts.
    reunited_at: Option<Time>,
    /// The epoch and the number of this node's last message.
    last: (u64, u64),
    pub(crate) baseline: Baseline,
    sink: Sink,
}

/// What the subscribers get next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// The entries of a batch with numbers above `after`.
    Batch {
        batch: Batch,
        after: u64,
    },
    Gap(Gap, GapReason),
    /// An unknown number of messages may be missing, of this origin or of any.
    Uncertain(Option<NodeId>, GapReason),
    /// The messages from before the join are left out. That is a gap if the node was ready before.
    Skipped,
}

/// What the table of members says of an origin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    /// The epoch of its record.
    pub(crate) epoch: u64,
    pub(crate) presence: Presence,
    /// Whether this node has known it alive.
    pub(crate) was_live: bool,
    /// Whether this node has known it in another epoch.
    pub(crate) has_restarted: bool,
    /// The latest of those epochs that has ended without a leave.
    pub(crate) crashed_epoch: Option<u64>,
}

/// Whether the start of a record still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Live,
    Failed { since: Time },
    Left,
}

/// Until when the digests for a member name the messages since which time.
#[derive(Clone, Copy, Debug)]
struct CatchUp {
    since: Time,
    until: Time,
}

/// How many times `pull_timeout` a held batch waits if repair brings nothing.
const GAP_TIMEOUT_MULT: u32 = 5;
/// The part of `pull_timeout` for which a dead member can delay the first message after an orderly restart.
const EARLY_INQUIRY_DIVISOR: u32 = 4;
/// Beyond these origins or held bytes, a debug build does not sum all batches after each change.
const MAX_SUMMED_ORIGINS: usize = 8;
const MAX_SUMMED_BYTES: usize = 16 << 10;

impl Topics {
    pub(crate) fn new(
        config: &Config,
        quota: QuotaConfig,
        own: NodeId,
        epoch: u64,
        now: Time,
    ) -> Self {
        let Dissemination { pull_timeout, kept, kept_bytes, .. } = config.rumors;
        let gap = pull_timeout.saturating_mul(GAP_TIMEOUT_MULT);
        let origins_max = config.members_max.saturating_add(1);
        Self {
            config: config.rumors.clone(),
            quota: Quota::new(quota.for_topics(), 2),
            timeouts: Timeouts { inquiry: pull_timeout, gap, silence: kept },
            own,
            origins: BTreeMap::new(),
            origins_max,
            due: BTreeSet::new(),
            inquiries: BTreeSet::new(),
            strangers: Strangers::default(),
            returned: BTreeMap::new(),
            reunited_at: None,
            last: (epoch, 0),
            baseline: Baseline::new(origins_max, now),
            sink: Sink::new(config.rumors.max_backlog(), kept_bytes),
        }
    }

    /// Returns what the subscribers get next. Nothing is kept for them before the first call.
    pub(crate) fn poll(&mut self) -> Option<Delivery> {
        self.sink.deliveries.get_or_insert_default().pop_front()
    }

    /// The numbers in all gaps whose size is known.
    pub(crate) fn lost(&self) -> u64 {
        self.sink.lost
    }

    /// The last batches that were not kept, because there were too many bytes.
    pub(crate) fn dropped_last(&self) -> u64 {
        self.sink.dropped_last
    }

    /// How long a held batch waits if repair brings nothing.
    pub(crate) fn gap_timeout(&self) -> Duration {
        self.timeouts.gap
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(due, _)| *due).into_iter().chain(self.strangers.next_due()).min()
    }

    /// Gives up what has not come in time. `is_member` says whether the table has an origin.
    pub(crate) fn on_timer(&mut self, now: Time, is_member: impl Fn(ShortId) -> bool) {
        while let Some((_, node)) = self.due.first().copied().filter(|(due, _)| *due <= now) {
            self.update(node, now, |topics, origin| {
                if origin.on_timer(topics.timeouts, now, &mut topics.sink) {
                    topics.inquire(node, origin, now);
                }
            });
        }
        let overdue = std::iter::from_fn(|| self.strangers.take_due(now));
        if overdue.filter(|by| !is_member(*by)).count() > 0 {
            self.sink.emit(Delivery::Uncertain(None, GapReason::OriginUnknown));
        }
    }

    /// Changes the state of an origin, delivers what follows from that, and sets its timer. `change` sees no
    /// other origin.
    fn update<T>(
        &mut self,
        node: NodeId,
        now: Time,
        change: impl FnOnce(&mut Self, &mut Origin) -> T,
    ) -> T {
        if self.origins.len() >= self.origins_max && !self.origins.contains_key(&node) {
            self.make_room(now);
        }
        let mut origins = std::mem::take(&mut self.origins);
        let origin = origins.entry(node).or_insert_with(|| Origin::new(node, now));
        let result = change(self, origin);
        origin.advance(now, &mut self.sink);
        while self.sink.held_bytes > self.sink.max_held_bytes && origin.force(now, &mut self.sink) {
        }
        let is_empty = origin.starts.is_empty();
        let due = origin.next_due(self.timeouts).filter(|_| !is_empty);
        let earlier = std::mem::replace(&mut origin.due, due);
        if earlier != due {
            earlier.into_iter().for_each(|earlier| _ = self.due.remove(&(earlier, node)));
            self.due.extend(due.map(|due| (due, node)));
        }
        if is_empty {
            origins.remove(&node);
        }
        self.origins = origins;
        if cfg!(debug_assertions) {
            self.assert_invariants(node);
        }
        result
    }

    /// Checks what holds after each change of an origin.
    fn assert_invariants(&self, changed: NodeId) {
        let Sink { held_bytes, max_held_bytes, last_bytes, max_last_bytes, .. } = self.sink;
        assert!(held_bytes <= max_held_bytes, "invariant: held batches are bounded");
        assert!(last_bytes <= max_last_bytes, "invariant: last batches are bounded");
        assert!(self.origins.len() <= self.origins_max.max(2), "invariant: origins are bounded");
        assert!(self.due.len() <= self.origins.len(), "invariant: an origin has one timer");
        if let Some(origin) = self.origins.get(&changed) {
            origin.assert_invariants();
            let is_set = origin.due.is_none_or(|due| self.due.contains(&(due, changed)));
            assert!(is_set, "invariant: the timer of an origin is set");
        }
        if self.origins.len() <= MAX_SUMMED_ORIGINS && held_bytes <= MAX_SUMMED_BYTES {
            let starts = || self.origins.values().flat_map(|origin| &origin.starts);
            let held: usize = starts().map(Start::held_bytes).sum();
            let last: usize = starts().map(Start::last_bytes).sum();
            assert_eq!((held, last), (held_bytes, last_bytes), "invariant: all bytes are counted");
        }
    }

    fn take(&mut self, node: NodeId) -> Option<Origin> {
        let origin = self.origins.remove(&node)?;
        if let Some(due) = origin.due {
            self.due.remove(&(due, node));
        }
        Some(origin)
    }

    /// Drops the origin that has been silent longest, a removed one first.
    fn make_room(&mut self, now: Time) {
        let others = self.origins.iter().filter(|(node, _)| **node != self.own);
        let oldest = others.min_by_key(|(_, origin)| (!origin.is_removed, origin.last_received));
        if let Some(mut origin) = oldest.map(|(node, _)| *node).and_then(|node| self.take(node)) {
            while origin.force(now, &mut self.sink) {}
            origin.starts.iter_mut().for_each(|start| start.keep_last(None, &mut self.sink));
        }
    }

    fn start(&self, node: NodeId, epoch: u64) -> Option<&Start> {
        self.origins.get(&node)?.start(epoch)
    }

    /// The origins that a short id may stand for.
    fn matching(&self, by: ShortId) -> impl Iterator<Item = &Origin> {
        let mut first = NodeId([0; 32]);
        first.0[..by.len()].copy_from_slice(&by);
        let from = self.origins.range(first..);
        from.take_while(move |(node, _)| short_id(**node) == by).map(|(_, origin)| origin)
    }
}

/// This node as an origin.
impl Topics {
    /// Takes the epoch and the number of this node's next entry.
    pub(crate) fn next_number(&mut self) -> (u64, u64) {
        self.last.1 += 1;
        self.last
    }

    /// The epoch and the number of this node's last entry.
    pub(crate) fn last(&self) -> (u64, u64) {
        self.last
    }

    /// Counts from 1 in another epoch.
    pub(crate) fn restart(&mut self, epoch: u64) {
        self.last = (epoch, 0);
    }

    /// Moves this node's messages to another epoch, with their numbers.
    pub(crate) fn rename(&mut self, epoch: u64) {
        let earlier = std::mem::replace(&mut self.last.0, epoch);
        if let Some(own) = self.origins.get_mut(&self.own) {
            own.front = epoch;
            own.start_mut(earlier).into_iter().for_each(|start| start.epoch = epoch);
        }
    }

    /// Delivers a batch of this node, unless it was only signed again.
    pub(crate) fn accept_own(&mut self, batch: Batch, now: Time) {
        let BatchId { origin: node, epoch, first, .. } = batch.id;
        self.update(node, now, |topics, origin| {
            let sink = &mut topics.sink;
            if origin.start(epoch).is_none() {
                origin.insert(Start::new(node, epoch, first, now), now, sink);
            }
            match origin.start_mut(epoch) {
                Some(start) if batch.last > start.received => start.hold(batch, now, sink),
                Some(start) => start.keep_last(Some(batch), sink),
                None => (),
            }
        });
    }
}

/// The batches of other origins.
impl Topics {
    /// Checks a batch up to the number `last`. `current_epoch` is that of its origin's record.
    pub(crate) fn precheck(
        &self,
        id: BatchId,
        last: u64,
        current_epoch: u64,
        proof: Proof,
        now: Time,
    ) -> RumorPrecheck {
        let origin = self.origins.get(&id.origin);
        let is_wanted = match origin.and_then(|origin| origin.start(id.epoch)) {
            Some(start) => start.wants(id.first, last),
            None => self.is_owed(id.origin, id.epoch, current_epoch),
        };
        if !is_wanted {
            RumorPrecheck::Stale
        } else if origin.is_some_and(|it| it.usage.is_exceeded(proof, self.quota, now)) {
            RumorPrecheck::Excessive
        } else {
            RumorPrecheck::Wanted
        }
    }

    /// Whether no batch of this start has arrived yet.
    pub(crate) fn is_first(&self, id: BatchId) -> bool {
        self.start(id.origin, id.epoch).is_none_or(|start| start.received == 0)
    }

    /// Accepts a batch that is wanted and whose origin is proved. The [first](Self::is_first) of a start comes with the
    /// standing of its origin. Returns whether the message before it is missing.
    pub(crate) fn accept(&mut self, batch: Batch, standing: Option<Standing>, now: Time) -> bool {
        let BatchId { origin: node, epoch, first, .. } = batch.id;
        self.update(node, now, |topics, origin| {
            origin.usage.take_batch(&batch, topics.quota, now);
            origin.last_received = now;
            if standing.is_some() && origin.start(epoch).is_none() {
                topics.add_by_batch(origin, &batch, now);
            }
            let Some(start) = origin.start_mut(epoch) else { return };
            start.hold(batch, now, &mut topics.sink);
            let Some(standing) = standing else { return };
            // An earlier start may have come and gone unnoticed, as did the beginning of this one.
            let by = short_id(node);
            let is_met_late = match topics.baseline.get(by) {
                None => start.is_early(first) || topics.strangers.has_earlier_start(by, epoch),
                // The start of the watermark may have gone on behind a partition, without its record.
                Some((earlier, _)) => earlier < epoch,
            };
            let is_doubtful = standing.has_restarted || epoch != standing.epoch || is_met_late;
            let is_unasked = start.is_open() && !(start.is_inquired && epoch < standing.epoch);
            if is_unasked && (is_doubtful || topics.has_reunited_within(topics.config.kept, now)) {
                topics.inquire(node, origin, now);
            }
            if let Some(crashed) = standing.crashed_epoch.filter(|crashed| *crashed < epoch) {
                topics.add_crashed(origin, node, crashed, now);
            }
            origin.review(Some(standing), topics.timeouts, now, &mut topics.sink);
        });
        self.start(node, epoch).is_some_and(|start| start.is_early(first))
    }

    fn add_by_batch(&mut self, origin: &mut Origin, batch: &Batch, now: Time) {
        let id = batch.id;
        let mut start = self.new_start(id.origin, id.epoch, now);
        if self.baseline.owes_nothing() && origin.starts.is_empty() {
            // It was signed before this node is ready, so it is as good as a watermark.
            start = Start::new(id.origin, id.epoch, id.first, now);
            origin.floor = id.epoch;
            if id.first > 1 {
                self.report_skipped();
            }
        } else if id.epoch < origin.front
            && id.first <= start.next()
            && Marker::read(&batch.whole) == Some(Marker::End)
        {
            // It comes too late, but all its messages are old.
            start.phase = Phase::Complete;
        }
        origin.insert(start, now, &mut self.sink);
    }

    /// Adds a start that has crashed unheard. Its node turns out to publish, so it may have done that, too.
    fn add_crashed(&mut self, origin: &mut Origin, node: NodeId, epoch: u64, now: Time) {
        let (joined_at, _) = self.baseline.certain(short_id(node));
        if origin.start(epoch).is_none() && epoch >= origin.front.max(origin.floor).max(joined_at) {
            let promised = self.baseline.promised(short_id(node), epoch);
            origin.insert(Start::new(node, epoch, promised, now), now, &mut self.sink);
        }
    }

    fn new_start(&self, node: NodeId, epoch: u64, now: Time) -> Start {
        let promised = self.baseline.promised(short_id(node), epoch);
        let mut start = Start::new(node, epoch, promised, now);
        start.was_apart = epoch < self.last.0 && self.baseline.certain(short_id(node)) < (epoch, 0);
        start
    }

    /// Whether the subscribers are owed the messages of a start that this node does not know yet.
    fn is_owed(&self, node: NodeId, epoch: u64, current_epoch: u64) -> bool {
        let floor = self.origins.get(&node).map_or(0, |origin| origin.floor);
        let joined_at = match self.baseline.get(short_id(node)) {
            Some((epoch, _)) => epoch,
            None if self.baseline.owes_nothing() => current_epoch,
            None => self.baseline.epoch_at_join(short_id(node)),
        };
        epoch == current_epoch || epoch >= floor.max(joined_at)
    }
}

/// The ends of starts.
impl Topics {
    /// Whether an origin is known to have published, in any start.
    pub(crate) fn has_published(&self, node: NodeId) -> bool {
        self.origins.contains_key(&node) || self.baseline.get(short_id(node)).is_some()
    }

    /// Follows a change of an origin in the table of members; `None` if it was removed.
    pub(crate) fn review(&mut self, node: NodeId, standing: Option<Standing>, now: Time) {
        let joined_at = self.baseline.get(short_id(node)).map(|(epoch, _)| epoch);
        let has_published = |it: &Standing| Some(it.epoch) == joined_at;
        let running = standing.filter(|it| has_published(it) && it.presence != Presence::Left);
        if running.is_none() && !self.origins.contains_key(&node) {
            return;
        }
        self.update(node, now, |topics, origin| {
            if let Some(standing) = running.filter(|_| origin.starts.is_empty()) {
                let mut start = topics.new_start(node, standing.epoch, now);
                if standing.presence != Presence::Live {
                    // It has failed before this node joined.
                    start.phase = Phase::Reported { after: 0 };
                    let is_before_ready =
                        topics.baseline.epoch_at_join(short_id(node)) == standing.epoch;
                    start.final_gap = (is_before_ready && !standing.was_live).then_some(0);
                }
                origin.insert(start, now, &mut topics.sink);
            }
            origin.review(standing, topics.timeouts, now, &mut topics.sink);
        });
    }

    /// Notes that a start which goes silent may have published, although no message has arrived.
    pub(crate) fn doubt(&mut self, node: NodeId, standing: Standing, now: Time) {
        if self.start(node, standing.epoch).is_none() {
            self.update(node, now, |topics, origin| {
                if standing.epoch >= origin.front {
                    let start = topics.new_start(node, standing.epoch, now);
                    origin.insert(start, now, &mut topics.sink);
                }
            });
        }
    }

    /// Notes that the process of a failed origin has ended. Its gap then waits only for repair.
    pub(crate) fn note_crash(&mut self, node: NodeId, now: Time) {
        if self.origins.contains_key(&node) {
            let due = now + self.timeouts.gap.saturating_sub(self.timeouts.inquiry);
            self.update(node, now, |_, origin| {
                origin.starts.iter_mut().for_each(|start| start.note_crash(due))
            });
        }
    }

    /// Returns an origin about which members are to be asked. [`await_replies`](Self::await_replies)
    /// has to follow.
    pub(crate) fn take_inquiry(&mut self) -> Option<NodeId> {
        self.inquiries.pop_first()
    }

    /// Notes which members were asked about an origin.
    pub(crate) fn await_replies(&mut self, node: NodeId, members: Vec<NodeId>, now: Time) {
        self.update_inquiry(node, now, |inquiry| inquiry.pending = members);
    }

    /// Notes that a member has named all starts that it knows of an origin.
    pub(crate) fn note_reply(&mut self, node: NodeId, from: NodeId, now: Time) {
        self.update_inquiry(node, now, |inquiry| {
            inquiry.replies += inquiry.pending.extract_if(.., |member| *member == from).count();
        });
    }

    fn inquire(&mut self, node: NodeId, origin: &mut Origin, now: Time) {
        if origin.inquiry.is_none() {
            let deadline = now + self.timeouts.inquiry;
            // After a partition, the members that know more are those whose conns have to be dialled again.
            let early_deadline = if self.has_reunited_within(self.timeouts.gap, now) {
                deadline
            } else {
                now + self.timeouts.inquiry / EARLY_INQUIRY_DIVISOR
            };
            origin.inquiry =
                Some(Inquiry { pending: Vec::new(), replies: 0, deadline, early_deadline });
            self.inquiries.insert(node);
        }
    }

    fn has_reunited_within(&self, time: Duration, now: Time) -> bool {
        self.reunited_at.is_some_and(|at| now.since(at) < time)
    }

    fn update_inquiry(&mut self, node: NodeId, now: Time, change: impl FnOnce(&mut Inquiry)) {
        if !self.origins.contains_key(&node) {
            return;
        }
        self.update(node, now, |_, origin| {
            let Some(inquiry) = &mut origin.inquiry else { return };
            change(inquiry);
            if inquiry.pending.is_empty() {
                origin.finish_inquiry(now);
            }
        });
    }
}

/// Repair.
impl Topics {
    /// The owed numbers up to `highest` that are missing.
    pub(crate) fn missing(
        &self,
        node: NodeId,
        epoch: u64,
        highest: u64,
        current_epoch: u64,
    ) -> Vec<NumberRange> {
        let origin = self.origins.get(&node);
        if let Some(start) = origin.and_then(|origin| origin.start(epoch)) {
            return start.missing(highest);
        }
        let promised = self.baseline.promised(short_id(node), epoch);
        let is_unsettled = origin.is_none() && self.baseline.is_joining();
        // A start without a record may be an earlier one whose clock was ahead. Otherwise its record follows.
        let is_owed = epoch <= current_epoch && self.is_owed(node, epoch, current_epoch);
        if highest < promised || is_unsettled || !is_owed {
            return Vec::new();
        }
        // Of a start that comes too late, one batch proves the gap.
        let is_late = origin.is_some_and(|origin| epoch < origin.front);
        vec![(if is_late { highest } else { promised }, highest)]
    }

    /// The highest number of a start that has arrived.
    pub(crate) fn received(&self, node: NodeId, epoch: u64) -> u64 {
        self.start(node, epoch).map_or(0, |start| start.received)
    }

    /// Notes that a missing message of a start may be arriving, so that it is not given up.
    pub(crate) fn note_progress(&mut self, node: NodeId, epoch: u64, now: Time) {
        if self.start(node, epoch).is_some() {
            self.update(node, now, |_, origin| {
                origin.start_mut(epoch).into_iter().for_each(|start| start.last_progress = now);
            });
        }
    }

    /// Notes that a member says it has messages of an origin, so that their start does not end without
    /// them or a gap.
    pub(crate) fn note_claim(
        &mut self,
        node: NodeId,
        entry: DigestEntry,
        standing: Standing,
        now: Time,
    ) {
        let DigestEntry { epoch, highest, .. } = entry;
        if self.missing(node, epoch, highest, standing.epoch).is_empty() {
            return;
        }
        self.update(node, now, |topics, origin| {
            // Claims are not signed, so they cannot keep a later start waiting again and again.
            let is_in_time = origin.inquiry.is_some() || !origin.starts.iter().any(Start::has_held);
            let is_possible = (origin.front..=standing.epoch).contains(&epoch);
            if origin.start(epoch).is_none() && is_possible && is_in_time {
                let mut start = topics.new_start(node, epoch, now);
                start.claimed = highest;
                origin.insert(start, now, &mut topics.sink);
                origin.review(Some(standing), topics.timeouts, now, &mut topics.sink);
            } else if let Some(start) = origin.start_mut(epoch) {
                start.claimed = start.claimed.max(highest);
            }
        });
    }

    /// Notes that a member has messages of an origin that the table lacks.
    pub(crate) fn note_stranger(&mut self, entry: DigestEntry, now: Time) {
        let DigestEntry { by, epoch, highest, .. } = entry;
        let is_settled = |origin: &Origin| match origin.start(epoch) {
            Some(start) => !start.is_open() || highest <= start.highest(),
            None => epoch < origin.floor,
        };
        let is_owed = highest > 0
            && by != short_id(self.own)
            && !self.baseline.is_joining()
            && self.baseline.get(by).is_none_or(|joined_at| joined_at < (epoch, highest));
        if is_owed && !self.matching(by).any(is_settled) {
            self.strangers.note(by, (epoch, highest), now + self.timeouts.gap);
        }
    }

    /// The last batch of a start, which outlasts the store.
    pub(crate) fn last_batch(&self, node: NodeId, epoch: u64) -> Option<&Batch> {
        self.start(node, epoch)?.last_batch.as_ref()
    }

    /// Has the digests for a member name older messages for a while, because it was away since then.
    /// Other members may have joined after the origins of those were forgotten, and would report a gap.
    pub(crate) fn catch_up(&mut self, member: NodeId, away_since: Time, now: Time) {
        if !self.baseline.owes_nothing() {
            self.reunited_at = Some(now);
        }
        // It was cut off for some time before it was declared failed.
        let since = Time(away_since.0.saturating_sub(self.config.kept));
        let since = self.returned.remove(&member).map_or(since, |earlier| earlier.since.min(since));
        if !self.origins.is_empty() && self.returned.len() < self.origins_max {
            self.returned.insert(member, CatchUp { since, until: now + self.config.kept });
        }
    }

    pub(crate) fn expire_catch_ups(&mut self, now: Time) {
        self.returned.retain(|_, catch_up| now < catch_up.until);
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        !self.returned.is_empty()
    }

    /// The entries for a digest: the starts with recent messages, each with the time of its last one.
    pub(crate) fn recent(&self, to: NodeId, now: Time) -> Vec<(Time, DigestEntry)> {
        let catch_up = self.returned.get(&to);
        let starts = self.origins.values().flat_map(|origin| &origin.starts);
        let is_recent = |time: Time| {
            now.since(time) < self.config.kept || catch_up.is_some_and(|it| time >= it.since)
        };
        starts.filter_map(Start::digest_entry).filter(|(time, _)| is_recent(*time)).collect()
    }

    /// The entries of all starts of an origin, however old.
    pub(crate) fn entries_of(&self, by: ShortId) -> impl Iterator<Item = DigestEntry> {
        let starts = self.matching(by).flat_map(|origin| &origin.starts);
        starts.filter_map(Start::digest_entry).map(|(_, entry)| entry)
    }
}

/// Joining.
impl Topics {
    /// The watermarks of all origins, for a joiner.
    pub(crate) fn all_watermarks(&self, now: Time) -> Vec<Watermark> {
        let mut all: BTreeMap<_, _> = self.baseline.watermarks().map(|it| (it.by, it)).collect();
        for (node, origin) in &self.origins {
            let Some(start) = origin.latest() else { continue };
            // The joiner may not know of the leave yet, and then needs the end marker.
            let has_just_ended = start.phase == Phase::Complete
                && !origin.is_removed
                && now.since(start.last_progress) < self.timeouts.gap;
            let by = short_id(*node);
            let highest = start.highest() - u64::from(has_just_ended);
            all.insert(by, Watermark { by, epoch: start.epoch, highest });
        }
        all.into_values().collect()
    }

    /// Lowers watermarks to where their origins were at a time. Returns whether any has published since.
    pub(crate) fn rewind(
        &self,
        watermarks: &mut [Watermark],
        to: Time,
        store: &BatchStore,
    ) -> bool {
        let is_later = |start: &&Start| start.digest_entry().is_some_and(|(time, _)| time >= to);
        let mut has_published = false;
        for watermark in watermarks {
            for origin in self.matching(watermark.by) {
                let Some(start) = origin.starts.iter().find(is_later) else { continue };
                let first = store
                    .first_since(Sequence::Topics, origin.node, start.epoch, to)
                    .unwrap_or(u64::MAX);
                watermark.epoch = start.epoch;
                watermark.highest = first.min(start.next()) - 1;
                has_published = true;
            }
        }
        has_published
    }

    /// Whether a batch up to the number `last` would begin the messages of its start before or below the floor.
    pub(crate) fn precedes_beginning(&self, id: BatchId, last: u64) -> bool {
        let is_unsettled = self.baseline.is_joining() && !self.origins.contains_key(&id.origin);
        self.is_first(id)
            && (is_unsettled || last < self.baseline.promised(short_id(id.origin), id.epoch))
    }

    /// Whether it is decided where the messages of a start begin.
    pub(crate) fn has_begun(&self, by: ShortId, epoch: u64) -> bool {
        self.matching(by)
            .filter_map(|origin| origin.start(epoch))
            .any(|start| start.settled > 0 || !start.is_open())
    }

    /// Stops waiting for the messages of an origin that have turned out to be old.
    pub(crate) fn skip_to_floor(&mut self, node: NodeId, now: Time) {
        if let Some(floor) =
            self.baseline.get(short_id(node)).filter(|_| self.origins.contains_key(&node))
        {
            self.update(node, now, |topics, origin| {
                origin.starts.retain_mut(|start| start.skip_to(floor, &mut topics.sink))
            });
        }
    }

    /// Reports that messages from the time of this process may lie below a floor.
    pub(crate) fn report_skipped(&mut self) {
        self.sink.emit(Delivery::Skipped);
    }
}
