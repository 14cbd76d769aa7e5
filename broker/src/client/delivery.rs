//! Messages and gaps, as users of a subscription see them.

use std::sync::Arc;

use bytes::Bytes;

use super::headers::Headers;
use crate::{
    TopicName,
    wire::{Annotation, GapReason},
};

// Complete: a subscriber gets a message or learns that it is missing, and programs match both.
/// The next item of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriptionEvent {
    /// A message.
    Message(Delivery),
    /// Missing messages. A queue has no gaps.
    Gap(Gap),
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The sequence number of the message in its topic. In a fanout topic it grows by 1, except
    /// after a gap.
    pub seq: u64,
    /// How often the message was delivered before, to any consumer. A queue redelivers messages
    /// that were not acked. This includes deliveries to a lost consumer whose program may not have
    /// taken the message.
    pub redelivered: u8,
    /// The payload. It shares a buffer with messages that arrived together: copy it to keep it for
    /// long.
    pub payload: Bytes,
    /// The number of the conn that it came over.
    pub(super) conn: u64,
    /// Which of its subscription's redeliveries it is, or 0 for a first delivery.
    pub(super) serial: u32,
    pub(super) annotation: Option<Arc<Annotation>>,
}

impl Delivery {
    /// Returns the headers.
    pub fn headers(&self) -> Headers {
        let headers = self.annotation.as_ref().map(|annotation| annotation.headers.clone());
        headers.map(Headers::from).unwrap_or_default()
    }

    /// Returns the topic to which the publisher wants replies. Otherwise like
    /// [`headers`](Self::headers).
    pub fn reply_to(&self) -> Option<TopicName> {
        self.annotation.as_ref()?.reply_to.parse().ok()
    }
}

// Complete: it is a range with a reason, and the reasons can grow.
/// Messages that a subscriber misses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The sequence number of the first missing message.
    pub from: u64,
    /// The sequence number of the last missing message.
    pub to: u64,
    /// The reason. After a [restart](GapReason::Restarted) of the topic, `from` and `to` are the
    /// new numbers that were missed, or 0 if there are none. How many messages with old numbers are
    /// missing is not known. The same reason, with 0 for both, stands for the messages that a broker
    /// has missed while its uplink was lost.
    pub reason: GapReason,
}

impl Gap {
    /// Returns how many messages are missing, or `None` if that is not known.
    pub fn missing(&self) -> Option<u64> {
        let is_known = self.reason != GapReason::Restarted;
        is_known.then(|| self.to.saturating_sub(self.from).saturating_add(1))
    }
}
