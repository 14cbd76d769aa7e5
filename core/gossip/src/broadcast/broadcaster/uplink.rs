//! Tells a full uplink of this node from a slow member, by the queues to the members that get its batches.
//!
//! If all of them have a backlog, the uplink is the cause: publishers wait, and late acks mean nothing. If only
//! some have, those are slow: they get no range, and delay the others [only briefly](crate::broadcast::tree::lagging).
//! A conn without progress shows neither.

use std::time::Duration;

use rumormill_endpoint::flow::FlowStatus;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        broadcaster::{Broadcasting, forwarder::MAX_RETRANSMITTED},
        tree::{compressed, copies::Reason, direct::MAX_LOCAL_ROUND_TRIP, wire::TreeMessage},
    },
    output::{Output, Via},
    signed::{
        batch::{Batch, BatchId, Sequence},
        signer::Signer,
    },
    time::Time,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Returns how many bytes of topic messages the uplink and the members take now.
    pub(crate) fn uplink_room(&mut self, now: Time) -> usize {
        if self.tree.full_for(Sequence::Topics, now).is_some() || self.waits_for_member(now) {
            return 0;
        }
        self.room_of_conns(now).min(self.tree.pace.window())
    }

    /// Whether a rumor of `len` bytes is valid, but the members do not take it now.
    pub(crate) fn is_rumor_paced(&self, len: usize, now: Time) -> bool {
        self.tree.full_for(Sequence::Rumors, now).is_some() && self.rumors.check_len(len).is_ok()
    }

    fn waits_for_member(&mut self, now: Time) -> bool {
        let conns = self.members.conns;
        let tree = &mut *self.tree;
        tree.lagging.must_wait(tree.copies.own_receivers(), conns, now)
    }

    /// Returns how many bytes the uplink alone takes now.
    pub(super) fn room_of_conns(&self, now: Time) -> usize {
        let copies = &self.tree.copies;
        let mut room = usize::MAX;
        for &to in copies.own_receivers() {
            let Some(status) = self.members.conns.progress_to(to) else { continue };
            // A window that has had no time to grow says nothing of the uplink.
            let is_burst = || {
                copies.lag(to, now) < MAX_BURST_TIME
                    && status.queued < MAX_BURST_BYTES / copies.own_receivers().len()
            };
            if status.queued < status.window || is_burst() {
                return status.window;
            }
            room = 0;
        }
        room
    }

    /// Whether the last batch of this node has left for at least half of its members. Slow members are fewer.
    pub(super) fn is_uplink_idle(&self) -> bool {
        self.is_half_without(|status| status.queued > 0 || is_loaded(status))
    }

    /// The same, except that the batch may be in flight. Busy members delay their acks on any uplink.
    pub(super) fn is_uplink_keeping_up(&self) -> bool {
        self.is_half_without(|status| status.queued > 0)
    }

    fn is_half_without(&self, has_backlog: fn(FlowStatus) -> bool) -> bool {
        let receivers = self.tree.copies.own_receivers();
        let idle = receivers
            .iter()
            .filter(|to| !self.members.conns.forwards_to(**to).is_some_and(has_backlog));
        let needed = receivers.len().div_ceil(2);
        idle.take(needed).count() == needed
    }

    /// Whether a forward to a member may get lost unnoticed. A stream that makes progress loses none.
    pub(super) fn may_lose_forward(&self, to: NodeId, now: Time) -> bool {
        self.tree.forwards.is_lossy(now)
            && self.members.conns.progress_to(to).is_none_or(|status| status.has_datagrams)
    }

    /// Returns how long forwards are queued for the quickest member.
    pub(super) fn uplink_delay(&self, now: Time) -> Duration {
        let mut least = None;
        for to in self.tree.copies.receivers() {
            let Some(status) = self.members.conns.progress_to(to) else { continue };
            if !is_loaded(status) {
                return Duration::ZERO;
            }
            least = least.into_iter().chain([self.tree.copies.lag(to, now)]).min();
        }
        least.unwrap_or_default()
    }

    /// Returns how long a forward may be under way before its member counts as slow.
    fn max_lag(&self, now: Time) -> Duration {
        let delay = self.uplink_delay(now).max(self.tree.copies.long_delay());
        self.config.probe_timeout.max(self.tree.forwards.timeout()) + 2 * delay
    }

    /// Whether a conn to a member has the round trip of a local network.
    pub(super) fn is_local(&self, member: NodeId) -> bool {
        self.members
            .conns
            .progress_to(member)
            .is_some_and(|status| status.round_trip < MAX_LOCAL_ROUND_TRIP)
    }

    /// Whether the load of its conn explains why a forward that is under way has no ack yet. If it `was_late`
    /// before, only its end may be left.
    pub(super) fn is_merely_late(
        &self,
        to: NodeId,
        queued_at: Time,
        was_late: bool,
        now: Time,
    ) -> bool {
        let is_busy = |status: FlowStatus| {
            was_late || is_loaded(status) || status.in_flight > MAX_RETRANSMITTED
        };
        self.members.conns.progress_to(to).is_some_and(is_busy)
            && now.since(queued_at) < self.max_lag(now)
    }

    /// Whether the forwards to a member are queued for much longer than those to others.
    pub(super) fn is_slow(&self, node: NodeId, now: Time) -> bool {
        let lag = self.tree.copies.lag(node, now);
        lag > self.tree.forwards.timeout()
            && self.members.conns.progress_to(node).is_some_and(is_loaded)
            && lag > self.max_lag(now)
    }

    /// Sends a message with these batches, and lists them as under way.
    pub(super) fn send_batches(
        &mut self,
        to: NodeId,
        reason: Reason,
        ids: &[BatchId],
        message: &TreeMessage<Batch>,
        now: Time,
    ) {
        let bytes = compressed::encode(message);
        let watch = || self.tree.copies.watch(to, reason, ids, bytes.len(), now);
        let receipt = self.members.conns.keeps_receipts().then(watch);
        self.outbox.emit_with_receipt(Output::Send { to, via: Via::Stream, bytes }, receipt);
    }
}

/// Whether acks come at once. Those of a conn with less in flight are delayed, which looks like a lag.
fn is_loaded(status: FlowStatus) -> bool {
    status.in_flight >= status.window / 2
}

/// How much publishers may queue at once, for all members together, before they wait for the uplink.
const MAX_BURST_BYTES: usize = 384 << 10;
const MAX_BURST_TIME: Duration = Duration::from_millis(50);
