//! The messages of `send_to` in an outbox.
//!
//! They keep their order while the link keeps up. The endpoint cannot tell a probe from data, so on a full link it
//! goes by length: a message that is much shorter than those before it passes them. One that fits a packet and
//! cannot pass displaces those that are too old, as the queue of a router would.

use std::{iter::from_fn, pin::pin, sync::atomic::Ordering::Relaxed, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::Caps;
use tokio::time::Instant;

use super::{MAX_AHEAD, OVERHEAD, Outbox, Pushed, URGENT_STREAM};
use crate::{
    endpoint::error::SendError,
    flow::Flow,
    frame::{Class, Lane, Payload},
};

impl Outbox {
    /// Adds a message of `send_to`. Those that have waited for `max_age` may give way to it.
    pub(crate) fn push_addressed(
        &self,
        lane: Lane,
        message: Bytes,
        max_age: Duration,
    ) -> Result<Pushed, SendError> {
        self.is_addressed.store(true, Relaxed);
        let len = message.len();
        let mut expired = 0;
        let mut pushed = self.push_with(lane, ADDRESSED, Class::Gossip, len, |queue| {
            let (count, cost) = queue.size_of(ADDRESSED);
            let is_shorter = (cost - count * OVERHEAD).checked_div(count) > Some(2 * len);
            let flow = if is_shorter { PASSING } else { ADDRESSED };
            // Only a conn finds a queue late, so no message expires during its first dial.
            if queue.is_late && len <= Caps::DATAGRAM.packet {
                let now = Instant::now();
                while queue.wait_of(flow, now) > max_age && queue.pop_of(flow).is_some() {
                    expired += 1;
                }
            }
            queue.push_addressed(flow, message);
        })?;
        pushed.displaced += expired;
        Ok(pushed)
    }

    /// Whether `send_to` has ever used this outbox.
    pub(crate) fn is_addressed(&self) -> bool {
        self.is_addressed.load(Relaxed)
    }

    /// Whether nothing else has ever used the lane of `send_to`.
    pub(crate) fn is_only_addressed(&self) -> bool {
        !self.lock()[URGENT_STREAM].has_had_others
    }

    /// Removes and returns the messages of `send_to` that no conn has begun to send, in order.
    pub(crate) fn take_addressed(&self) -> Vec<Bytes> {
        let queue = &mut self.lock()[URGENT_STREAM];
        let taken = from_fn(|| Some(queue.pop_of(queue.first_addressed()?)?.bytes)).collect();
        self.on_taken(Lane::Heavy);
        taken
    }

    /// Removes and returns the messages of a lane that were sent to an id.
    pub(crate) fn take_unaddressed(&self, lane: Lane) -> Vec<Payload> {
        if lane != Lane::Heavy {
            return self.take_all(lane);
        }
        let taken = from_fn(|| self.lock()[URGENT_STREAM].pop_of(Flow::DEFAULT)).collect();
        self.on_taken(lane);
        taken
    }

    /// Whether little is queued, and nothing is late.
    pub(crate) fn has_addressed_room(&self) -> bool {
        let queue = &self.lock()[URGENT_STREAM];
        queue.len <= self.limits.messages / 2
            && queue.cost + queue.long_size().1 <= MAX_AHEAD.min(self.limits.bytes / 2)
            && !(queue.is_late && queue.len > 0)
    }

    /// Waits until there may be such room. Cancel-safe.
    pub(crate) async fn wait_for_addressed_room(&self) {
        let mut taken = pin!(self.room.notified());
        // What is taken from here on is not missed.
        taken.as_mut().enable();
        if !self.has_addressed_room() {
            taken.await;
        }
    }
}

/// The flow of most messages, and that of the much shorter ones.
pub(super) const ADDRESSED: Flow = Flow::named(b"\0addressed");
pub(super) const PASSING: Flow = Flow::named(b"\0passing");
