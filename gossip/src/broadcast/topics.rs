//! The topic messages of all origins: their numbers, and their delivery in order.
//!
//! An origin numbers the messages of all its topics together. A batch that arrives early is held until
//! repair has brought those before it, or until they are given up as a gap.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        cost,
        quota::{Quota, QuotaUsage},
        rumors::{RumorPrecheck, delivery_window::NumberRange},
        watermarks::Watermarks,
        wire::{DigestEntry, Watermark},
    },
    config::{Config, Dissemination},
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Entry},
        rumor::{BroadcastError, Gap, MAX_RUMOR},
    },
    time::Time,
};

/// The state of the topic messages of a node.
#[derive(Debug)]
pub(crate) struct Topics {
    config: Dissemination,
    own: NodeId,
    /// The state of each origin. This node is one, since its subscribers get its own messages.
    origins: BTreeMap<NodeId, Origin>,
    origins_max: usize,
    /// When the first missing messages of each origin are given up.
    due: BTreeSet<(Time, NodeId)>,
    /// The bytes of all held batches. Beyond `kept_bytes`, missing messages are given up at once.
    held_bytes: usize,
    /// The epoch and the number of this node's last message.
    last: (u64, u64),
    usage: QuotaUsage,
    pub(crate) watermarks: Watermarks,
    /// Whether a member was asked for watermarks.
    pub(crate) has_asked: bool,
    /// What the driver takes after each call; `None` without a driver.
    pub(crate) deliveries: Option<VecDeque<Delivery>>,
    /// The numbers in all gaps.
    pub(crate) lost: u64,
}

/// What the subscribers get next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// The entries of a batch with numbers above `after`.
    Batch {
        batch: Batch,
        after: u64,
    },
    Gap(Gap),
}

#[derive(Debug)]
struct Origin {
    epoch: u64,
    /// The highest number that was delivered or given up.
    settled: u64,
    /// From this number on, each message is delivered or reported in a gap.
    promised: u64,
    /// The batches that wait for earlier ones, by their first number, with the time of their arrival.
    held: BTreeMap<u64, (Time, Batch)>,
    last_delivered: Time,
    last_received: Time,
    usage: QuotaUsage,
}

/// By how many bytes the longest topic message is shorter than the longest rumor. That is room for its
/// topic and the heads.
const TOPIC_OVERHEAD: usize = 128;
/// How many times `pull_timeout` a held batch waits if repair brings nothing.
const GAP_TIMEOUT_MULT: u32 = 5;

impl Topics {
    pub(crate) fn new(config: &Config, own: NodeId, epoch: u64) -> Self {
        Self {
            config: config.rumors.clone(),
            own,
            origins: BTreeMap::new(),
            origins_max: config.members_max.saturating_add(1),
            due: BTreeSet::new(),
            held_bytes: 0,
            last: (epoch, 0),
            usage: QuotaUsage::default(),
            watermarks: Watermarks::new(config.members_max),
            has_asked: false,
            deliveries: None,
            lost: 0,
        }
    }

    /// Takes the epoch and the number of this node's next message, if the quota allows it.
    pub(crate) fn reserve_number(
        &mut self,
        entry: &Entry,
        now: Time,
    ) -> Result<(u64, u64), BroadcastError> {
        let len = entry.payload.len();
        let most = self.config.longest.min(MAX_RUMOR).saturating_sub(TOPIC_OVERHEAD);
        if len > most {
            return Err(BroadcastError::TooLong { len, most });
        }
        self.usage.reserve(len + entry.topic.len(), Quota::new(&self.config, 1), now)?;
        self.last.1 += 1;
        Ok(self.last)
    }

    /// Starts another epoch of this node. If no member can have received its messages, they keep their
    /// numbers, and their earlier epoch is returned.
    pub(crate) fn restart(&mut self, epoch: u64, is_unheard: bool) -> Option<u64> {
        let (earlier, last) = self.last;
        self.last = (epoch, if is_unheard { last } else { 0 });
        let own = self.origins.get_mut(&self.own).filter(|_| is_unheard)?;
        own.epoch = epoch;
        Some(earlier)
    }

    /// Checks a batch up to the number `last`. `current_epoch` is that of its origin's record.
    pub(crate) fn precheck(
        &self,
        id: BatchId,
        last: u64,
        current_epoch: u64,
        now: Time,
    ) -> RumorPrecheck {
        let origin = self.origins.get(&id.origin);
        let is_stale = match origin {
            Some(it) if it.epoch == id.epoch => {
                last <= it.settled || it.held.contains_key(&id.first)
            }
            Some(it) => id.epoch < current_epoch.max(it.epoch),
            None => id.epoch < current_epoch,
        };
        if is_stale {
            RumorPrecheck::Stale
        } else if origin.is_some_and(|it| it.usage.is_exceeded(Quota::new(&self.config, 2), now)) {
            RumorPrecheck::Excessive
        } else {
            RumorPrecheck::Wanted
        }
    }

    /// Accepts a batch that is wanted and verified, or of this node. Returns whether the message before
    /// it is missing.
    pub(crate) fn accept(&mut self, batch: Batch, now: Time) -> bool {
        let BatchId { origin: node, first, .. } = batch.id;
        let mut origin = self.take_for(batch.id, now);
        origin.usage.take_batch(&batch, Quota::new(&self.config, 2), now);
        origin.last_received = now;
        self.held_bytes += cost(&batch);
        origin.held.insert(first, (now, batch));
        if first <= origin.next() {
            origin.last_delivered = now;
        }
        self.deliver(&mut origin);
        while self.held_bytes > self.config.kept_bytes && self.skip(&mut origin) {}
        let before = origin.held.range(..first).next_back();
        let follows = before.is_some_and(|(_, (_, batch))| batch.last + 1 >= first);
        let is_early = origin.held.contains_key(&first) && !follows;
        self.put(node, origin);
        is_early
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Gives up the messages that repair has not brought in time.
    pub(crate) fn give_up(&mut self, now: Time) {
        while let Some((_, node)) = self.due.first().copied().filter(|(due, _)| *due <= now)
            && let Some(mut origin) = self.take(node)
        {
            self.skip(&mut origin);
            self.put(node, origin);
        }
    }

    /// The promised numbers up to `highest` that are missing.
    pub(crate) fn missing(
        &self,
        node: NodeId,
        epoch: u64,
        highest: u64,
        current_epoch: u64,
    ) -> Vec<NumberRange> {
        let mut ranges = Vec::new();
        let next = match self.origins.get(&node) {
            Some(origin) if origin.epoch == epoch => {
                origin.held.values().fold(origin.next(), |next, (_, batch)| {
                    ranges.push((next, highest.min(batch.id.first - 1)));
                    next.max(batch.last + 1)
                })
            }
            Some(origin) if epoch >= current_epoch.max(origin.epoch) => 1,
            None if epoch >= current_epoch && !self.watermarks.is_requesting() => {
                self.watermarks.promised(short_id(node), epoch, highest)
            }
            _ => return ranges,
        };
        ranges.push((next, highest));
        ranges.retain(|(from, to)| from <= to);
        ranges
    }

    /// The entries for a digest: the origins with recent messages, each with the time of its last one.
    pub(crate) fn recent(&self, now: Time) -> Vec<(Time, DigestEntry)> {
        let entry = |(node, origin): (&NodeId, &Origin)| {
            let by = short_id(*node);
            let epoch = origin.epoch;
            let prefix = origin.settled;
            (origin.last_received, DigestEntry { by, epoch, prefix, highest: origin.highest() })
        };
        let entries = self.origins.iter().map(entry);
        entries.filter(|(time, _)| now.since(*time) < self.config.kept).collect()
    }

    /// The watermarks of all origins, for a joiner.
    pub(crate) fn all_watermarks(&self) -> Vec<Watermark> {
        let mut all: BTreeMap<_, _> = self.watermarks.received().map(|it| (it.by, *it)).collect();
        for (node, origin) in &self.origins {
            let by = short_id(*node);
            let highest = origin.highest().max(origin.promised - 1);
            all.insert(by, Watermark { by, epoch: origin.epoch, highest });
        }
        all.into_values().collect()
    }

    /// Takes the state of a batch's origin for its epoch. An earlier epoch ends.
    fn take_for(&mut self, id: BatchId, now: Time) -> Origin {
        let (promised, usage) = match self.take(id.origin) {
            Some(origin) if origin.epoch == id.epoch => return origin,
            Some(mut earlier) => {
                while self.skip(&mut earlier) {}
                (1, earlier.usage)
            }
            None => {
                self.make_room();
                let promised = self.watermarks.promised(short_id(id.origin), id.epoch, id.first);
                (if id.origin == self.own { id.first } else { promised }, QuotaUsage::default())
            }
        };
        let epoch = id.epoch;
        let held = BTreeMap::new();
        Origin { epoch, settled: 0, promised, held, last_delivered: now, last_received: now, usage }
    }

    /// If the table is full, removes the other origin that has been silent longest.
    fn make_room(&mut self) {
        if self.origins.len() < self.origins_max {
            return;
        }
        let others = self.origins.iter().filter(|(node, _)| **node != self.own);
        let oldest = others.min_by_key(|(_, origin)| origin.last_received).map(|(node, _)| *node);
        if let Some(mut origin) = oldest.and_then(|node| self.take(node)) {
            while self.skip(&mut origin) {}
        }
    }

    /// Delivers the held batches before which nothing is missing.
    fn deliver(&mut self, origin: &mut Origin) {
        while origin.held.first_key_value().is_some_and(|(first, _)| *first <= origin.next())
            && let Some((_, (_, batch))) = origin.held.pop_first()
        {
            self.held_bytes -= cost(&batch);
            let after = origin.settled;
            origin.settled = after.max(batch.last);
            self.emit(Delivery::Batch { batch, after });
        }
    }

    /// Gives up the messages before the first held batch. Returns whether there is one.
    fn skip(&mut self, origin: &mut Origin) -> bool {
        let Some((_, batch)) = origin.held.values().next() else { return false };
        let BatchId { origin: node, epoch, first, .. } = batch.id;
        let gap = Gap { origin: node, epoch, from: origin.next(), to: first - 1 };
        self.lost = self.lost.saturating_add(first - gap.from);
        origin.settled = gap.to;
        self.emit(Delivery::Gap(gap));
        self.deliver(origin);
        true
    }

    fn emit(&mut self, delivery: Delivery) {
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.push_back(delivery);
        }
    }

    fn take(&mut self, node: NodeId) -> Option<Origin> {
        let origin = self.origins.remove(&node)?;
        if let Some(due) = origin.due(self.gap_timeout()) {
            self.due.remove(&(due, node));
        }
        Some(origin)
    }

    fn put(&mut self, node: NodeId, origin: Origin) {
        let due = origin.due(self.gap_timeout());
        self.due.extend(due.map(|due| (due, node)));
        self.origins.insert(node, origin);
    }

    fn gap_timeout(&self) -> Duration {
        self.config.pull_timeout.saturating_mul(GAP_TIMEOUT_MULT)
    }
}

impl Origin {
    /// The lowest promised number that is not settled.
    fn next(&self) -> u64 {
        self.promised.max(self.settled + 1)
    }

    fn highest(&self) -> u64 {
        self.held.values().next_back().map_or(self.settled, |(_, batch)| batch.last)
    }

    fn due(&self, timeout: Duration) -> Option<Time> {
        self.held.values().next().map(|(arrived, _)| self.last_delivered.max(*arrived) + timeout)
    }
}
