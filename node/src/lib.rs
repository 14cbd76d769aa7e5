//! Nodes and brokers as a whole: their configuration, their start, and their admin API.
//!
//! Programs use all of this through the crate `rumormill`, which also links the transports.

#[cfg(feature = "admin")]
pub mod admin;
#[cfg(feature = "admin")]
mod admin_server;
#[cfg(feature = "broker")]
pub mod broker_server;
#[cfg(feature = "broker")]
mod broker_transports;
pub mod config;
#[cfg(feature = "broker")]
mod live_certificates;
pub mod node;
#[cfg(feature = "broker")]
mod running_broker;
mod startup;

mod deprecated;

#[cfg(feature = "broker")]
pub use deprecated::*;
#[doc(inline)]
pub use node::Node;

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;
