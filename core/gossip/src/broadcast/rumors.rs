//! The state of rumors: which were received, and which are missing.
//!
//! Rumors travel over the [tree](crate::broadcast::tree). Repair brings the rest: while a node keeps
//! rumors, it regularly sends a digest of them to a random member, which requests exactly what it lacks.
//!
//! Each start of an origin numbers its rumors from 1, and has a delivery window of its own. Repair goes on
//! after a start has ended, since a member may have been cut off at that time.
//!
//! # What each message can change
//!
//! - **A signed rumor** alone moves a delivery window. By its number, the origin itself states that
//!   all lower ones exist, so they may be given up.
//! - **A digest** is not signed by the origin. It only makes a node request the missing rumors from its
//!   sender. No window changes, so there is no gap, and a false digest does not keep others from being asked.
//! - **A watermark** says after which number a joiner expects rumors. If it is too low, the joiner
//!   reports a gap for older rumors. If it is too high, the joiner reports no gaps until it has
//!   received rumors below it for longer than rumors are kept. In neither case does it suppress a
//!   rumor.

mod catch_up;
pub(crate) mod delivery_window;
pub(crate) mod digest;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::{Rate, RateUsage};
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        quota::{Quota, QuotaUsage},
        quota_config::QuotaConfig,
        rumors::{
            catch_up::CatchUp,
            delivery_window::{DeliveryWindow, NumberRange, extend},
        },
        watermarks::Watermarks,
    },
    config::Dissemination,
    members::member::Member,
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Proof},
        rumor::{BroadcastError, Gap, MAX_RUMOR, Rumor, RumorId},
    },
    time::Time,
};

/// The state of all rumors of a node.
#[derive(Debug)]
pub(crate) struct RumorState {
    config: Dissemination,
    own: LocalOrigin,
    /// The quota of every other origin: twice what it may broadcast, since rumors arrive in bursts.
    quota: Quota,
    /// When a batch was kept last, unless it has expired.
    last_batch: Option<Time>,
    origins: BTreeMap<NodeId, RemoteOrigin>,
    origins_max: usize,
    /// When missing rumors of each origin and epoch are given up.
    due: BTreeSet<(Time, NodeId, u64)>,
    pub(crate) catch_up: CatchUp,

    pub(crate) watermarks: Watermarks,

    /// The bytes that were served to each node, and to all.
    served: BTreeMap<NodeId, RateUsage<Time>>,
    served_all: RateUsage<Time>,
    /// The number of rumors that were given up.
    pub(crate) lost: u64,
}

/// This node as an origin.
#[derive(Debug)]
struct LocalOrigin {
    node: NodeId,
    epoch: u64,
    /// The number of its last rumor.
    last: u64,
    last_broadcast: Time,
    usage: QuotaUsage,
    quota: Quota,
}

/// Another node, of which a rumor was received.
#[derive(Debug, Default)]
struct RemoteOrigin {
    /// A window for each of its last starts, by epoch.
    windows: Vec<DeliveryWindow>,
    usage: QuotaUsage,
    /// Whether it is no longer a member. Its windows are kept while there is room, so that its old
    /// rumors are not delivered again if it returns.
    is_gone: bool,
}

/// What to do with a rumor, decided before its signature is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RumorPrecheck {
    /// Its origin has exceeded its quota. The rumor may be accepted later.
    Excessive,
    /// It was received or given up before, or is from a start of its origin that owes this node nothing.
    Stale,
    Wanted,
}

/// The starts of an origin that have a window. Beyond it, the oldest is closed, and earlier ones are refused.
const MAX_STARTS: usize = 16;
/// Bytes that are served in a second, to one node and to all.
const MAX_SERVED_TO_ONE: u64 = 4 << 20;
const MAX_SERVED_TO_ALL: u64 = 32 << 20;

impl RumorState {
    pub(crate) fn new(
        config: &Dissemination,
        quota: QuotaConfig,
        node: NodeId,
        epoch: u64,
        origins_max: usize,
        now: Time,
    ) -> Self {
        // At a higher rate, the delivery window of an origin would cover less than a second.
        let quota = quota.low();
        Self {
            own: LocalOrigin {
                node,
                epoch,
                last: 0,
                last_broadcast: now,
                usage: QuotaUsage::default(),
                quota: Quota::new(quota, 1),
            },
            quota: Quota::new(quota, 2),
            last_batch: None,
            origins: BTreeMap::new(),
            origins_max,
            due: BTreeSet::new(),
            catch_up: CatchUp::new(config.kept_bytes),

            watermarks: Watermarks::new(origins_max),

            served: BTreeMap::new(),
            served_all: RateUsage::default(),
            lost: 0,
            config: config.clone(),
        }
    }

    /// Takes the epoch and number of this node's next rumor, if its quota allows it.
    pub(crate) fn reserve_number(
        &mut self,
        len: usize,
        now: Time,
    ) -> Result<(u64, u64), BroadcastError> {
        self.check_len(len)?;
        self.own.usage.reserve(len, self.own.quota, now)?;
        self.own.last += 1;
        self.own.last_broadcast = now;
        Ok((self.own.epoch, self.own.last))
    }

    /// Checks the length of a rumor of this node.
    pub(crate) fn check_len(&self, len: usize) -> Result<(), BroadcastError> {
        let most = self.config.longest.min(MAX_RUMOR);
        if len > most { Err(BroadcastError::TooLong { len, most }) } else { Ok(()) }
    }

    /// Starts another epoch of this node. If no member can have received its rumors, they keep their
    /// numbers, and their earlier epoch is returned.
    pub(crate) fn restart(&mut self, epoch: u64, is_unheard: bool) -> Option<u64> {
        let earlier = std::mem::replace(&mut self.own.epoch, epoch);
        self.catch_up.remove(self.own.node, earlier);
        if !is_unheard {
            self.own.last = 0;
        }
        is_unheard.then_some(earlier)
    }

    fn windows(&self, node: NodeId) -> &[DeliveryWindow] {
        self.origins.get(&node).map_or(&[], |origin| &origin.windows)
    }

    fn window(&self, node: NodeId, epoch: u64) -> Option<&DeliveryWindow> {
        self.windows(node).iter().rfind(|window| window.epoch == epoch)
    }

    /// Whether a start may get a window. One that has lost its window must not, or its rumors could arrive twice.
    fn may_open(&self, node: NodeId, epoch: u64, first_epoch: u64) -> bool {
        let windows = self.windows(node);
        epoch >= first_epoch && (windows.len() < MAX_STARTS || epoch > windows[0].epoch)
    }

    /// Whether the rumors of a start without a window are requested. A joiner waits for the watermarks.
    fn may_request(&self, node: NodeId, epoch: u64, first_epoch: u64) -> bool {
        self.may_open(node, epoch, first_epoch)
            && (!self.watermarks.is_requesting() || self.has_earlier_start(node, epoch))
    }

    fn has_earlier_start(&self, node: NodeId, epoch: u64) -> bool {
        self.windows(node).first().is_some_and(|window| window.epoch < epoch)
    }

    /// From which number on the rumors of a start are promised, if this is the first one that is known.
    fn first_promised(&self, id: RumorId) -> u64 {
        let by = short_id(id.origin);
        let (joined_at, _) = self.watermarks.get(by);
        if id.epoch != joined_at && self.has_earlier_start(id.origin, id.epoch) {
            1
        } else {
            self.watermarks.promised(by, id.epoch, id.number)
        }
    }

    /// Makes sure that the start of this rumor has a window. Returns the gaps of one that gives way to it.
    fn ensure_window(&mut self, id: RumorId, now: Time) -> Vec<Gap> {
        if self.window(id.origin, id.epoch).is_some() {
            return Vec::new();
        }
        let window = DeliveryWindow::new(id.epoch, self.first_promised(id), now);
        let is_full = self.windows(id.origin).len() == MAX_STARTS;
        let mut gaps = Vec::new();
        if is_full {
            gaps = self.close_window(id.origin, self.windows(id.origin)[0].epoch);
        }
        self.make_room(id.origin);
        let windows = &mut self.origins.entry(id.origin).or_default().windows;
        if is_full {
            windows.remove(0);
        }
        windows.insert(windows.partition_point(|it| it.epoch < id.epoch), window);
        gaps
    }

    /// Gives up what is missing of a start, and drops its last batch.
    fn close_window(&mut self, node: NodeId, epoch: u64) -> Vec<Gap> {
        self.catch_up.remove(node, epoch);
        self.update_window(node, epoch, DeliveryWindow::close)
    }

    /// If the table of origins is full, removes the former member that has been silent longest.
    fn make_room(&mut self, newcomer: NodeId) {
        if self.origins.len() < self.origins_max || self.origins.contains_key(&newcomer) {
            return;
        }
        let former = self.origins.iter().filter(|(_, origin)| origin.is_gone);
        let oldest = former.min_by_key(|(_, origin)| origin.last_received()).map(|(node, _)| *node);
        oldest.iter().for_each(|node| _ = self.origins.remove(node));
    }

    /// Changes the window of a start, and updates when its missing rumors are given up.
    fn update_window(
        &mut self,
        node: NodeId,
        epoch: u64,
        change: impl FnOnce(&mut DeliveryWindow) -> Vec<NumberRange>,
    ) -> Vec<Gap> {
        let origin = self.origins.get_mut(&node);
        let window = origin.and_then(|it| it.windows.iter_mut().rfind(|it| it.epoch == epoch));
        let Some(window) = window else { return Vec::new() };
        let kept = self.config.kept;
        window.due(kept).iter().for_each(|due| _ = self.due.remove(&(*due, node, epoch)));
        let ranges = change(window);
        self.due.extend(window.due(kept).map(|due| (due, node, epoch)));
        for (from, to) in &ranges {
            self.lost = self.lost.saturating_add((to - from).saturating_add(1));
        }
        ranges.into_iter().map(|(from, to)| Gap { origin: node, epoch, from, to }).collect()
    }

    /// Whether batches of rumors are kept, rumors are missing or a member catches up, so that repair is needed.
    pub(crate) fn is_active(&self) -> bool {
        !self.due.is_empty() || self.last_batch.is_some() || self.catch_up.is_active()
    }

    /// When missing rumors are given up next.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(due, ..)| *due)
    }

    /// Gives up the rumors that no member can still have, and returns them as gaps.
    pub(crate) fn give_up(&mut self, now: Time) -> Vec<Gap> {
        let kept = self.config.kept;
        let mut gaps = Vec::new();
        while let Some((_, node, epoch)) = self.due.first().copied().filter(|(due, ..)| *due <= now)
        {
            gaps.extend(self.update_window(node, epoch, |window| window.expire(now, kept)));
        }
        gaps
    }

    /// Forgets what is too old to matter.
    pub(crate) fn expire(&mut self, now: Time) {
        self.last_batch.take_if(|at| now.since(*at) >= self.config.kept);
        self.served.retain(|_, usage| !usage.is_idle(now));
        self.catch_up.expire(now);
    }

    /// Handles that an origin is no longer a member. Returns the gaps of its missing rumors.
    pub(crate) fn forget(&mut self, node: NodeId) -> Vec<Gap> {
        self.served.remove(&node);
        self.catch_up.end(node);
        let Some(origin) = self.origins.get_mut(&node) else { return Vec::new() };
        origin.is_gone = true;
        let epochs: Vec<u64> = origin.windows.iter().map(|window| window.epoch).collect();
        epochs.into_iter().flat_map(|epoch| self.close_window(node, epoch)).collect()
    }

    /// Has the digests for a member name older rumors for a while, because it had failed at this time.
    pub(crate) fn on_return(&mut self, member: NodeId, failed_at: Time, now: Time) {
        // It was cut off for some time before it was declared failed.
        let since = Time(failed_at.0.saturating_sub(self.config.kept));
        if self.entries().any(|(last_active, _)| last_active >= since) {
            self.catch_up.begin(member, since, now + self.config.kept);
        }
    }

    /// The epoch of a member's earliest start whose rumors this node takes. Earlier ones had ended when it joined.
    pub(crate) fn first_owed_epoch(&self, member: &Member) -> u64 {
        let (joined_at, _) = self.watermarks.get(short_id(member.record.node));
        // A start that this node has never known may have come and gone while it was cut off.
        let witnessed = member.first_epoch.min(self.own.epoch);
        witnessed.max(joined_at).min(member.record.version.epoch)
    }

    /// Whether this node has received no rumor.
    pub(crate) fn is_fresh(&self) -> bool {
        self.origins.is_empty()
    }

    /// Whether a node may be served this many bytes now. If so, they are counted.
    pub(crate) fn may_serve(&mut self, node: NodeId, bytes: usize, now: Time) -> bool {
        let each = Rate::per_second(MAX_SERVED_TO_ONE, MAX_SERVED_TO_ONE);
        let all = Rate::per_second(MAX_SERVED_TO_ALL, MAX_SERVED_TO_ALL);
        let bytes = bytes as u64;
        let usage = self.served.entry(node).or_default();
        let wait = usage.wait(bytes, each, now).max(self.served_all.wait(bytes, all, now));
        if wait == Duration::ZERO {
            usage.take(bytes, each, now);
            self.served_all.take(bytes, all, now);
        }
        wait == Duration::ZERO
    }

    /// Checks a batch up to the number `last`. `first_epoch` is the [first](Self::first_owed_epoch) of its origin.
    pub(crate) fn precheck_batch(
        &self,
        id: BatchId,
        last: u64,
        first_epoch: u64,
        now: Time,
    ) -> RumorPrecheck {
        let origin = self.origins.get(&id.origin);
        let is_stale = match self.window(id.origin, id.epoch) {
            Some(window) => (id.first..=last).all(|number| window.is_settled(number)),
            None => !self.may_open(id.origin, id.epoch, first_epoch),
        };
        if is_stale {
            RumorPrecheck::Stale
        } else if origin
            .is_some_and(|origin| origin.usage.is_exceeded(Proof::Signature, self.quota, now))
        {
            RumorPrecheck::Excessive
        } else {
            RumorPrecheck::Wanted
        }
    }

    /// Accepts a batch that is wanted and verified. Returns its new rumors, and the gaps that it reveals.
    pub(crate) fn accept_batch(&mut self, batch: &Batch, now: Time) -> (Vec<Rumor>, Vec<Gap>) {
        let BatchId { origin, epoch, first, .. } = batch.id;
        let mut gaps = self.ensure_window(RumorId { origin, epoch, number: first }, now);
        let kept = self.config.kept;
        if let Some(origin) = self.origins.get_mut(&origin) {
            origin.is_gone = false;
            origin.usage.take_batch(batch, self.quota, now);
        }
        let mut rumors = Vec::new();
        gaps.extend(self.update_window(origin, epoch, |window| {
            let mut lost = Vec::new();
            for (_, rumor) in batch.entries() {
                if !window.is_settled(rumor.number) {
                    lost.extend(window.mark_delivered(rumor.number, now, kept));
                    rumors.push(rumor);
                }
            }
            lost
        }));
        // A receiver's queue counts only these, so they must not keep the rest of the batch alive.
        if (rumors.len() as u64) < batch.count() {
            for rumor in &mut rumors {
                rumor.bytes = Bytes::copy_from_slice(&rumor.bytes);
            }
        }
        (rumors, gaps)
    }

    /// Notes that a batch of rumors is kept, so that repair goes on.
    pub(crate) fn note_kept_batch(&mut self, now: Time) {
        self.last_batch = Some(now);
    }

    /// Whether the rumor before an accepted batch is promised and missing.
    pub(crate) fn is_early(&self, id: BatchId) -> bool {
        self.window(id.origin, id.epoch).is_some_and(|window| window.is_missing(id.first - 1))
    }

    /// The promised numbers up to `highest` that are missing.
    pub(crate) fn missing_ranges(
        &self,
        node: NodeId,
        epoch: u64,
        highest: u64,
        first_epoch: u64,
    ) -> Vec<NumberRange> {
        let mut ranges = Vec::new();
        let next = match self.window(node, epoch) {
            Some(window) => {
                let missing = window.missing().take_while(|number| *number <= highest);
                missing.for_each(|number| extend(&mut ranges, (number, number)));
                window.highest_known().saturating_add(1)
            }
            None if self.may_request(node, epoch, first_epoch) => {
                self.first_promised(RumorId { origin: node, epoch, number: highest })
            }
            None => return ranges,
        };
        ranges.extend((next <= highest).then_some((next, highest)));
        ranges
    }
}

impl RemoteOrigin {
    fn last_received(&self) -> Option<Time> {
        self.windows.iter().map(DeliveryWindow::last_received).max()
    }
}

#[cfg(test)]
mod tests;
