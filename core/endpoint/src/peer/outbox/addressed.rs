//! The messages of `send_to` in an outbox.
//!
//! They keep their order unless their queue has stood for seconds. The endpoint cannot tell a probe from data, so
//! it then goes by length: a message that is much shorter than those before it passes them. One that fits a packet
//! and cannot pass displaces those that are too old, as the queue of a router would.
//!
//! Datagrams promise no order, so their queue counts as standing as soon as it is late.

use std::{iter::from_fn, pin::pin, sync::atomic::Ordering::Relaxed, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{Caps, Delivery};
use tokio::time::Instant;

use super::{MAX_AHEAD, Outbox, Pushed, Queue, URGENT_STREAM};
use crate::{
    error::SendError,
    flow::Flow,
    frame::{Class, Lane, Payload},
    limits::queue::OVERHEAD,
};

/// How long the messages of a queue wait. Only a conn finds them late, so the time of a first dial does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Lateness {
    #[default]
    OnTime,
    /// Since this time, the oldest one has always waited long. A slow start, a burst or a pause does that, too.
    Late(Instant),
    /// That has lasted, so the link is full.
    Standing,
}

impl Lateness {
    /// Returns the state once the oldest message has waited for `wait`.
    pub(super) fn after(self, wait: Duration, delivery: Delivery, now: Instant) -> Self {
        match self {
            _ if wait < MIN_LATE_WAIT => Self::OnTime,
            _ if delivery == Delivery::Datagram => Self::Standing,
            Self::OnTime => Self::Late(now),
            Self::Late(since) if now - since >= MIN_STANDING_TIME => {
                tracing::debug!(
                    ?wait,
                    "the queue of an address stands, so short messages may pass"
                );
                Self::Standing
            }
            Self::Late(_) | Self::Standing => self,
        }
    }
}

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
            // A sender that waits for room keeps its order on any stream.
            let may_pass =
                is_shorter && (self.delivery() == Delivery::Datagram || !self.is_short(queue));
            let flow = if may_pass { PASSING } else { ADDRESSED };
            if queue.lateness == Lateness::Standing && len <= Caps::DATAGRAM.packet {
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

    /// Whether a message was ever queued for the id of the node.
    pub(crate) fn has_had_unaddressed(&self) -> bool {
        self.lock().all.iter().enumerate().any(|(index, queue)| {
            if index == URGENT_STREAM { queue.has_had_others } else { queue.end() > 0 }
        })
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

    /// Notes the window of the conn. A sender that queued more than that would only delay the probes behind it.
    pub(crate) fn set_addressed_window(&self, size: usize) {
        self.addressed_ahead.store(size.min(MAX_AHEAD), Relaxed);
    }

    /// Notes what carries the messages of `send_to`.
    pub(crate) fn set_delivery(&self, delivery: Delivery) {
        self.is_over_datagrams.store(delivery == Delivery::Datagram, Relaxed);
    }

    pub(super) fn delivery(&self) -> Delivery {
        if self.is_over_datagrams.load(Relaxed) { Delivery::Datagram } else { Delivery::Stream }
    }

    /// Whether little is queued, and nothing is late.
    pub(crate) fn has_addressed_room(&self) -> bool {
        self.is_short(&self.lock()[URGENT_STREAM])
    }

    fn is_short(&self, queue: &Queue) -> bool {
        queue.len <= self.limits.messages / 2
            && queue.cost + queue.long_size().1
                <= self.addressed_ahead.load(Relaxed).min(self.limits.bytes / 2)
            && queue.lateness == Lateness::OnTime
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

const MIN_LATE_WAIT: Duration = Duration::from_millis(250);
/// Longer than the slow start of a long path.
const MIN_STANDING_TIME: Duration = Duration::from_secs(2);

/// The flow of most messages, and that of the much shorter ones.
pub(super) const ADDRESSED: Flow = Flow::named(b"\0addressed");
pub(super) const PASSING: Flow = Flow::named(b"\0passing");
