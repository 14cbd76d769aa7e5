//! The replies to requests that change something, and errors.

use serde::{Deserialize, Serialize};

use super::{broker::StopReport, value::Payload};
use crate::config;

/// The id of a rumor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RumorId {
    /// The member that has broadcast it.
    pub origin: String,
    /// When that member started, in milliseconds since 1970.
    pub epoch: u64,
    /// The number of the rumor since that start, counted from 1.
    pub number: u64,
}

/// A message that was published on a topic of the cluster. It may not have arrived yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Published {
    /// The name of the topic.
    pub topic: String,
    /// Its length.
    pub bytes: u64,
}

/// A message that is queued. It may not have arrived yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Sent {
    /// The id of its recipient.
    pub to: String,
    /// Its length.
    pub bytes: u64,
}

/// The id and the name of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NamedNode {
    /// Its id.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
}

/// An invitation for one machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Invited {
    /// The line for `rumormill node --join`. It is a secret until it is used.
    pub invitation: String,
    /// When it ends, as in RFC 3339.
    pub expires: String,
    /// The id under which it is listed and cancelled. It is no secret.
    pub id: String,
}

/// A member whose ticket was revoked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Removed {
    /// Its id.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
    /// Whether the cluster has a secret, with which that machine could join under another key.
    pub has_secret: bool,
    /// Whether it has shown that it has the issuer's key, with which it could do the same.
    pub has_issuer_key: bool,
    /// The other members that were live.
    pub live: Option<u64>,
    /// Those of them that have confirmed the removal. At most 256 are asked.
    pub confirmed: Option<u64>,
    /// False if the node has no state directory, and forgets the removal when it ends.
    pub saved: Option<bool>,
    /// False if the node knows no ticket of this id.
    pub ticket_known: Option<bool>,
}

/// The result of a reload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Reloaded {
    /// Whether the configuration was only checked.
    pub dry_run: bool,
    /// The keys that have changed, or would change.
    pub changed: Vec<Difference>,
}

/// A key whose value has changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Difference {
    /// The key.
    pub key: String,
    /// Its former value as in a configuration file, if it had one.
    pub from: Option<String>,
    /// Its new value, if it has one.
    pub to: Option<String>,
}

/// How a node has left.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LeaveReport {
    /// How many members have confirmed it, unless the node was no member any more.
    pub leave: Option<Confirmations>,
    /// Messages that were still queued, or that no member has got.
    pub unsent: u64,
    /// Those of them that are topic messages and rumors of a node that reached no member. The field is missing if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsent_broadcasts: Option<u64>,
    /// The hooks of its program that have failed or were cut off. The field is missing if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_hooks: Vec<FailedHook>,
    /// The protocols whose calls or streams were cut off. The field is missing if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cut_protocols: Vec<String>,
    /// How its broker has stopped. The field is missing if it hosted none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<StopReport>,
}

/// Work that a program has registered with `before_leave`, and has not done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FailedHook {
    /// The name that the program has given it.
    pub name: String,
    /// The text of its error, or that it has panicked or was cut off.
    pub reason: String,
}

/// How many members have confirmed a leave. Three are enough, or all if there are fewer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Confirmations {
    /// Members that were asked to confirm it.
    pub asked: u64,
    /// Members that have done so.
    pub confirmed: u64,
    /// Members that were live.
    pub live: u64,
}

/// The body of a response with a status of 400 or more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ErrorReply {
    /// What went wrong, and what the client can do.
    pub error: String,
    /// Why a call has failed: `failed` if its handler has returned an error, and otherwise a kind of error such as
    /// `timeout`, `busy` or `no_member`. The field is missing for other requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Whether the handler of a call may have run. If not, it is safe to repeat the call. The field is missing for
    /// other requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub may_have_run: Option<bool>,
    /// The error that the handler has returned. The field is missing if there is none, or if the response to `/call` would exceed 64 KiB with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
}

impl From<&config::Difference> for Difference {
    fn from(config::Difference { key, from, to, .. }: &config::Difference) -> Self {
        let [from, to] = [from, to].map(|value| value.as_ref().map(ToString::to_string));
        Self { key: key.to_string(), from, to }
    }
}

impl From<rumormill_gossip::RumorId> for RumorId {
    fn from(id: rumormill_gossip::RumorId) -> Self {
        Self { origin: id.origin.to_string(), epoch: id.epoch, number: id.number }
    }
}
