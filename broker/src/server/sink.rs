//! Members of subscriptions that get messages at the moment at which they are published.

use std::{ops::BitOrAssign, sync::Arc};

use super::members::Waiting;
use crate::{ConnId, TopicName, topic::TakenBlock};

/// A member whose conn has one queue for all topics. So it gets the messages of a publisher in their
/// order, whatever their topics, and its limit is that of its [`Backlog`](super::backlog::Backlog).
///
/// Its methods are called under the lock of the members, and that of the topic if there is one. For the
/// topic, what it gets is acked at once, so a slow sink keeps no topic alive.
pub(crate) trait Sink: Send + Sync {
    /// Returns the bytes that wait in it, or 0 if they are few: members that keep up take turns.
    fn waiting(&self) -> usize;

    /// Returns for how many members of a group it stands.
    fn weight(&self) -> usize;

    /// Returns how many more messages of a publisher it takes.
    fn wanted(&self, publisher: ConnId) -> u64;

    /// Queues messages, no more than it wants.
    fn push(&self, topic: &TopicName, block: TakenBlock) -> Pushed;

    /// Queues copies of messages, no more than it wants. Those that are never written count for `counted_in`:
    /// a topic, or a pattern of the configuration.
    fn push_direct(&self, counted_in: &TopicName, messages: &[DirectMessage<'_>]) -> Pushed;
}

/// A message as a client of the sinks' protocol has sent it.
#[derive(Clone, Copy)]
pub(crate) struct DirectMessage<'a> {
    /// The valid name of a topic.
    pub(crate) topic: &'a str,
    /// Either may be empty.
    pub(crate) reply_to: &'a [u8],
    pub(crate) headers: &'a [u8],
    pub(crate) payload: &'a [u8],
}

impl Waiting for Arc<dyn Sink> {
    fn waiting(&self) -> usize {
        Sink::waiting(&**self)
    }

    fn weight(&self) -> usize {
        Sink::weight(&**self)
    }
}

/// What a publisher has to do after it has pushed messages into a [`Sink`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub(crate) struct Pushed {
    /// Wake the write loop of the conn.
    pub(crate) must_wake: bool,
    /// Wait for the conn's backlog before it publishes more.
    pub(crate) must_wait: bool,
}

/// The conn for which messages were queued on their way to a remote broker, and what the publisher has to do for it.
pub(crate) type Forwarded = Option<(ConnId, Pushed)>;

impl BitOrAssign for Pushed {
    fn bitor_assign(&mut self, other: Self) {
        self.must_wake |= other.must_wake;
        self.must_wait |= other.must_wait;
    }
}
