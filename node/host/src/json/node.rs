//! A node and its counters.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use super::{NamedNode, process::ReloadOutcome, value::Time};

/// The identity and the addresses of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeInfo {
    /// Its id.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
    /// The name of its cluster.
    pub cluster: String,
    /// The addresses at which it listens, or the advertised ones if it listens at `0.0.0.0` or
    /// `[::]`.
    pub addresses: Vec<String>,
    /// The addresses that it advertises to other members.
    pub advertised: Option<Vec<String>>,
    /// The addresses at which it listens, as they are bound.
    pub listen: Vec<String>,
    /// Whether it has found or founded its cluster, is admitted, and is not cut off, starting, draining or degraded.
    pub ready: bool,
    /// Why it is not ready, as a sentence. The field is missing if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<String>,
    /// Its version of rumormill.
    pub version: String,
}

/// A node, its members by status, and what became of its messages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Status {
    /// The node.
    #[serde(flatten)]
    pub info: NodeInfo,
    /// The number of other members that are `alive`, `suspected`, `failed` and `left`. Failed ones
    /// whose name another node has taken over count as `replaced`, which is missing if there are none.
    pub members: BTreeMap<String, u64>,
    /// How many of the `alive` and of the `suspected` members are degraded. The field is missing if none is.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub degraded: BTreeMap<String, u64>,
    /// The last stall and the last drop of the node. The field is missing if there was neither.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<Incident>,
    /// The number of live members that the node cannot reach.
    pub unreachable: u64,
    /// The number of live members and connected peers that lack the post-quantum key exchange. The field is missing if it is 0.
    #[serde(skip_serializing_if = "is_zero")]
    pub classical_peers: u64,
    /// The live members on a fallback, by the transport that has failed, and the relayed ones under `relay`. The
    /// field is missing if there are none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fallbacks: BTreeMap<String, Vec<NamedNode>>,
    /// The messages of the classes `control`, `gossip` and `bulk`.
    pub messages: BTreeMap<String, MessageCounts>,
    /// The connections to other nodes, by scheme.
    pub transports: BTreeMap<String, TransportCounts>,
    /// Frames and handshakes that the node has refused.
    pub rejected: u64,
    /// The same by reason, without reasons that have not occurred.
    pub rejected_by_reason: BTreeMap<String, u64>,
    /// The peers that the node has refused and those that have refused it, the latest first.
    pub refusals: Vec<Refusal>,
    /// Rumors that were reported in gaps.
    pub rumors_lost: u64,
    /// The shards that the node holds, by placement. The field is missing if there are none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub shards: BTreeMap<String, ShardCounts>,
    /// The singletons that the node has registered, by name. The field is missing if there are none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub singletons: BTreeMap<String, Singleton>,
    /// Whether the node tries to join its cluster, and has not succeeded. The field is missing otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub joining: bool,
    /// What the node is waiting for, while it is looking for its cluster. The field is missing otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub looking: Option<String>,
    /// The last attempt at each address to join, the latest first.
    pub join_attempts: Vec<JoinAttempt>,
    /// The sources of addresses to join. The field is missing if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<Source>,
    /// The last reload, if there was one.
    pub last_reload: Option<ReloadOutcome>,
    /// When the ticket of the node ends, as in RFC 3339. The field is missing if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ticket_expires: Option<String>,
    /// When its next certificate, or that of its broker, ends. The field is missing if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<String>,
    /// The fingerprints of the node's secrets, of which it uses the first. The field is missing if it has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
    /// The number of live members, with this node, by the issuer of their tickets: the id of a key, `secret`
    /// and a fingerprint, or `none`. Each issuer that the node accepts is listed. The field is missing if
    /// there is none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub issuers: BTreeMap<String, u64>,
    /// Whether `admission.permissive` admits nodes without a ticket. The field is missing if it does not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub permissive: bool,
}

/// Something that has happened to the node itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Incident {
    /// `stalled` if it did not run for a second or longer, and `dropped` if members had declared it failed.
    pub what: String,
    /// The reason, as a sentence.
    pub reason: String,
    /// The time since the node has noticed it; 0 in an event.
    pub age_seconds: f64,
}

/// What a node holds of the shards of one placement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ShardCounts {
    /// The keys in its memory.
    pub keys: u64,
    /// The partitions that it holds, including empty ones.
    pub partitions: u64,
    /// The saves that have failed since the node has started.
    pub failed_saves: u64,
}

/// Where a singleton runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Singleton {
    /// Whether it runs on this node.
    pub running: bool,
    /// The name of the member to which it is assigned, or its id if it has none; null if too few members are ready.
    pub owner: Option<String>,
    /// How often it has failed on this node.
    pub failures: u64,
}

/// The messages of one class since the node has started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MessageCounts {
    /// Messages that were accepted for sending.
    pub sent: u64,
    /// Those that a transport has accepted, without the uncertain ones.
    pub carried: u64,
    /// Those that are not carried, uncertain or dropped yet.
    pub in_flight: u64,
    /// Those that may or may not have arrived.
    pub uncertain: u64,
    /// Those that never left the node.
    pub dropped: u64,
    /// The same by reason, without reasons that have not occurred.
    pub dropped_by_reason: BTreeMap<String, u64>,
    /// Received messages that were put into an inbox.
    pub delivered: u64,
    /// Received messages that pass no inbox: replies, and those of calls, streams and states. The field is missing if there are none.
    #[serde(skip_serializing_if = "is_zero")]
    pub dispatched: u64,
    /// Received messages that the application did not take in time.
    pub overflowed: u64,
}

/// The connections of one transport since the node has started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TransportCounts {
    /// Connections that are open.
    pub conns: u64,
    /// Dialled connections whose peer was authenticated.
    pub dialled: u64,
    /// Accepted connections whose peer was authenticated.
    pub accepted: u64,
    /// Dials that have failed.
    pub failed_dials: u64,
    /// The bytes of received frames.
    pub bytes_in: u64,
    /// The bytes of sent frames.
    pub bytes_out: u64,
    /// The times from a request to its reply, if there was one.
    pub round_trip_seconds: Option<RoundTrips>,
}

/// The distribution of round-trip times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RoundTrips {
    /// The number of round trips.
    pub count: u64,
    /// The median, in seconds.
    pub p50: f64,
    /// The 99th percentile, in seconds.
    pub p99: f64,
}

/// Connections of one peer that were refused for one reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Refusal {
    /// The address of the last one.
    pub address: String,
    /// The id that the peer has claimed, if any.
    pub node: Option<String>,
    /// Whether the peer has refused this node. Otherwise this node has refused the peer.
    pub by_peer: bool,
    /// The reason, as a sentence.
    pub reason: String,
    /// The number of connections.
    pub count: u64,
    /// The time since the last one.
    pub age_seconds: f64,
}

/// What a source of addresses has found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Source {
    /// The source as the configuration names it, or `remembered` for the members in the state directory.
    pub source: String,
    /// When the node has last asked it.
    pub asked: Option<Time>,
    /// The number of addresses in its list.
    pub found: u64,
    /// The number of those that are not dialled, since `reach` denies them or their name is not resolved.
    pub skipped: u64,
    /// What is wrong with its last answer, and what to do about it.
    pub problem: Option<String>,
}

/// An attempt to join at an address.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JoinAttempt {
    /// The address.
    pub address: String,
    /// The node that was joined, if the attempt has succeeded.
    pub node: Option<String>,
    /// Why it has failed, if it has.
    pub reason: Option<String>,
    /// When it happened.
    #[serde(flatten)]
    pub at: Time,
}

impl Incident {
    pub(crate) fn new(incident: &rumormill_gossip::Incident, age: Duration) -> Self {
        Self {
            what: incident.label().into(),
            reason: incident.to_string(),
            age_seconds: age.as_secs_f64(),
        }
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
