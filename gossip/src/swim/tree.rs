//! The messages and timers of the [tree](crate::tree).

mod forwarder;
mod origin;
mod repair;

use bytes::Bytes;
use rand::Rng;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    counters::broadcast::BroadcastCounters,
    output::Via,
    signed::{batch::Sequence, signer::Signer},
    swim::Swim,
    time::Time,
    tree::{ring::has_tree, topics::Delivery, wire::TreeMessage},
};

impl<S: Signer> Swim<S> {
    /// What the tree has carried.
    pub fn broadcast_counters(&self) -> BroadcastCounters {
        BroadcastCounters { topic_lost: self.tree.topics.lost, ..self.tree.counters }
    }

    /// Returns what the subscribers of topics get next. Nothing is kept for them before the first call.
    pub(crate) fn poll_topics(&mut self) -> Option<Delivery> {
        self.tree.topics.deliveries.get_or_insert_default().pop_front()
    }

    pub(super) fn receive_tree(
        &mut self,
        now: Time,
        from: NodeId,
        bytes: &[u8],
        rng: &mut impl Rng,
    ) {
        let message = match TreeMessage::read(bytes) {
            Ok(message) => message,
            Err(error) => {
                debug!(%from, len = bytes.len(), %error, "dropped a message");
                self.counters.malformed += 1;
                return;
            }
        };
        match message {
            TreeMessage::Forward { token, bound, batch } => {
                self.handle_forward(now, from, (token, bound), &batch)
            }
            TreeMessage::Ack { token } => self.tree.forwards.ack(from, token, now),
            TreeMessage::Request(ranges) => self.serve_batches(now, from, &ranges),
            TreeMessage::Batches(batches) => self.handle_batches(now, from, &batches),
            TreeMessage::Digest(entries) => {
                if self.compare_topic_digest(now, from, &entries) {
                    self.reply_topic_digest(now, from, &entries, rng);
                }
            }
            TreeMessage::DigestReply(entries) => _ = self.compare_topic_digest(now, from, &entries),
            TreeMessage::WatermarksRequest => self.send_topic_watermarks(now, from),
            TreeMessage::Watermarks { pages_left, watermarks } => {
                self.handle_topic_watermarks(watermarks, pages_left)
            }
        }
    }

    pub(super) fn tree_due(&self) -> Option<Time> {
        let watermarks = self.tree.topics.watermarks.next_due().filter(|_| self.live() > 0);
        self.tree.next_due().into_iter().chain(watermarks).min()
    }

    pub(super) fn on_tree_timer(&mut self, now: Time, rng: &mut impl Rng) {
        for sequence in [Sequence::Rumors, Sequence::Topics] {
            self.sign_if_due(sequence, now);
        }
        self.on_forward_timer(now);
        self.tree.topics.give_up(now);
        self.on_batch_repair_timer(now, rng);
    }

    /// Whether the record of a member, or of this node, has the tree.
    pub(super) fn has_tree(&self, node: NodeId) -> bool {
        let record = self.table.get(node).map(|member| &member.record);
        record.or_else(|| (node == self.node()).then_some(&self.own)).is_some_and(has_tree)
    }

    fn refresh_ring(&mut self) {
        let tree = &mut self.tree;
        if tree.ring.refresh(&self.table) {
            tree.forwards.retain_silent(|node| tree.ring.contains(node));
        }
    }

    fn send_tree(&mut self, to: NodeId, via: Via, message: &TreeMessage<Bytes>) {
        self.push(to, via, message.encode());
    }
}
