//! The statistics of a topic, and the report of its undelivered messages.

use std::{collections::BTreeMap, fmt};

use crate::{OverflowPolicy, Routing, TopicName, wire::RefusedWhy};

/// The counters of a topic since it began, and its current state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicStats {
    /// Whether a message goes to all subscribers or to one.
    pub routing: Routing,
    /// The policy that applies to a message for which there is no room.
    pub policy: OverflowPolicy,
    /// Current subscriptions.
    pub subscribers: usize,
    /// The sequence number of the next message.
    pub next: u64,
    /// Messages that were accepted and numbered.
    pub published: Traffic,
    /// Messages that were handed to the write loops of subscribers, counted once for each
    /// subscriber. In a queue, the messages that programs are known to have taken.
    pub delivered: Traffic,
    /// Messages that subscribers have acked.
    pub confirmed: u64,
    /// Messages of a queue that were delivered again.
    pub redelivered: u64,
    /// Messages of a queue that reached the maximum number of deliveries and were dropped, since
    /// the queue has no dead-letter topic.
    pub given_up: u64,
    /// Messages of a queue that reached the maximum number of deliveries and went to its
    /// dead-letter topic.
    pub dead_lettered: u64,
    /// Jobs of a queue that an operator has removed.
    pub purged: u64,
    /// Messages that were accepted and dropped later, counted once for each subscriber that missed
    /// them.
    pub dropped: Dropped,
    /// Messages that were not accepted, by reason.
    pub refused: BTreeMap<RefusedWhy, u64>,
    /// Messages that are queued now, counted once for each subscriber. In a queue, unacked messages
    /// count too.
    pub queued: Traffic,
    /// The longest queue of any subscriber now. In a queue topic, the same as `queued`.
    pub deepest: Traffic,
    /// Messages that wait for room now, in a topic that blocks its publishers.
    pub parked: Traffic,
    /// The [parked jobs](crate::ParkedJob) of a queue now. They are among the `queued` messages.
    pub parked_jobs: Traffic,
    /// Whether publishers wait for room.
    pub blocked: bool,
    /// Whether this is a queue that a reload has removed. It takes no new jobs, and ends when it is empty.
    pub removed: bool,
    /// Gaps that were sent to subscribers.
    pub gaps: u64,
    /// Acks of messages that the subscriber does not have.
    pub ignored: u64,
}

// Complete: traffic is counted in messages and in bytes.
/// A number of messages, and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The number of messages.
    pub messages: u64,
    /// Their bytes, without the length prefixes.
    pub bytes: u64,
}

/// Dropped messages, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dropped {
    /// The oldest messages of a full queue, dropped to make room.
    pub oldest: u64,
    /// The newest messages, dropped because the queue was full.
    pub newest: u64,
    /// Messages that were queued for a subscriber that left, or in a topic that was removed.
    pub ended: u64,
    /// Messages of publishers that left while the messages waited for room.
    pub abandoned: u64,
}

impl TopicStats {
    /// Adds the counters and the state of another topic.
    pub(crate) fn add(&mut self, other: &Self) {
        self.subscribers += other.subscribers;
        self.next += other.next.saturating_sub(1);
        let traffic = [
            (&mut self.published, other.published),
            (&mut self.delivered, other.delivered),
            (&mut self.queued, other.queued),
            (&mut self.parked, other.parked),
            (&mut self.parked_jobs, other.parked_jobs),
        ];
        for (sum, Traffic { messages, bytes }) in traffic {
            sum.messages += messages;
            sum.bytes += bytes;
        }
        let Dropped { oldest, newest, ended, abandoned } = other.dropped;
        let counters = [
            (&mut self.confirmed, other.confirmed),
            (&mut self.redelivered, other.redelivered),
            (&mut self.given_up, other.given_up),
            (&mut self.dead_lettered, other.dead_lettered),
            (&mut self.purged, other.purged),
            (&mut self.dropped.oldest, oldest),
            (&mut self.dropped.newest, newest),
            (&mut self.dropped.ended, ended),
            (&mut self.dropped.abandoned, abandoned),
            (&mut self.gaps, other.gaps),
            (&mut self.ignored, other.ignored),
        ];
        counters.into_iter().for_each(|(sum, count)| *sum += count);
        for (why, count) in &other.refused {
            *self.refused.entry(*why).or_default() += count;
        }
        if self.deepest.messages < other.deepest.messages {
            self.deepest = other.deepest;
        }
        self.blocked |= other.blocked;
    }

    /// Counts a message that has gone directly to so many subscribers.
    pub(crate) fn count_direct(&mut self, len: usize, subscribers: u32) {
        self.published.add(1, len);
        self.delivered.add(subscribers, len * subscribers as usize);
        self.confirmed += u64::from(subscribers);
    }
}

impl Traffic {
    pub(crate) fn add(&mut self, messages: u32, bytes: usize) {
        self.messages += u64::from(messages);
        self.bytes += bytes as u64;
    }

    pub(crate) fn sub(&mut self, messages: u32, bytes: usize) {
        self.messages -= u64::from(messages);
        self.bytes -= bytes as u64;
    }
}

/// The id of a conn, unique within its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub(crate) u64);

impl ConnId {
    /// The broker itself as a publisher. It needs no credit and gets no replies.
    pub(crate) const BROKER: Self = Self(0);

    /// The lowest id of a subscription to a pattern. Those of conns are lower.
    const FIRST_SUBSCRIPTION: u64 = 1 << 63;

    /// Returns the id that stands for a subscription to a pattern in the topics that it covers.
    pub(crate) fn of_subscription(serial: u64) -> Self {
        Self(Self::FIRST_SUBSCRIPTION | serial)
    }

    pub(crate) fn is_subscription(self) -> bool {
        Self::FIRST_SUBSCRIPTION <= self.0
    }
}

impl fmt::Display for ConnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "conn {}", self.0)
    }
}

/// A range of messages that a topic has not delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UndeliveredRange {
    /// The topic. For messages to NATS clients that had none, the pattern of the configuration.
    pub topic: TopicName,
    /// The subscriber that the messages are for, or the publisher of
    /// [`Parked`](UndeliveredState::Parked) ones. `None` if no consumer has them yet.
    pub conn: Option<ConnId>,
    /// The sequence number of the first message, or 0 if the messages have no numbers yet.
    pub from: u64,
    /// The sequence number of the last message, or 0 if the messages have no numbers yet.
    pub to: u64,
    /// The number of messages. It is less than the range suggests if some of them were dropped.
    pub messages: u64,
    /// How far the messages came.
    pub state: UndeliveredState,
}

// Complete: these are all places where a broker holds a message.
/// How far an undelivered message came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UndeliveredState {
    /// Queued for the subscriber, and not sent.
    Queued,
    /// Dropped by the topic's policy. The subscriber did not get the gap yet.
    Dropped,
    /// Sent to the subscriber, and not acked.
    Unconfirmed,
    /// Waiting for room. The publisher has no receipt.
    Parked,
    /// In a queue, and not assigned to a consumer.
    Held,
}
