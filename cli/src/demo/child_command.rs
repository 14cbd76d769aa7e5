//! Commands from the demo to a node's process: a JSON object in each line.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::chaos::Chaos;

/// A command to a node. The node ends when its standard input is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ChildCommand {
    /// Send requests to another node, one after the other.
    StartRequests { to: String },
    /// Block a transport.
    Block(String),
    /// Report how many bytes were received, with a name for this count.
    Count(String),
    /// Stop sending requests.
    StopRequests,
    /// Join the cluster by one of these addresses.
    Join(Vec<String>),
    /// Leave the cluster, and end.
    Leave,
    /// Unblock all transports.
    Unblock,
    /// Start a node. This is the first command.
    Start(ChildConfig),
    /// Broadcast a rumor.
    Broadcast(String),
}

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChildConfig {
    pub(super) cluster: String,
    pub(super) name: String,
    /// The folder of its socket, and of its key: a file with its name and `.key`.
    pub(super) folder: PathBuf,
    pub(super) listen: Vec<String>,
    /// The name and id of every node that may be a member.
    pub(super) nodes: Vec<(String, String)>,
    pub(super) chaos: Chaos,
}
