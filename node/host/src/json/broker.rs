//! The topics and connections of a broker, and how it has stopped.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::value::Payload;

/// A topic, or all topics of a pattern in the configuration. Counts are since the start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Topic {
    /// Its name.
    pub topic: String,
    /// `fanout` or `queue`.
    pub routing: String,
    /// `drop-oldest`, `drop-newest`, `disconnect` or `block`.
    pub policy: String,
    /// Current subscriptions.
    pub subscribers: u64,
    /// The number of the next message.
    pub next: u64,
    /// Messages that were accepted.
    pub published: Traffic,
    /// Messages that were passed on, counted once for each subscriber. In a queue, those that programs took.
    pub delivered: Traffic,
    /// Messages that subscribers have acked.
    #[serde(rename = "confirmed")]
    pub acked: u64,
    /// Messages of a queue that were delivered again.
    pub redelivered: u64,
    /// Messages of a queue that went to its dead-letter topic.
    pub dead_lettered: u64,
    /// Messages of a queue that reached `max_deliveries` and had no dead-letter topic.
    pub given_up: u64,
    /// Messages that were accepted and dropped later, counted once for each subscriber.
    pub dropped: Dropped,
    /// Messages that were not accepted, by reason.
    pub refused: BTreeMap<String, u64>,
    /// Gaps that subscribers were sent.
    pub gaps: u64,
    /// Messages that are queued now, counted once for each subscriber.
    pub queued: Traffic,
    /// The longest queue of any subscriber now.
    pub deepest: Traffic,
    /// Messages that wait for room now, in a topic that blocks its publishers.
    pub parked: Traffic,
    /// Whether publishers have to wait now.
    pub blocked: bool,
    /// Jobs of a queue that keep failing, and are parked now. They also count as `queued`.
    pub parked_jobs: Traffic,
    /// Jobs of a queue that an operator has removed.
    pub purged: u64,
    /// Whether this is a queue that a reload has removed. It takes no new jobs, and ends when it is empty.
    pub removed: bool,
}

/// A number of messages, and their size.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Traffic {
    /// The number of messages.
    pub messages: u64,
    /// The bytes of their payloads.
    pub bytes: u64,
}

/// Dropped messages of a topic, by reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Dropped {
    /// The oldest ones of a full queue, which made room.
    pub oldest: u64,
    /// New ones that found a full queue.
    pub newest: u64,
    /// Those for a subscriber that left, or of a topic that was removed.
    pub ended: u64,
    /// Those that waited for room when their publisher left.
    pub abandoned: u64,
}

/// A page of the parked jobs of a queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ParkedJobs {
    /// The jobs, by their numbers.
    pub jobs: Vec<ParkedJob>,
    /// The value of `from` for the next page, if there is one.
    pub next: Option<u64>,
}

/// A job that keeps failing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ParkedJob {
    /// Its number in the queue.
    pub seq: u64,
    /// How often it was delivered.
    pub deliveries: u64,
    /// The time since a consumer last had it.
    pub parked_seconds: f64,
    /// The length of the whole payload.
    pub bytes: u64,
    /// Its payload, or the first `max_payload` bytes of it.
    pub payload: Payload,
}

/// The jobs of a queue that were retried or removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ChangedJobs {
    /// The name of the queue.
    pub queue: String,
    /// How many they are.
    pub jobs: u64,
}

/// The connection of a broker's client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Conn {
    /// Its remote address, and the identities that the client has proven.
    pub conn: String,
    /// The time since it was opened.
    pub age_seconds: f64,
    /// The time since the client last sent something.
    pub silent_seconds: f64,
    /// The number of its subscriptions.
    pub subscriptions: u64,
    /// The bytes that are queued for it.
    pub waiting_bytes: u64,
}

/// An address of a broker that a member hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BrokerAddress {
    /// The id of the member.
    pub node: String,
    /// The address.
    pub address: String,
}

/// The proof with which a client acts for a node at a broker of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BrokerProof {
    /// The id of the node, which the client names in its Hello.
    pub node: String,
    /// The signature for its Prove, in base64url without padding.
    pub signature: String,
}

/// The uplink of a broker to a NATS server, the hub. Counts are since the start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Uplink {
    /// Whether the broker is attached to a hub now.
    pub attached: bool,
    /// The address of that hub.
    pub hub: Option<String>,
    /// The version of nats-server at the last hub.
    pub hub_version: Option<String>,
    /// Why the broker is not attached, and what to do about it.
    pub problem: Option<String>,
    /// Attempts to attach that failed, and connections that were lost.
    pub failures: u64,
    /// The subjects and queue groups for which the hub has subscribers.
    pub subscriptions: u64,
    /// Messages that were written to a hub.
    pub sent: u64,
    /// Messages that came from a hub.
    pub received: u64,
    /// The bytes that wait for the hub.
    pub waiting_bytes: u64,
    /// Messages that could not cross, by reason: `away`, `slow`, `too_large`, `denied` and `refused`.
    pub dropped: BTreeMap<String, u64>,
}

/// How a broker has stopped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct StopReport {
    /// Messages that were not delivered, or perhaps not.
    pub left: Vec<Undelivered>,
    /// Connections that were still open at the deadline.
    pub aborted: u64,
}

/// A range of messages that were not delivered, or perhaps not.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Undelivered {
    /// Their topic.
    pub topic: String,
    /// The connection of their subscriber, or of the publisher of those that waited for room.
    pub conn: Option<String>,
    /// The number of the first one, or 0 if they have no numbers yet.
    pub from: u64,
    /// The number of the last one, or 0.
    pub to: u64,
    /// How many they are.
    pub messages: u64,
    /// `queued`, `unconfirmed`, `held`, `parked` or `dropped`.
    pub state: String,
}

impl Dropped {
    /// Returns the number of messages that were dropped for any reason.
    pub fn total(&self) -> u64 {
        [self.oldest, self.newest, self.ended, self.abandoned]
            .into_iter()
            .fold(0, u64::saturating_add)
    }
}

#[cfg(all(feature = "admin", feature = "broker"))]
impl ParkedJob {
    pub(crate) fn new(job: &rumormill_broker::ParkedJob, max_payload: usize) -> Self {
        Self {
            seq: job.seq,
            deliveries: job.deliveries.into(),
            parked_seconds: job.parked_for.as_secs_f64(),
            bytes: job.payload.len() as u64,
            payload: Payload::start(&job.payload, max_payload),
        }
    }
}

#[cfg(feature = "broker")]
impl From<&rumormill_broker::StopReport> for StopReport {
    fn from(report: &rumormill_broker::StopReport) -> Self {
        let left = report.left.iter().map(|undelivered| Undelivered {
            topic: undelivered.left.topic.as_str().into(),
            conn: undelivered.conn.as_deref().map(Into::into),
            from: undelivered.left.from,
            to: undelivered.left.to,
            messages: undelivered.left.messages,
            state: state(undelivered.left.state).into(),
        });
        Self { left: left.collect(), aborted: report.aborted as u64 }
    }
}

#[cfg(feature = "broker")]
fn state(state: rumormill_broker::UndeliveredState) -> &'static str {
    use rumormill_broker::UndeliveredState;
    match state {
        UndeliveredState::Dropped => "dropped",
        UndeliveredState::Held => "held",
        UndeliveredState::Parked => "parked",
        UndeliveredState::Queued => "queued",
        UndeliveredState::Unconfirmed => "unconfirmed",
    }
}
