//! Commands from the demo to a node's process, and its events: a JSON object in each line.

use std::path::PathBuf;

use rumormill_endpoint::SystemClock;
use rumormill_gossip::MemberStatus;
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

/// An event of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ChildEvent {
    /// When it happened, in microseconds since 1970. All processes of a machine share this clock.
    pub(super) at: u64,
    pub(super) kind: ChildEventKind,
}

/// What has happened. Other nodes are identified by their names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum ChildEventKind {
    /// A request has its reply: after how many microseconds, and how often the request was sent.
    Replied { micros: u64, times: u64 },
    /// How many bytes were received by each transport since the start, with the name of this count.
    BytesReceived { when: String, bytes: Vec<(String, u64)> },
    /// The process has ended. The demo adds this event; the node cannot send it.
    #[serde(skip)]
    Ended,
    /// The node has received a rumor.
    RumorReceived { origin: String, number: u64, text: String },
    /// The node has stopped sending requests, and no reply is missing.
    RequestsStopped,
    /// The node has joined the cluster.
    Joined,
    /// The node has left, and so many of the members that it asked have confirmed that.
    Left { asked: usize, confirmed: usize },
    /// So many rumors are lost.
    Lost(u64),
    /// The node listens at these addresses.
    Ready { addrs: Vec<String> },
    /// The node has sent a rumor.
    BroadcastSent { number: u64, text: String },
    /// The node cannot go on.
    Failed(String),
    /// The node sees another one in a new status.
    StatusChanged {
        node: String,
        #[serde(with = "Status")]
        to: MemberStatus,
    },
    /// A request has no reply.
    RequestFailed(String),
}

/// Has the variants of [`MemberStatus`], for which JSON has no form.
#[derive(Serialize, Deserialize)]
#[serde(remote = "MemberStatus", rename_all = "lowercase")]
pub(super) enum Status {
    Alive,
    Suspected,
    Failed,
    Left,
}

impl ChildEvent {
    /// Returns an event that happens now.
    pub(super) fn now(kind: ChildEventKind) -> Self {
        Self { at: now(), kind }
    }
}

/// Formats a command or an event as a line, without the line break.
pub(super) fn to_line(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("invariant: it consists of text and numbers")
}

/// Returns the microseconds since 1970.
pub(super) fn now() -> u64 {
    SystemClock.nanos() / 1000
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn events_and_commands_are_lines_that_parse_back() {
        let kind = ChildEventKind::StatusChanged { node: "a\n".into(), to: MemberStatus::Left };
        let event = ChildEvent { at: 7, kind };
        assert!(!to_line(&event).contains('\n'));
        assert_eq!(serde_json::from_str::<ChildEvent>(&to_line(&event)).ok(), Some(event));
        let command = ChildCommand::Start(ChildConfig {
            cluster: "demo".into(),
            name: "bob".into(),
            folder: "/tmp/here".into(),
            listen: vec!["udp://127.0.0.1:0".into()],
            nodes: vec![("bob".into(), "node1".into())],
            chaos: Chaos { loss: 10, delay: Duration::from_millis(50) },
        });
        assert_eq!(serde_json::from_str::<ChildCommand>(&to_line(&command)).ok(), Some(command));
    }

    #[test]
    fn invalid_lines_are_no_events() {
        for line in
            ["", "{}", "hello", r#"{"at":1,"kind":"Unknown"}"#, r#"{"at":1,"kind":"Ended"}"#]
        {
            assert!(serde_json::from_str::<ChildEvent>(line).is_err(), "{line}");
        }
    }
}
