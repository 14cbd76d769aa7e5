//! The process of a node or broker, and its last reload.

use serde::{Deserialize, Serialize};

use super::{action::Difference, broker::Uplink, value::Time};

/// The process of a node or broker. Only Linux reports all of it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Process {
    /// `node` or `broker`.
    pub kind: String,
    /// Its version of rumormill.
    pub version: String,
    /// Whether `/readyz` succeeds.
    pub ready: bool,
    /// The id of the process.
    pub pid: u32,
    /// The absolute path of the file from which a node has started; empty if it had none. The field is missing for a
    /// broker, and if the file was a pipe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_file: Option<String>,
    /// For how long it has run.
    pub uptime_seconds: Option<f64>,
    /// The CPU time that it has used.
    pub cpu_seconds: Option<f64>,
    /// Its resident memory.
    pub resident_memory_bytes: Option<u64>,
    /// Its open file descriptors.
    pub open_descriptors: Option<u64>,
    /// The limit for those.
    pub max_descriptors: Option<u64>,
    /// The number of its threads.
    pub threads: Option<u64>,
    /// The last reload, if there was one.
    pub last_reload: Option<LastReload>,
    /// The uplink of its broker. The field is missing if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uplink: Option<Uplink>,
    /// True if the token of this request can only read. Otherwise the field is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_only: Option<bool>,
}

/// What a reload has changed, or why it was refused, as far as the program has recorded it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LastReload {
    /// Its time and result.
    #[serde(flatten)]
    pub outcome: ReloadOutcome,
    /// The keys that it has changed.
    pub changed: Option<Vec<Difference>>,
    /// Why it was refused.
    pub problem: Option<String>,
}

/// The time and the result of a reload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReloadOutcome {
    /// Whether the configuration was applied.
    pub applied: bool,
    /// When it happened.
    #[serde(flatten)]
    pub at: Time,
}
