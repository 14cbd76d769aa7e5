//! Keeps members from fetching a second copy of a long batch while the first one crosses a slow link.
//!
//! Only its sender knows that a batch is under way. It reports that to the receiver while the copy is late, and to
//! each member whose request it leaves to that copy. Such a member would otherwise see no progress, and give up.

use rumormill_endpoint::Features;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        tree::{
            forwards::Forward,
            ring::Range,
            wire::{TreeMessage, WantedRange},
        },
        wire::ListItem,
    },
    encoding::unpack_features,
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Sequence},
        signer::Signer,
    },
    swim::{Swim, broadcast::forwarder::MAX_RETRANSMITTED, output::Via},
    time::Time,
};

/// The receiver of the copy that is reported to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Receiver {
    Member,
    Forwarder,
}

impl Receiver {
    pub(super) fn range(self, BatchId { sequence, origin, epoch, first }: BatchId) -> WantedRange {
        let to = if self == Self::Member { first } else { 0 };
        WantedRange { sequence, by: short_id(origin), epoch, from: first, to }
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    /// Whether a member that requests a batch has to wait for the copy that is under way to its forwarder.
    ///
    /// Short batches go to all members directly, and so overtake a long one in the tree. All that wait for it
    /// then request it, and their copies would share the uplink with the forwards.
    pub(super) fn is_pending_for(&self, batch: &Batch, member: NodeId, now: Time) -> bool {
        if batch.whole.len() <= MAX_RETRANSMITTED {
            return false;
        }
        let can_wait = self.knows_pending(member);
        // The next member takes over from a slow forwarder, which ends the wait.
        let covers = |&Forward { to, scope, reach, .. }: &Forward| {
            let rest = Range { after: self.tree.ring.distance(to), reach };
            let queued_at = || self.tree.copies.forwarded_at(to, batch.id);
            self.tree.within(scope, rest).contains(&member)
                && queued_at()
                    .is_some_and(|at| can_wait || now.since(at) < self.config.rumors.pull_timeout)
        };
        self.tree.forwards.awaited(batch.id).any(covers)
    }

    /// Reports the long batches that are late to their receivers.
    pub(super) fn report_late_copies(&mut self, now: Time) {
        for (member, ids) in self.tree.copies.take_late(self.config.rumors.pull_timeout, now) {
            let ranges: Vec<_> = ids.into_iter().map(|id| Receiver::Member.range(id)).collect();
            self.report_pending(member, &ranges);
        }
    }

    pub(super) fn report_pending(&mut self, to: NodeId, ranges: &[WantedRange]) {
        if !self.knows_pending(to) {
            return;
        }
        for ranges in ranges.chunks(WantedRange::MAX_COUNT) {
            debug!(member = %to, count = ranges.len(), "reporting batches that are under way");
            self.send_tree(to, Via::Stream, &TreeMessage::Pending(ranges.to_vec()));
        }
    }

    pub(super) fn handle_pending(&mut self, now: Time, from: NodeId, ranges: &[WantedRange]) {
        if !self.is_live(from) {
            return;
        }
        for &WantedRange { sequence, by, epoch, from: first, to } in ranges {
            for (origin, _) in self.origins(by) {
                let id = BatchId { sequence, origin, epoch, first };
                // What goes to a forwarder may as well be fetched from any member that gets it sooner.
                if to != 0 {
                    self.tree.missing.note_pending(id, now);
                }
                if let Some(since) = self.tree.missing.first_since(id) {
                    self.put_off_gap(id, since, now);
                }
            }
        }
    }

    /// Keeps waiting for the first missing batch of a topic, which may be arriving. A gap gains nothing while members
    /// keep it, and what is requested after a long wait needs time, too.
    pub(super) fn put_off_gap(&mut self, id: BatchId, missing_since: Time, now: Time) {
        if id.sequence == Sequence::Topics
            && now.since(missing_since) < self.config.rumors.kept * 3 / 4
        {
            self.tree.topics.note_progress(id.origin, id.epoch, now);
        }
    }

    fn knows_pending(&self, node: NodeId) -> bool {
        let features = self.table.get(node).map(|member| unpack_features(&member.record.addresses));
        features.is_some_and(|features| features.contains(Features::WINDOWS))
    }
}
