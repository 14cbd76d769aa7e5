//! The JSON of the admin API, as types that its server and its clients share.
//!
//! Each type reads the responses of other versions, too: a field that a node does not send
//! has its default, and unknown fields are ignored. Ids and addresses are text, as the node has
//! printed them. docs/reference/admin-api.md is made of the docs of these types.

mod action;
mod admission;
mod agent;
mod broker;
mod event;
mod member;
mod node;
mod process;
mod route_facts;
mod routes;
mod state;
mod value;

pub use action::{
    Confirmations, Difference, ErrorReply, FailedHook, Invited, LeaveReport, NamedNode, Published,
    Reloaded, Removed, RumorId, Sent,
};
pub use admission::{AdmissionRecords, KnownTicket, OpenInvitation, RemovedNode};
pub use agent::{IncomingCall, MemberList, QueryResult, ReadyMember};
pub use broker::{
    BrokerAddress, BrokerProof, ChangedJobs, Conn, Dropped, ParkedJob, ParkedJobs, StopReport,
    Topic, Traffic, Undelivered, Uplink,
};
pub use event::{
    End, Event, EventKind, Gap, IdentityConflict, MemberEvent, Message, Missed, NameConflict,
    Rumor, Snapshot, StateEvent, TopicGap, TopicMessage,
};
pub use member::{AddressFailure, Member};
pub use node::{
    Incident, JoinAttempt, MessageCounts, NodeInfo, Refusal, RoundTrips, ShardCounts, Singleton,
    Source, Status, TransportCounts,
};
pub use process::{LastReload, Process, ReloadOutcome};
pub use route_facts::{FindingKind, FindingsOutcome, RouteFault};
pub use routes::{FailedTransport, RouteFinding, RouteFindings, RouteTest, Routes};
pub use state::{KeyOwners, MemberState, ReadinessSet, StateSet};
#[cfg(feature = "admin")]
pub(crate) use value::texts;
pub use value::{Payload, Time};

#[cfg(all(test, feature = "admin"))]
mod reference;
