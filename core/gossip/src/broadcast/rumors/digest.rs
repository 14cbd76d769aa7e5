//! Digests of rumors and watermarks: how far each origin has come, and what follows from a
//! difference.

use std::{cmp::Reverse, collections::BTreeMap};

use rand::{Rng, RngExt};
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        rumors::{LocalOrigin, RumorState, delivery_window::DeliveryWindow},
        tree::store::BatchStore,
    },
    message::lists::{DigestEntry, Watermark},
    signed::{accusation::short_id, batch::Sequence, rumor::Gap},
    time::Time,
};

impl RumorState {
    /// Returns a digest for a member.
    pub(crate) fn digest(
        &self,
        to: NodeId,
        max_entries: usize,
        now: Time,
        rng: &mut dyn Rng,
    ) -> Vec<DigestEntry> {
        choose_entries(self.recent(to, now).collect(), max_entries, rng)
    }

    /// The entries of the starts with recent rumors, or with rumors since a member was cut off.
    pub(crate) fn recent(
        &self,
        to: NodeId,
        now: Time,
    ) -> impl Iterator<Item = (Time, DigestEntry)> {
        let absent_since = self.catch_up.absent_since(to);
        self.entries().filter(move |(last_active, _)| {
            now.since(*last_active) < self.config.kept
                || absent_since.is_some_and(|since| *last_active >= since)
        })
    }

    /// The entries of all starts, each with the time of its last rumor.
    pub(super) fn entries(&self) -> impl Iterator<Item = (Time, DigestEntry)> {
        let others = self.starts().map(|(node, it)| (it.last_received(), digest_entry(node, it)));
        let own = self.own_entry().map(|entry| (self.own.last_broadcast, entry));
        own.into_iter().chain(others).filter(|(_, entry)| entry.highest > 0)
    }

    /// The windows of all other origins. Those of one origin come in the order of its starts.
    fn starts(&self) -> impl Iterator<Item = (NodeId, &DeliveryWindow)> {
        self.origins.iter().flat_map(|(node, it)| it.windows.iter().map(|window| (*node, window)))
    }

    fn own_entry(&self) -> Option<DigestEntry> {
        let LocalOrigin { node, epoch, last, .. } = self.own;
        (last > 0).then(|| DigestEntry { by: short_id(node), epoch, prefix: last, highest: last })
    }

    /// Returns this node's entry for the start of `theirs`, if the node that sent it may lack some of those
    /// rumors.
    pub(crate) fn entry_if_newer(
        &self,
        node: NodeId,
        theirs: &DigestEntry,
        now: Time,
    ) -> Option<DigestEntry> {
        let (last_active, ours) = match self.window(node, theirs.epoch) {
            Some(window) => (window.last_received(), digest_entry(node, window)),
            None if node == self.own.node => (self.own.last_broadcast, self.own_entry()?),
            None => return None,
        };
        let has_more = theirs.epoch == ours.epoch && theirs.prefix < ours.highest;
        (has_more && now.since(last_active) < self.config.kept).then_some(ours)
    }

    /// Returns the watermarks of all origins, for a joiner.
    pub(crate) fn all_watermarks(&self) -> Vec<Watermark> {
        let mut watermarks: BTreeMap<_, Watermark> =
            self.watermarks.received().map(|watermark| (watermark.by, *watermark)).collect();
        for (node, window) in self.starts() {
            let by = short_id(node);
            let epoch = window.epoch;
            watermarks.insert(by, Watermark { by, epoch, highest: window.highest_known() });
        }
        let own = self.own_entry().map(|DigestEntry { by, epoch, highest, .. }| Watermark {
            by,
            epoch,
            highest,
        });
        watermarks.extend(own.map(|own| (own.by, own)));
        watermarks.into_values().collect()
    }

    /// Returns the watermarks of an earlier time. The number is 0 where this node cannot tell; it keeps nothing of
    /// that origin from long before that time then.
    pub(crate) fn dated_watermarks(&self, date: Time, store: &BatchStore) -> Vec<Watermark> {
        let is_old = self.watermarks.set_at < Some(date);
        let received = self
            .watermarks
            .received()
            .map(|it| Watermark { highest: if is_old { it.highest } else { 0 }, ..*it });
        let mut all: BTreeMap<_, _> = received.map(|it| (it.by, it)).collect();
        let windows =
            self.starts().map(|(node, it)| (node, it.last_received(), digest_entry(node, it)));
        let own = self.own_entry().map(|entry| (self.own.node, self.own.last_broadcast, entry));
        for (node, last_active, DigestEntry { by, epoch, prefix, highest }) in windows.chain(own) {
            let is_complete = store.removed_until < Some(date) && (is_old || node == self.own.node);
            let highest = match store.first_since(Sequence::Rumors, node, epoch, date) {
                _ if last_active < date => highest,
                Some(first) if is_complete => prefix.min(first - 1),
                _ => 0,
            };
            // An earlier start may have ended before that time, which its own watermark shows.
            if highest == 0 && all.get(&by).is_some_and(|it| it.epoch < epoch) {
                continue;
            }
            let floor = all.get(&by).filter(|it| it.epoch == epoch).map_or(0, |it| it.highest);
            all.insert(by, Watermark { by, epoch, highest: highest.max(floor) });
        }
        all.into_values().collect()
    }

    /// Promises the rumors above the watermarks of the time when this process began. Returns those for which the
    /// windows have no room any more.
    pub(crate) fn take_dated_watermarks(
        &mut self,
        dated: impl Iterator<Item = Watermark>,
        date: Time,
        now: Time,
    ) -> Vec<Gap> {
        self.watermarks.raise(dated, date);
        self.watermarks.finish();
        let mut gaps = Vec::new();
        for (node, epoch) in Vec::from_iter(self.starts().map(|(node, it)| (node, it.epoch))) {
            let (of, highest) = self.watermarks.get(short_id(node));
            if of <= epoch {
                let first = if of == epoch { highest.saturating_add(1) } else { 1 };
                gaps.extend(self.update_window(node, epoch, |window| {
                    Vec::from_iter(window.move_promise(first, now))
                }));
            }
        }
        gaps
    }

    /// Applies the watermarks to the rumors that arrived before them. Called once all watermarks
    /// have arrived, or none will.
    pub(crate) fn finish_watermarks(&mut self, now: Time) {
        self.watermarks.finish();
        let starts = self.starts().map(|(node, window)| (node, window.epoch, window.highest()));
        for (node, epoch, first) in Vec::from_iter(starts) {
            let promised = self.watermarks.promised(short_id(node), epoch, first);
            self.update_window(node, epoch, |window| {
                window.promise(promised, now);
                Vec::new()
            });
        }
    }
}

/// Returns the entries of a digest. If there is no room for all, it has the latest ones, and a random
/// choice of the rest.
pub(crate) fn choose_entries(
    mut entries: Vec<(Time, DigestEntry)>,
    max_entries: usize,
    rng: &mut dyn Rng,
) -> Vec<DigestEntry> {
    entries.sort_unstable_by_key(|(last_active, entry)| (Reverse(*last_active), entry.by));
    if max_entries < entries.len() {
        let rest = entries.get_mut(max_entries / 2..).unwrap_or_default();
        let start = rng.random_range(0..rest.len().max(1));
        rest.rotate_left(start.min(rest.len()));
    }
    entries.into_iter().map(|(_, entry)| entry).take(max_entries).collect()
}

fn digest_entry(node: NodeId, window: &DeliveryWindow) -> DigestEntry {
    let epoch = window.epoch;
    let prefix = window.prefix();
    let highest = window.highest();
    DigestEntry { by: short_id(node), epoch, prefix, highest }
}
