//! What a service beside the node reads: lists of members, the calls that it serves, and the results of queries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{action::ErrorReply, value::Payload};

/// All ready members that match a selector.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MemberList {
    /// The members, by name and then by id.
    pub members: Vec<ReadyMember>,
    /// Whether the node has just started, and has met no other member that matches. Its cluster may not have found
    /// it yet, so a client that has an earlier list should keep that. Within 20 s, a list without this follows.
    pub alone: bool,
}

/// A member that takes work.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReadyMember {
    /// Its id.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
    /// Whether it is the node that replies.
    #[serde(rename = "self")]
    pub is_self: bool,
    /// The host of the first of its addresses that has one. An IPv6 address is in brackets.
    pub host: Option<String>,
    /// The addresses that it advertises.
    pub addresses: Vec<String>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
}

/// A call that waits for a reply of the client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct IncomingCall {
    /// The number that `/reply` takes.
    pub id: u64,
    /// The id of the calling node, which it has proven.
    pub from: String,
    /// How much longer the caller waits.
    pub timeout_seconds: f64,
    /// The metadata of the call, such as `traceparent`.
    pub metadata: BTreeMap<String, String>,
    /// The request.
    pub payload: Payload,
}

/// The result of a query at one member. It has either a reply or a failure.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct QueryResult {
    /// The id of the member.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
    /// Its reply.
    pub reply: Option<Payload>,
    /// Why it has no reply.
    pub failure: Option<ErrorReply>,
}
