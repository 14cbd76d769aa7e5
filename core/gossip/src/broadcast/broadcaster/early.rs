//! Holds a forward whose origin is unknown, and fetches the record from its sender.
//!
//! The sender has verified the batch, so it has that record. The request is that of a state exchange.

use bytes::Bytes;
use rand::Rng;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{broadcaster::Broadcasting, tree::early::EarlyForward},
    output::Via,
    push_pull,
    signed::{
        accusation::{ShortId, short_id},
        signer::Signer,
    },
    time::Time,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    pub(super) fn is_unknown_origin(&self, by: ShortId) -> bool {
        self.members.table.matching(by).next().is_none() && by != short_id(self.node())
    }

    /// Holds a forward without an ack, so that the next member takes its range over if the record is late.
    pub(super) fn hold_early_forward(
        &mut self,
        from: NodeId,
        by: ShortId,
        message: &[u8],
        now: Time,
    ) {
        // A node that has not joined yet gets only what was meant for its former process. A single record would
        // make it a member that knows no other.
        if self.members.member_since.is_none() {
            self.counters.rumors_unknown += 1;
            return;
        }
        let message = Bytes::copy_from_slice(message);
        let deadline = now + self.config.rumors.pull_timeout;
        if self.tree.early.hold(EarlyForward { from, by, message, deadline }) {
            debug!(%from, "a batch is ahead of the record of its origin; requesting that");
            self.outbox.push(from, Via::Stream, push_pull::request_for(by));
        }
    }

    /// Handles the forwards whose records have arrived.
    pub(super) fn release_early_forwards(&mut self, now: Time, rng: &mut dyn Rng) {
        while let Some(forward) =
            self.tree.early.take(|by| self.members.table.matching(by).next().is_some())
        {
            self.receive_tree(now, forward.from, &forward.message, rng);
        }
    }
}
