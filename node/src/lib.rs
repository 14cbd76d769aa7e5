//! Nodes and brokers as a whole: their configuration, their start, and their admin API.
//!
//! Programs use all of this through the crate `rumormill`, which also links the transports.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod addresses;
#[cfg(feature = "admin")]
pub mod admin;
#[cfg(feature = "admin")]
mod admin_api;
mod admission;
#[cfg(feature = "broker")]
mod broker;
mod certificate_expiry;
mod client;
pub mod config;
mod join;
// `rumormill` has it as `admin::json`. The program prints events with it, even without the admin API.
#[cfg(feature = "json")]
pub mod json;
#[cfg(feature = "broker")]
mod live_certificates;
mod member_lookup;
mod metrics;
#[cfg(not(feature = "admin"))]
mod no_admin;
pub mod node;
mod node_core;
mod route_findings;
pub mod tickets;

#[doc(hidden)]
pub use addresses::advertise::{has_ipv4_uplink, has_only_ipv6, has_only_ipv6_uplinks};
pub use admission::{Admission, Setup, SetupError};
#[cfg(feature = "broker")]
#[doc(inline)]
pub use broker::server as broker_server;
#[doc(hidden)]
pub use client::recode_client_frame;
pub use client::{Client, FollowError};
#[doc(inline)]
pub use config::Preset;
#[doc(inline)]
pub use node::{Node, StartError, builder::NodeBuilder};
#[doc(no_inline)]
pub use rumormill_endpoint::{Inbox, Message};
#[doc(no_inline)]
pub use rumormill_gossip::{Rumor, RumorEvent, Topic, TopicEvent};
#[doc(inline)]
pub use tickets::Secret;

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;
