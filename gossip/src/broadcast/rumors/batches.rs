//! The rumors that arrive in batches, and the ranges of them that are missing.

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::rumors::{
        RumorPrecheck, RumorState,
        delivery_window::{NumberRange, extend},
    },
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId},
        rumor::{Gap, Rumor, RumorId},
    },
    time::Time,
};

impl RumorState {
    /// Checks a batch up to the number `last`. `current_epoch` is that of its origin's record.
    pub(crate) fn precheck_batch(
        &self,
        id: BatchId,
        last: u64,
        current_epoch: u64,
        now: Time,
    ) -> RumorPrecheck {
        let origin = self.origins.get(&id.origin);
        let is_stale = match origin.map(|origin| &origin.window) {
            Some(window) if window.epoch == id.epoch => {
                (id.first..=last).all(|number| window.is_settled(number))
            }
            Some(window) => id.epoch < current_epoch.max(window.epoch),
            None => id.epoch < current_epoch,
        };
        if is_stale {
            RumorPrecheck::Stale
        } else if origin.is_some_and(|origin| origin.usage.is_exceeded(self.quota, now)) {
            RumorPrecheck::Excessive
        } else {
            RumorPrecheck::Wanted
        }
    }

    /// Accepts a batch that is wanted and verified. Returns its new rumors, and the gaps that it reveals.
    pub(crate) fn accept_batch(&mut self, batch: &Batch, now: Time) -> (Vec<Rumor>, Vec<Gap>) {
        let BatchId { origin, epoch, first, .. } = batch.id;
        let mut gaps = self.ensure_window(RumorId { origin, epoch, number: first }, now);
        let (kept, quota, mut rumors) = (self.config.kept, self.quota, Vec::new());
        gaps.extend(self.update_origin(origin, |origin| {
            origin.is_gone = false;
            origin.usage.take_batch(batch, quota, now);
            origin.window.allow_widening();
            let mut lost = Vec::new();
            for (_, rumor) in batch.entries() {
                if !origin.window.is_settled(rumor.number) {
                    lost.extend(origin.window.mark_delivered(rumor.number, now, kept));
                    rumors.push(rumor);
                }
            }
            lost
        }));

        (rumors, gaps)
    }

    /// Notes that a batch of rumors is kept, so that repair goes on.
    pub(crate) fn note_kept_batch(&mut self, now: Time) {
        self.last_batch = Some(now);
    }

    /// Whether the rumor before an accepted batch is promised and missing.
    pub(crate) fn is_early(&self, id: BatchId) -> bool {
        self.origins.get(&id.origin).is_some_and(|origin| origin.window.is_missing(id.first - 1))
    }

    /// The promised numbers up to `highest` that are missing.
    pub(crate) fn missing_ranges(
        &self,
        node: NodeId,
        (epoch, highest): (u64, u64),
        current_epoch: u64,
    ) -> Vec<NumberRange> {
        let mut ranges = Vec::new();
        let next = match self.origins.get(&node).map(|origin| &origin.window) {
            Some(window) if window.epoch == epoch => {
                let missing = window.missing().take_while(|number| *number <= highest);
                missing.for_each(|number| extend(&mut ranges, (number, number)));
                window.highest_known().saturating_add(1)
            }
            Some(window) if epoch >= current_epoch.max(window.epoch) => 1,
            None if epoch >= current_epoch && !self.watermarks.is_requesting() => {
                self.watermarks.promised(short_id(node), epoch, highest)
            }
            _ => return ranges,
        };
        ranges.extend((next <= highest).then_some((next, highest)));
        ranges
    }
}
