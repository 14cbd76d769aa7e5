//! The subscription to a topic, and what it receives.

#[cfg(feature = "stream")]
use std::pin::Pin;
use std::{
    fmt,
    future::poll_fn,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll},
};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    Gap, RumorEvent, RumorReceiver, broadcast::topics::gap_reason::GapReason,
    driver::topic_hub::TopicHub,
};

/// Receives the messages of a [`Topic`](crate::Topic).
///
/// Up to 16,384 messages or 16 MiB of them are kept for it. A subscriber that is further behind misses
/// the oldest and gets a gap; it holds up neither publishers nor other subscribers.
///
/// With the feature `stream`, it is a `Stream` of the events.
pub struct Subscription<T = Bytes> {
    receiver: RumorReceiver,
    hub: Arc<TopicHub>,
    /// Its second argument is `max_depth`.
    decode: fn(Bytes, u16) -> Option<T>,
    max_depth: u16,
}

/// What a [`Subscription`] receives.
// Complete: a message arrives or is missed, and the cause of a gap can grow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicEvent<T = Bytes> {
    /// A member, or this node, has published a message.
    Message(TopicMessage<T>),
    /// Messages are missing at this point and will not arrive later, or they [may be](GapCause::Uncertain).
    Gap(TopicGap),
}

/// A message of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicMessage<T = Bytes> {
    /// The node that has published it.
    pub origin: NodeId,
    /// What was published.
    pub value: T,
}

/// Messages that a subscriber has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicGap {
    /// Why they are missing.
    pub cause: GapCause,
    /// The node that published them; `None` if there may be several.
    pub origin: Option<NodeId>,
    /// Their number, or [`UNKNOWN_COUNT`](Self::UNKNOWN_COUNT). An earlier gap that a slow subscriber has
    /// missed counts as one.
    pub count: u64,
}

/// Why messages are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GapCause {
    /// They never reached this node. Their topics are not known, so the subscribers of all topics get
    /// this gap.
    Lost,
    /// The subscriber was too slow.
    Slow,
    /// The message is not of the subscriber's type.
    Undecodable,
    /// Any number of messages may be missing, or none: their origin has ended or gone silent without
    /// announcing its last one, or this node could not learn how far it had come. The subscribers of all
    /// topics get this gap.
    Uncertain,
}

impl TopicGap {
    /// The count of a gap that is [uncertain](GapCause::Uncertain). It is high, so that a program that
    /// compares it with a limit assumes the worst, and low enough to be summed.
    pub const UNKNOWN_COUNT: u64 = u32::MAX as u64;
}

/// Stands for any origin in an [`uncertain_gap`].
const ANY_ORIGIN: NodeId = NodeId([0; 32]);

/// Encodes an uncertain gap for the channel, which has the events of rumors. No message has the number 0.
pub(super) fn uncertain_gap(origin: Option<NodeId>) -> Gap {
    Gap { origin: origin.unwrap_or(ANY_ORIGIN), epoch: 0, from: 0, to: 0 }
}

/// Returns the origin of a gap in the channel and the number of its messages, as far as they are known.
pub(super) fn origin_and_count(gap: Gap) -> (Option<NodeId>, Option<u64>) {
    let origin = Some(gap.origin).filter(|origin| *origin != ANY_ORIGIN);
    (origin, (gap.from > 0).then(|| gap.to - gap.from + 1))
}

impl<T> Subscription<T> {
    pub(super) fn new(
        receiver: RumorReceiver,
        hub: Arc<TopicHub>,
        decode: fn(Bytes, u16) -> Option<T>,
        max_depth: u16,
    ) -> Self {
        Self { receiver, hub, decode, max_depth }
    }

    /// Receives the next event. Returns `None` once membership has ended and all events were taken.
    ///
    /// Cancel-safe: an event leaves the queue in the poll that returns it.
    pub async fn recv(&mut self) -> Option<TopicEvent<T>> {
        poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &Context<'_>) -> Poll<Option<TopicEvent<T>>> {
        self.receiver.poll_recv(context).map(|event| event.map(|event| self.convert(event)))
    }

    fn convert(&self, event: RumorEvent) -> TopicEvent<T> {
        let (cause, origin, count) = match event {
            RumorEvent::Rumor(rumor) => match (self.decode)(rumor.bytes, self.max_depth) {
                Some(value) => {
                    return TopicEvent::Message(TopicMessage { origin: rumor.origin, value });
                }
                None => (GapCause::Undecodable, Some(rumor.origin), 1),
            },
            RumorEvent::Gap(gap) => match origin_and_count(gap) {
                (origin, Some(count)) => (GapCause::Lost, origin, count),
                (origin, None) => (GapCause::Uncertain, origin, TopicGap::UNKNOWN_COUNT),
            },
            RumorEvent::Missed(count) => (GapCause::Slow, None, count),
        };
        let own_reason = match cause {
            GapCause::Slow => Some(GapReason::Slow),
            GapCause::Undecodable => Some(GapReason::Undecodable),
            // The hub has recorded these once, for all subscribers.
            GapCause::Lost | GapCause::Uncertain => None,
        };
        if let Some(reason) = own_reason {
            self.hub.missed.fetch_add(count, Relaxed);
            self.hub.gaps.record(reason, origin, Some(count));
        }
        TopicEvent::Gap(TopicGap { cause, origin, count })
    }
}

#[cfg(feature = "stream")]
impl<T> futures_core::Stream for Subscription<T> {
    type Item = TopicEvent<T>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_recv(context)
    }
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}
