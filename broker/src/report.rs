//! The statistics and reports of a broker.

use std::{collections::BTreeMap, time::Duration};

use rumormill_primitives::Histogram;

use crate::{
    TopicName,
    stats::{TopicStats, UndeliveredRange},
    wire::RefusedWhy,
};

/// The counters and the current state of a broker.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Current conns.
    pub conns: usize,
    /// Conns that were accepted.
    pub accepted: u64,
    /// Attempts to accept a conn that failed because the broker's side lacked a resource.
    pub failed_accepts: u64,
    /// Conns that were refused because there were too many.
    pub refused: u64,
    /// Conns that ended with an orderly close.
    pub closed: u64,
    /// Conns that were cut or broke, by reason.
    pub cut: BTreeMap<CutReason, u64>,
    /// Messages that reached the maximum number of deliveries and were not accepted by the
    /// dead-letter topic while their queue ended. At other times, such messages are parked.
    pub dead_letters_lost: u64,
    /// Acks for a subscription that had ended or never existed.
    pub late_confirmations: u64,
    /// Bytes of messages that the broker holds now.
    pub memory_used: usize,
    /// The limit for those bytes.
    pub memory_limit: usize,
    /// The topics.
    pub topics: BTreeMap<TopicName, TopicStats>,
    /// The time that routing a block takes, of one block in
    /// [`SAMPLE_INTERVAL`](Self::SAMPLE_INTERVAL).
    pub routing: Histogram,
}

impl Stats {
    /// One in this many blocks is measured.
    pub const SAMPLE_INTERVAL: u32 = 16;
}

/// Messages whose end the [`TopicStats`] do not count, since the broker started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Discarded {
    /// Messages that were refused before they reached a topic, by reason: the name is not valid, no
    /// entry of the configuration covers it, or its topic could not begin.
    pub without_topic: BTreeMap<RefusedWhy, u64>,
    /// Messages that a fanout topic accepted while it had no subscribers at this broker and kept
    /// nothing.
    pub without_subscribers: u64,
    /// Messages that were kept for later subscribers, and gave way to new messages or topics.
    pub evicted: u64,
    /// Messages that were not published, because they arrived while their conn was being closed.
    pub while_closing: u64,
}

/// Why a conn ended without an orderly close.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum CutReason {
    /// The transport broke.
    Broken,
    /// The client did not finish the handshake in time.
    Handshake,
    /// The client sent nothing for too long.
    Idle,
    /// The client was a slow subscriber, or blocked a topic for too long.
    Lagging,
    /// The client sent a malformed frame.
    Malformed,
    /// A task of the conn panicked. This is a bug in the broker or in the transport.
    Panicked,
    /// The transport accepted no bytes for too long.
    Stuck,
    /// The client sent a frame at the wrong moment.
    Unexpected,
    /// The client did not prove the identity that it claimed.
    Unproven,
}

/// The current state of a conn.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnStats {
    /// The remote address and the proven identities.
    pub label: Box<str>,
    /// The time since the conn was opened.
    pub age: Duration,
    /// The time since the last frame of the client.
    pub silent: Duration,
    /// The number of subscriptions.
    pub subscriptions: usize,
    /// Bytes that wait for the conn: control frames, and the messages that its topics have queued
    /// for it. Messages of a queue count until they are acked. Those for subscriptions to patterns and
    /// of groups do not count.
    pub waiting: usize,
}

/// What a reload has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changes {
    /// New topics.
    pub added: Vec<TopicName>,
    /// Topics with changed settings.
    pub changed: Vec<TopicName>,
    /// Removed topics.
    pub removed: Vec<TopicName>,
    /// Changed limits of the broker.
    pub limits: Vec<&'static str>,
    /// Messages that were lost with removed fanout topics. A removed queue keeps its jobs.
    pub left: Vec<Undelivered>,
}

impl Changes {
    /// Returns whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How a broker stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopReport {
    /// Messages that were not delivered, or of which this is not known.
    pub left: Vec<Undelivered>,
    /// Conns that were still open at the deadline, and were cut.
    pub aborted: usize,
}

/// Messages of a topic that were not delivered, or of which this is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undelivered {
    /// The label of the subscriber that should have got them, or of the publisher of parked ones.
    /// `None` if they were for no particular conn.
    pub conn: Option<Box<str>>,
    /// The messages.
    pub left: UndeliveredRange,
}
