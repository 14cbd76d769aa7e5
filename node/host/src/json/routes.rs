//! The verdict on the routes to a member, and the results of testing them.

use rumormill_node::route_findings::{MAX_TESTED, MIN_LOSS};
use serde::{Deserialize, Serialize};

use super::{FindingKind, FindingsOutcome, RouteFault};

/// Which transports carry the traffic to a member, and which have failed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Routes {
    /// `fallback` if a transport has failed, `relayed` if a relay has been needed for some seconds, or `unreachable`.
    pub fault: Option<RouteFault>,
    /// The scheme of the transport that carries calls, or `relay`. It is not known if the next call has to dial.
    pub calls: Option<String>,
    /// The same for the probes of gossip.
    pub probes: Option<String>,
    /// The member that relays the calls, or all traffic.
    pub relay: Option<String>,
    /// The transports of which no address has worked for some seconds, while another route did.
    pub failed: Vec<FailedTransport>,
}

/// A transport that does not lead to its member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FailedTransport {
    /// Its scheme.
    pub transport: String,
    /// One of its addresses.
    pub address: String,
    /// Why that address has failed.
    pub reason: String,
}

/// The result of testing one route.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RouteTest {
    /// The address.
    pub address: String,
    /// Whether this is a connection that the member has dialled, or that another one relays. It is tested only
    /// if no address of the member admits the node.
    pub indirect: bool,
    /// Whether something answers there.
    pub connects: bool,
    /// Whether that claims to be the expected node, and both admit each other.
    pub admitted: bool,
    /// The id of that node.
    pub node: Option<String>,
    /// The shortest time from a probe to its reply.
    pub round_trip_seconds: Option<f64>,
    /// Whether a probe that fills packets had its reply, if one was sent.
    pub long_messages: Option<bool>,
    /// The share of small probes without a reply, from 0 to 1. Only datagrams show it.
    pub loss: Option<f64>,
    /// Why the test has failed, or which part of it this node could not run.
    pub problem: Option<String>,
    /// Whether datagrams pass from the node's own port, as its traffic does, but not from another one. The loss is
    /// not measured then.
    pub only_own_socket: bool,
}

/// What another member reports on its own routes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RouteFindings {
    /// `answered` or `unanswered`.
    pub outcome: FindingsOutcome,
    /// Why there is no answer.
    pub problem: Option<String>,
    /// The results of the requested tests, and the faults in its verdicts.
    pub findings: Vec<RouteFinding>,
}

/// What a member has found out about its routes to another one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RouteFinding {
    /// The id of that other member.
    pub node: String,
    /// `passed`, `failed`, `packet_loss` or `only_own_socket` for one transport, `relayed` or `unreachable` for all,
    /// and `wrong_mtu` for either. `open` means that no new dial works, but an open connection does.
    pub result: FindingKind,
    /// The scheme of the transport.
    pub transport: Option<String>,
    /// Why it has failed, in the words of the reporting member. For `open`, the address at the other end.
    pub reason: Option<String>,
}

impl RouteTest {
    /// Whether so many datagrams were lost that the route has a fault.
    pub fn is_lossy(&self) -> bool {
        self.loss.is_some_and(|loss| loss >= MIN_LOSS)
    }
}

impl RouteFindings {
    /// The members that one request can have tested.
    pub const MAX_TESTED: usize = MAX_TESTED;
}
