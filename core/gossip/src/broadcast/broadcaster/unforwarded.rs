//! Rumors that no forward can carry when they are signed.
//!
//! Those of a node without members wait until it has one. The forward of the longest ones would exceed the longest
//! message, so the children of the origin get them as if they had requested them. Each member that gets one then
//! names it to its own children, which request it unless they have it.

use std::mem::take;

use tracing::debug;

use crate::{
    broadcast::{
        broadcaster::Broadcasting,
        tree::{ring::Range, zones::Scope},
    },
    message::{Body, lists::DigestEntry},
    output::Via,
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, FORWARD_OVERHEAD},
        rumor::MAX_RUMORS_MESSAGE,
        signer::Signer,
    },
    time::Time,
};

/// The batches that wait for a member: as many as that holds until it knows their origin. Repair brings earlier ones.
const MAX_UNSENT: usize = 256;

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Has a kept batch of this node wait for a member.
    pub(super) fn hold_unsent(&mut self, id: BatchId) {
        if self.tree.unsent.len() == MAX_UNSENT {
            self.tree.unsent.pop_front();
        }
        self.tree.unsent.push_back(id);
    }

    /// Sends the batches that have waited, if there is a live member.
    pub(super) fn release_unsent(&mut self, now: Time) {
        if self.tree.unsent.is_empty() || self.members.table.live_count() == 0 {
            return;
        }
        debug!(
            batches = self.tree.unsent.len(),
            "sending the rumors that have waited for a member"
        );
        self.refresh_ring();
        for id in take(&mut self.tree.unsent) {
            if let Some(batch) = self.tree.store.get(id).cloned() {
                self.send_to_children(&batch, now);
            }
        }
    }

    /// Whether a message has room for the forward of a batch.
    pub(super) fn fits_forward(&self, batch: &Batch) -> bool {
        let max_message = self.members.conns.max_message().min(MAX_RUMORS_MESSAGE);
        2 + FORWARD_OVERHEAD + batch.whole.len() <= max_message
    }

    /// Starts a batch of this node on the tree, whatever its age and its length are.
    pub(super) fn send_to_children(&mut self, batch: &Batch, now: Time) {
        self.tree.ring.has_carried_batch = true;
        for part in self.tree.ring.split(Range::ALL) {
            if self.fits_forward(batch) {
                self.delegate(batch, Scope::All, part, 0, now);
            } else if let Some(&child) = self.tree.ring.within(part).first() {
                self.send_repair(child, vec![batch.clone()], now);
            }
        }
    }

    /// Names a batch of rumors to the children of this node.
    pub(super) fn offer_to_children(&mut self, batch: &Batch) {
        let BatchId { origin, epoch, .. } = batch.id;
        let entry = DigestEntry { by: short_id(origin), epoch, prefix: 0, highest: batch.last };
        let offer = Body::RumorDigestReply(vec![entry]);
        self.refresh_ring();
        for part in self.tree.ring.split(Range::ALL) {
            if let Some(&child) = self.tree.ring.within(part).first() {
                self.outbox.send_updates(child, Via::Stream, &offer, &[]);
            }
        }
    }
}
