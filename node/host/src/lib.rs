//! Runs a node or a broker in a process. This crate has the node's builder and handle, the admin
//! API with its metrics, and the code that runs a broker, either inside a node or standalone.
//!
//! Programs use all of this through the crate `rumormill`, which also links the transports.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "admin")]
pub mod admin;
#[cfg(feature = "admin")]
mod admin_api;
#[cfg(feature = "broker")]
mod broker;
// `rumormill` has it as `admin::json`. The program prints events with it, even without the admin API.
#[cfg(feature = "json")]
pub mod json;
mod metrics;
#[cfg(not(feature = "admin"))]
mod no_admin;
pub mod node;
mod startup;

#[cfg(feature = "broker")]
#[doc(inline)]
pub use broker::server as broker_server;
#[doc(inline)]
pub use node::{Node, StartError, builder::NodeBuilder};
#[doc(inline)]
pub use rumormill_config::{self as config, Preset};
#[doc(no_inline)]
pub use rumormill_endpoint::{Inbox, Message, Secret};
#[doc(no_inline)]
pub use rumormill_gossip::{Rumor, RumorEvent, Topic, TopicEvent};
#[doc(inline)]
pub use rumormill_node::{Admission, Client, FollowError, Setup, SetupError, tickets};
pub use rumormill_node::{has_ipv4_uplink, has_only_ipv6, has_only_ipv6_uplinks};

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;
