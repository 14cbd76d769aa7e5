//! Nodes and brokers as a whole: their configuration, their start, and their admin API.
//!
//! Programs use all of this through the crate `rumormill`, which also links the transports.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod builder;

#[cfg(feature = "admin")]
pub mod admin;
#[cfg(feature = "admin")]
mod admin_server;
mod admission;
#[cfg(feature = "broker")]
pub mod broker_server;
#[cfg(feature = "broker")]
mod broker_transports;
pub mod config;
mod enrollment;
// `rumormill` has it as `admin::json`. The program prints events with it, even without the admin API.
#[cfg(feature = "json")]
pub mod json;
#[cfg(feature = "broker")]
mod live_certificates;
pub mod node;
#[cfg(feature = "broker")]
mod running_broker;
mod startup;
pub mod tickets;

mod deprecated;

pub use admission::Admission;
pub use builder::NodeBuilder;
#[doc(inline)]
pub use config::{Preset, Settings};
#[cfg(feature = "broker")]
pub use deprecated::*;
pub use enrollment::{Setup, SetupError};
#[doc(inline)]
pub use node::{Node, StartError};
#[doc(no_inline)]
pub use rumormill_endpoint::{Inbox, Message};
#[doc(no_inline)]
pub use rumormill_gossip::{Event, MemberInfo, MemberStatus, Rumor, RumorEvent, Topic, TopicEvent};
#[doc(inline)]
pub use tickets::Secret;

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;
