//! The members of a cluster, as one node sees them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{routes::Routes, value::Payload};

/// A member, and how the node reaches it. The node itself has only an id, a name, a status,
/// addresses, tags and a readiness.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Member {
    /// Its id.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
    /// `alive`, `suspected`, `failed` or `left`.
    #[serde(rename = "standing")]
    pub status: String,
    /// Whether it is the node that replies.
    #[serde(rename = "self")]
    pub is_self: bool,
    /// The addresses in its record. For the node itself, those of `/node`.
    pub addresses: Vec<String>,
    /// For the node itself, the addresses that it advertises.
    pub advertised: Option<Vec<String>>,
    /// Its metadata, once they are known.
    pub metadata: Option<Payload>,
    /// Its tags; none if it has left, or they have not arrived. A failed member has those that this node
    /// saw last.
    pub tags: BTreeMap<String, String>,
    /// `starting`, `ready`, `draining` or `degraded`, if its state is known.
    pub readiness: Option<String>,
    /// When it started, in milliseconds since 1970 by its own clock.
    pub started_ms: Option<u64>,
    /// The number of its record since that start.
    pub version: Option<u64>,
    /// For how long it has had its status, or has been degraded.
    pub status_seconds: Option<f64>,
    /// The member that has reported it as suspected or failed.
    pub reported_by: Option<String>,
    /// For a failed member, the node that has taken over its name. The field is missing if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// True if a connection is open, false if all of its addresses have failed, and otherwise not
    /// known.
    pub reachable: Option<bool>,
    /// The scheme of the route in use, or `relay`. Calls may take another transport, which `routes` has.
    pub transport: Option<String>,
    /// The address in use.
    pub route: Option<String>,
    /// The member that relays the connection.
    pub through: Option<String>,
    /// The round-trip time to it.
    pub round_trip_seconds: Option<f64>,
    /// The time since it last sent something.
    pub silent_seconds: Option<f64>,
    /// Whether it has refused to admit this node.
    pub refused: Option<bool>,
    /// Why addresses do not lead to it.
    pub failures: Vec<AddressFailure>,
    /// The verdict on its routes, if it is another live member.
    pub routes: Option<Routes>,
}

/// An address that does not lead to its member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AddressFailure {
    /// The address.
    pub address: String,
    /// The reason, as a sentence.
    pub reason: String,
}
