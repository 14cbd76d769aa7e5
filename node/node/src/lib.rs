//! The life cycle of a node: starting, joining a cluster, admitting peers, advertising addresses,
//! and leaving. This crate also has the client that calls a cluster without joining it.
//!
//! The admin API and the broker are not part of this crate. `rumormill-host` adds them, and defines
//! the `Node` that you use through the crate `rumormill`.
#![cfg_attr(docsrs, feature(doc_cfg))]

// Programs reach its types only through `rumormill-host`.
#[doc(hidden)]
mod node_core;

mod admission;
mod client;
mod join;

mod addresses;
#[doc(hidden)]
pub mod certificate_expiry;
#[doc(hidden)]
pub mod member_lookup;
#[doc(hidden)]
pub mod route_findings;
pub mod tickets;

pub use addresses::advertise::{has_ipv4_uplink, has_only_ipv6, has_only_ipv6_uplinks};
pub use admission::{
    Admission, AdmissionRecords, Admitter, CancelError, Context as AdmissionContext, InviteError,
    KnownTicket, OpenInvitation, Removal, RemoveError, RemovedNode, Setup, SetupError,
};
pub use client::recode_client_frame;
pub use client::{Client, FollowError, Followers};
pub use join::recode_search_message;
pub use join::{JoinAttempt, JoinStatus, SourceStatus};
pub use node_core::{
    AlreadyLeaving, DrainReport, FailedHook, Listening, NodeCore, NotReady, StartOptions, Starting,
    routes,
};

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;
