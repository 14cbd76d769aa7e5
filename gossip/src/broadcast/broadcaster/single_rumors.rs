//! Rumors that members of version 0.12 gossip, announce and request singly.
//!
//! They do so with those that they broadcast without members, and with the longest ones. If a record has no features,
//! they do so with all rumors of its member and for it, and that member serves its own on no other request.
//! A rumor that is signed singly is a batch, so this node handles them as batches, and gossips none.

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        broadcaster::Broadcasting,
        rumors::delivery_window::NumberRange,
        tree::{Claim, wire::WantedRange},
    },
    message::{Body, lists::ListItem, wanted::WantedNumbers},
    output::Via,
    signed::{
        accusation::short_id,
        batch::{Proof, RawBatch, Sequence},
        rumor::Announcement,
        signer::Signer,
    },
    time::Time,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Handles a rumor among the updates of a message. Repair passes it on.
    pub(crate) fn take_rumor(&mut self, from: NodeId, whole: &Bytes, now: Time) {
        let raw = RawBatch::read(&mut &whole[..]).expect("invariant: its message was decoded");
        // A rejection is counted.
        self.take_batch(now, from, &raw, Proof::Signature).ok();
    }

    /// Handles the announcement of a rumor that is too long for packets.
    pub(crate) fn take_announcement(&mut self, peer: NodeId, announced: Announcement, now: Time) {
        let Announcement { by, epoch, number } = announced;
        let origins = self.origins(by);
        if origins.is_empty() || self.members.table.get(peer).is_none() {
            return self.count_rejection(self.rejection_without_origin(by));
        }
        for (origin, _) in origins {
            let claim = Claim { peer, sequence: Sequence::Rumors, origin, epoch, highest: number };
            // The newest rumor is announced first, and a claim replaces the one before it.
            if !self.tree.claims.covers(claim) {
                self.note_claim(claim, now);
            }
        }
    }

    /// Requests the first of the missing rumors from a member whose record has no features.
    pub(super) fn request_singly(&mut self, peer: NodeId, claim: Claim, ranges: &[NumberRange]) {
        let by = short_id(claim.origin);
        let wanted = ranges.iter().flat_map(|range| WantedNumbers::of(by, claim.epoch, *range));
        let request = Body::RumorRequest(wanted.take(WantedNumbers::MAX_COUNT).collect());
        self.outbox.send_updates(peer, Via::Stream, &request, &[]);
    }

    /// Sends the batches that have the requested rumors. Each member of version 0.12 takes batches.
    pub(super) fn serve_rumors(&mut self, now: Time, peer: NodeId, wanted: &[WantedNumbers]) {
        let range = |wanted: &WantedNumbers| {
            let (from, to) = wanted.range()?;
            let WantedNumbers { by, epoch, .. } = *wanted;
            Some(WantedRange { sequence: Sequence::Rumors, by, epoch, from, to })
        };
        let ranges: Vec<WantedRange> = wanted.iter().filter_map(range).collect();
        self.serve_batches(now, peer, &ranges);
    }
}
