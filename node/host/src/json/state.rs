//! The state of members, and the owners of keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{action::NamedNode, value::Payload};

/// The keys and values of a live member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MemberState {
    /// Its id.
    pub node: String,
    /// Its name, which may be empty.
    pub name: String,
    /// Its readiness, as `/members` has it.
    pub readiness: Option<String>,
    /// Its keys, if its state has arrived. Those of tags begin with `tag/`. With the token that only reads, all
    /// values are empty.
    pub keys: Option<BTreeMap<String, Payload>>,
}

/// The owners of a key, as one node sees them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct KeyOwners {
    /// Whether these are the owners that the node's program uses. Otherwise they were computed for this request.
    pub followed: bool,
    /// The partition of the key.
    pub partition: u32,
    /// The owners, the first one first; none if too few members are ready.
    pub owners: Vec<NamedNode>,
}

/// The state of a node after a request to change it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct StateSet {
    /// The number of its keys, including those of its tags.
    pub keys: u64,
}

/// The readiness of a node after a request to change it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReadinessSet {
    /// `draining` or `ready`, `starting` while its service is not healthy, or `degraded` for a node that is ready once it
    /// has recovered.
    pub readiness: String,
    /// Why the node is not ready, as in `/readyz`. The field is missing if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<String>,
}
