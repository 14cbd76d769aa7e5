//! The subscription to a topic, and what it receives.

#[cfg(feature = "stream")]
use std::pin::Pin;
use std::{
    fmt,
    future::poll_fn,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::topics::gap_reason::GapReason,
    driver::{
        subscriber_queue::{Item, Messages, SubscriberQueue},
        topic_hub::TopicHub,
    },
};

/// After so many messages without a wait, a subscriber yields to other tasks.
const MAX_IN_A_ROW: u64 = 16_384;

/// Receives the messages of a [`Topic`](crate::Topic).
///
/// Up to 16 MiB of messages are kept for it, of which each batch takes about 350 bytes besides its messages.
/// A burst may exceed that for two seconds, by
/// up to 96 MiB for all subscribers of the node. A subscriber that is further behind misses the oldest and gets
/// a gap; it holds up neither publishers nor other subscribers.
///
/// With the feature `stream`, it is a `Stream` of the events.
pub struct Subscription<T = Bytes> {
    queue: Arc<SubscriberQueue>,
    /// The rest of the batch that was taken last.
    taken: Option<Messages>,
    /// The messages that were taken since the subscriber has last waited.
    taken_in_a_row: u64,
    hub: Arc<TopicHub>,
    decode: Decode<T>,
    max_depth: u16,
}

/// Decodes a message with a limit of depth, or returns why it cannot.
pub(super) type Decode<T> = fn(Bytes, u16) -> Result<T, String>;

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
    /// When the process of that node started, in milliseconds since 1970.
    pub epoch: u64,
    /// With `origin` and `epoch`, it identifies the message. It grows, and skips the numbers of the origin's other topics.
    pub number: u64,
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

impl<T> Subscription<T> {
    pub(super) fn new(
        queue: Arc<SubscriberQueue>,
        hub: Arc<TopicHub>,
        decode: Decode<T>,
        max_depth: u16,
    ) -> Self {
        Self { queue, taken: None, taken_in_a_row: 0, hub, decode, max_depth }
    }

    /// Receives the next event. Returns `None` once membership has ended and all events were taken.
    ///
    /// Cancel-safe: an event leaves the subscription in the poll that returns it.
    pub async fn recv(&mut self) -> Option<TopicEvent<T>> {
        poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &Context<'_>) -> Poll<Option<TopicEvent<T>>> {
        loop {
            if let Some(messages) = &mut self.taken
                && let Some((number, payload)) = messages.take()
            {
                let Messages { origin, epoch, .. } = *messages;
                return Poll::Ready(Some(self.decode(origin, epoch, number, payload)));
            }
            self.taken = None;
            let in_a_row = std::mem::take(&mut self.taken_in_a_row);
            if in_a_row > MAX_IN_A_ROW {
                // The driver may need this thread to answer probes.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            match ready!(self.queue.poll_take(context)) {
                Some(Item::Messages(messages)) => {
                    self.taken_in_a_row = in_a_row + messages.count;
                    self.taken = Some(messages);
                }
                Some(Item::Gap(gap)) => return Poll::Ready(Some(self.report(gap, None))),
                None => return Poll::Ready(None),
            }
        }
    }

    fn decode(&self, origin: NodeId, epoch: u64, number: u64, payload: Bytes) -> TopicEvent<T> {
        match (self.decode)(payload, self.max_depth) {
            Ok(value) => TopicEvent::Message(TopicMessage { origin, epoch, number, value }),
            Err(error) => {
                let gap = TopicGap { cause: GapCause::Undecodable, origin: Some(origin), count: 1 };
                self.report(gap, Some(&error))
            }
        }
    }

    fn report(&self, gap: TopicGap, error: Option<&str>) -> TopicEvent<T> {
        let own_reason = match gap.cause {
            GapCause::Slow => Some(GapReason::Slow),
            GapCause::Undecodable => Some(GapReason::Undecodable),
            // The hub has recorded these once, for all subscribers.
            GapCause::Lost | GapCause::Uncertain => None,
        };
        if let Some(reason) = own_reason {
            self.hub.missed.fetch_add(gap.count, Relaxed);
            self.hub.gaps.record(reason, gap.origin, None, Some(gap.count), error);
        }
        TopicEvent::Gap(gap)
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
