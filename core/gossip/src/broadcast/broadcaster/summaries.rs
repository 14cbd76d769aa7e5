//! Keeps repair complete if a digest has no room for all origins: the node then sends a summary.
//!
//! The reply has a digest entry for each origin that differs. So each round finds all that one neighbor keeps and
//! this node lacks, and repeats the claims whose requests have brought nothing.

use rand::{Rng, RngExt};
use rumormill_transport_api::NodeId;
use tracing::trace;

use crate::{
    broadcast::{
        broadcaster::{Broadcasting, DIGEST_COST},
        rumors::digest::choose_entries,
        tree::{
            summary::{Summary, SummaryHead},
            wire::TreeMessage,
        },
    },
    message::{Body, encode_body, lists::DigestEntry},
    output::Via,
    signed::{batch::Sequence, signer::Signer},
    time::Time,
};

/// The digests that reply to one page of a summary, at most. Further origins wait for the next round.
const MAX_REPLIES: usize = 8;

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Whether a digest may have left out origins.
    pub(super) fn is_full(&self, digest: &[DigestEntry]) -> bool {
        digest.len() >= self.max_digest_entries()
    }

    pub(super) fn send_summary(
        &mut self,
        to: NodeId,
        via: Via,
        sequence: Sequence,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        let head = SummaryHead {
            sequence,
            is_over_stream: via == Via::Stream,
            age_ms: now.since(self.tree.topics.baseline.started).as_millis() as u64,
            salt: rng.random(),
        };
        let entries = self.recent_entries(sequence, to, now).into_iter().map(|(_, entry)| entry);
        for page in Summary::pages(head, entries, self.outbox.room) {
            self.send_tree(to, via, &TreeMessage::Summary(page));
        }
    }

    pub(super) fn handle_summary(
        &mut self,
        now: Time,
        from: NodeId,
        summary: &Summary,
        rng: &mut dyn Rng,
    ) {
        if !self.may_serve_batches(from, DIGEST_COST, now) {
            return;
        }
        let sequence = summary.head.sequence;
        let via = if summary.head.is_over_stream { Via::Stream } else { Via::Packet };
        let mut entries = self.recent_entries(sequence, from, now);
        // A node without recent messages begins no round. Its summary is empty, and so causes no further one.
        if entries.is_empty() && !summary.is_empty() {
            return self.send_summary(from, via, sequence, now, rng);
        }
        // The sender has grown older while its summary was under way.
        let max_age = summary.age().saturating_add(self.config.probe_timeout);
        entries.retain(|(arrived, entry)| now.since(*arrived) <= max_age && summary.lacks(*entry));
        trace!(%from, ?sequence, differing = entries.len(), "compared a summary");
        let max_entries = self.max_digest_entries();
        for page in choose_entries(entries, MAX_REPLIES * max_entries, rng).chunks(max_entries) {
            match sequence {
                Sequence::Rumors => self.outbox.push(
                    from,
                    via,
                    encode_body(&Body::RumorDigestReply(page.to_vec())).freeze(),
                ),
                Sequence::Topics => {
                    self.send_tree(from, via, &TreeMessage::DigestReply(page.to_vec()))
                }
            }
        }
    }

    fn recent_entries(
        &self,
        sequence: Sequence,
        peer: NodeId,
        now: Time,
    ) -> Vec<(Time, DigestEntry)> {
        match sequence {
            Sequence::Rumors => self.rumors.recent(peer, now).collect(),
            Sequence::Topics => self.tree.topics.recent(peer, now),
        }
    }
}
